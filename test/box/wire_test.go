package box

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// A wiring is machines with cables between them, and nothing else. Each is a network namespace with one address.
// It reaches the machines at the other ends of its cables, and none behind them.
type wiring struct {
	t         *testing.T
	addresses map[string]string // by the machine's name
}

// doorAddress is that of the second machine.
const doorAddress = "10.77.0.2"

// netnsFolder keeps one test from removing the empty /etc/netns while another one makes its folder there.
var netnsFolder sync.Mutex

// wire makes machines from their cables, each as two names with a blank between them.
func wire(t *testing.T, cables ...string) *wiring {
	t.Helper()
	w := &wiring{t, map[string]string{}}
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			t.Fatalf("ip %v: %v: %s", args, err, out)
		}
	}
	for i, cable := range cables {
		ends := strings.Fields(cable)
		for _, name := range ends {
			if w.addresses[name] != "" {
				continue
			}
			w.addresses[name] = fmt.Sprintf("10.77.0.%d", len(w.addresses)+1)
			run("netns", "add", w.space(name))
			t.Cleanup(func() { run("netns", "del", w.space(name)) })
			run("-n", w.space(name), "link", "set", "lo", "up")
		}
		dev, a, b := fmt.Sprintf("wire%d", i), ends[0], ends[1]
		run("link", "add", dev, "netns", w.space(a), "type", "veth", "peer", "name", dev, "netns", w.space(b))
		for _, end := range [][2]string{{a, b}, {b, a}} { // with a metric, so that a test can put a route in front of it
			run("-n", w.space(end[0]), "addr", "add", w.addresses[end[0]], "peer", w.addresses[end[1]], "dev", dev, "metric",
				"9")
			run("-n", w.space(end[0]), "link", "set", dev, "up")
		}
	}
	// ip-netns(8) shows each machine its own file.
	netnsFolder.Lock()
	defer netnsFolder.Unlock()
	for name := range w.addresses {
		dir := filepath.Join("/etc/netns", w.space(name))
		must[struct{}](t)(struct{}{}, os.MkdirAll(dir, 0o755))
		t.Cleanup(func() {
			netnsFolder.Lock()
			defer netnsFolder.Unlock()
			_, _ = os.RemoveAll(dir), os.Remove("/etc/netns")
		})
		must[struct{}](t)(struct{}{}, os.WriteFile(filepath.Join(dir, "hosts"), []byte(w.hosts()), 0o644))
	}
	return w
}

func (w *wiring) space(name string) string {
	return fmt.Sprintf("sluice-%d-%s-%s", os.Getpid(), w.t.Name(), name)
}

func (w *wiring) path(name string) string { return "/run/netns/" + w.space(name) }

// hosts is /etc/hosts of all machines.
func (w *wiring) hosts() string {
	out := "127.0.0.1 localhost\n"
	for name, address := range w.addresses {
		out += address + " " + name + "\n"
	}
	return out
}

// runs runs a program on a machine, as long as the test.
func (w *wiring) runs(name string, env []string, program ...string) {
	w.t.Helper()
	c := exec.Command("ip", append([]string{"netns", "exec", w.space(name)}, program...)...)
	c.Env = append(os.Environ(), env...)
	var said strings.Builder
	c.Stdout, c.Stderr = &said, &said
	must[struct{}](w.t)(struct{}{}, c.Start())
	w.t.Cleanup(func() {
		_ = c.Process.Signal(os.Interrupt)
		if err := c.Wait(); err != nil {
			w.t.Errorf("%s: %v", program[0], err)
		}
		if w.t.Failed() {
			w.t.Logf("%s: %s", program[0], said.String())
		}
	})
}

// on does something in the network of a machine.
func (w *wiring) on(name string, do func() error) error {
	ended := make(chan error)
	go func() {
		runtime.LockOSThread() // for good: the thread ends with this goroutine, and nobody else gets into that network
		space, err := os.Open(w.path(name))
		if err == nil {
			defer space.Close()
			err = unix.Setns(int(space.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil {
			err = do()
		}
		ended <- err
	}()
	return <-ended
}

// dials returns how a client on one machine reaches another one, whatever it calls it.
func (w *wiring) dials(from, to string) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (c net.Conn, err error) {
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		err = w.on(from, func() (err error) {
			c, err = new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(w.addresses[to], port))
			return err
		})
		return c, err
	}
}

// listens returns a listener on a machine.
func (w *wiring) listens(name, port string) (l net.Listener) {
	w.t.Helper()
	must[struct{}](w.t)(struct{}{}, w.on(name, func() (err error) {
		l, err = net.Listen("tcp", net.JoinHostPort(w.addresses[name], port))
		return err
	}))
	return l
}
