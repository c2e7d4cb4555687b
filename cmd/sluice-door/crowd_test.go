package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/test/suite"
)

// asDoor makes this test's binary the door.
const asDoor = "TEST_AS_DOOR"

func TestMain(m *testing.M) {
	if os.Getenv(asDoor) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// A crowd besieges a door, which is a process of its own.
type crowd struct {
	t         *testing.T
	store     store.Store
	authority *suite.Authority
	address   string
	door      *exec.Cmd

	mu    sync.Mutex
	conns []net.Conn
}

func (c *crowd) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *crowd) await(what string, so func() bool) {
	c.t.Helper()
	for end := time.Now().Add(5 * time.Minute); !so(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatal("waited in vain for ", what)
		}
	}
}

func (c *crowd) open(args ...string) {
	c.t.Helper()
	dir := c.t.TempDir()
	cert, key := c.authority.Write(dir, "door", c.authority.Pair("127.0.0.1"))
	free, err := net.Listen("tcp", "127.0.0.1:0")
	c.must(err)
	c.address = free.Addr().String()
	c.must(free.Close())
	c.door = exec.Command(os.Args[0], append([]string{"-store", c.store.String(), "-listen", c.address, "-cert", cert,
		"-tls-key", key, "-health", ""}, args...)...)
	c.door.Env = append(os.Environ(), asDoor+"=1")
	c.must(c.door.Start())
	c.t.Cleanup(func() { _ = c.door.Process.Kill(); _ = c.door.Wait() })
	c.await("the door to open", func() bool {
		conn, err := net.Dial("tcp", c.address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

// connect makes the i-th connection of the crowd, which has forty addresses.
func (c *crowd) connect(i int) (net.Conn, error) {
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+i%40))}}
	conn, err := from.Dial("tcp", c.address)
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.conns = append(c.conns, conn) // it stays open
	}
	return conn, err
}

// greet makes a handshake, the cheapest: this is no test of arithmetic. The door may have
// hung up on a stranger already.
func greet(conn net.Conn) (*tls.Conn, error) {
	secure := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	return secure, secure.Handshake()
}

// headTime is how long the door waits for a handshake, and for the head of a request.
const headTime = 10 * time.Second

// request asks for a key on the i-th connection, and reads the head of the answer. It connects anew if a stall was so
// long that the door was right to hang up.
func (c *crowd) request(i int, key, given string) (a *http.Response, err error) {
	for range 3 {
		began := time.Now()
		var conn net.Conn
		if conn, err = c.connect(i); err != nil {
			break
		}
		box, _ := greet(conn)
		_, _ = io.WriteString(box, "GET /"+key+" HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer "+given+"\r\n\r\n")
		if a, err = http.ReadResponse(bufio.NewReader(box), nil); err == nil || time.Since(began) < headTime {
			break
		}
	}
	return a, err
}

// endless is the first 48 KiB of a handshake that announces 64 KiB (RFC 8446, 4 and 5.1).
func endless() []byte {
	record := append([]byte{22, 3, 1, 0x40, 0}, make([]byte, 1<<14)...)
	first := bytes.Clone(record)
	copy(first[5:], []byte{1, 0, 0xff, 0xff})
	return slices.Concat(first, record, record)
}

// each does something n times, a few at once.
func each(n int, do func(i int)) {
	var all sync.WaitGroup
	few := make(chan bool, 8)
	for i := range n {
		few <- true
		all.Go(func() { do(i); <-few })
	}
	all.Wait()
}

// What the kernel needs for a connection besides its data, as a control group counts it.
const kernelShare = 5 << 10

// memory returns the most memory that the door has had itself, what the kernel holds for it
// now, and for how many connections. The sum is what a control group counts.
func (c *crowd) memory() (own, kernel int64, conns int) {
	c.t.Helper()
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.door.Process.Pid))
	c.must(err)
	_, rest, _ := strings.Cut(string(data), "VmHWM:")
	own, err = strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
	c.must(err)
	_, port, err := net.SplitHostPort(c.address)
	c.must(err)
	out, err := exec.Command("ss", "-tmnHO", "state", "connected", "sport", "=", ":"+port).Output()
	c.must(err)
	for line := range strings.Lines(string(out)) {
		_, buffers, found := strings.Cut(line, "skmem:(") // ss(8)
		if !found {                                       // it is closed, and only its number is kept
			continue
		}
		var received, forward, queued, ignored int64
		_, err := fmt.Sscanf(buffers, "r%d,rb%d,t%d,tb%d,f%d,w%d", &received, &ignored, &ignored, &ignored, &forward, &queued)
		c.must(err)
		kernel += received + forward + queued + kernelShare
		conns++
	}
	return own << 10, kernel, conns
}

// 400 streams that nobody reads and 4,000 idle connections, some in the middle of an endless
// handshake: the door stays small, and serves an honest box meanwhile.
func TestCrowd(t *testing.T) {
	if _, err := exec.LookPath("ss"); err != nil {
		t.Skip("ss is not installed: `make test` installs it")
	}
	const streams, idle, perBox, size, most = 400, 4000, 25, 32 << 20, 256 << 20
	dir := t.TempDir()
	s, err := store.Open("file://" + dir)
	c := &crowd{t: t, store: s, authority: suite.NewAuthority(t)}
	c.must(err)
	const big = "bootstrap/edge/1/big"
	c.must(os.MkdirAll(filepath.Join(dir, filepath.Dir(big)), 0o755))
	c.must(os.WriteFile(filepath.Join(dir, big), nil, 0o644))
	c.must(os.Truncate(filepath.Join(dir, big), size))
	ring := func(text string) {
		t.Helper()
		_, err := store.PutBytes(t.Context(), s, contract.SerialKey, []byte(text), store.Condition{})
		c.must(err)
	}
	ring("one")
	tokens := make([]string, streams/perBox+1) // the last is the honest box's
	for i := range tokens {
		tokens[i], err = token.Make(t.Context(), s, contract.Label(fmt.Sprintf("box-%d", i)), "", time.Now())
		c.must(err)
	}
	c.open()
	identity := t.TempDir()
	c.must(os.WriteFile(filepath.Join(identity, store.TokenFile), []byte(tokens[len(tokens)-1]), 0o600))
	c.must(os.WriteFile(filepath.Join(identity, store.CAFile), c.authority.PEM, 0o644))
	honest := func() store.Store { // with a connection of its own
		box, err := store.OpenAs("https://"+c.address, func(name string) string { return filepath.Join(identity, name) })
		c.must(err)
		return box
	}

	// The honest box waits for the bell all the time.
	bell, err := honest().Get(t.Context(), contract.SerialKey, 100, "")
	c.must(err)
	heard := make(chan error, 1)
	waiting := honest().(store.Waiter)
	go func() {
		var o store.Object
		err := error(store.ErrNotModified)
		for errors.Is(err, store.ErrNotModified) {
			o, err = waiting.Wait(t.Context(), 100, bell.ETag)
		}
		if err == nil && string(o.Data) != "two" {
			err = fmt.Errorf("heard %q", o.Data)
		}
		heard <- err
	}()

	each(streams, func(i int) {
		if a, err := c.request(i, big, tokens[i/perBox]); err != nil || a.StatusCode != http.StatusOK {
			t.Errorf("a captured box was not served: %v", err)
		}
	})
	_, held, conns := c.memory()
	t.Logf("%d streams that nobody reads: the kernel holds %d MiB", conns, held>>20)
	each(idle, func(i int) {
		conn, err := c.connect(i)
		if err != nil {
			t.Error(err)
			return
		}
		if i%4 == 0 {
			_, _ = conn.Write(endless())
		} else {
			_, _ = greet(conn)
		}
		if i%200 == 0 {
			if _, err := honest().Get(t.Context(), contract.SerialKey, 100, ""); err != nil {
				t.Errorf("the honest box, after %d idle connections: %v", i, err)
			}
		}
	})
	own, kernel, conns := c.memory()
	t.Logf("SHOW the door's memory with %d streams that nobody reads and %d idle connections, of which it kept %d: "+
		"%d MiB, and %d of the kernel's; the limit is %d", streams, idle, conns, own>>20, max(held, kernel)>>20, most>>20)
	if own+max(held, kernel) > most {
		t.Errorf("the door takes %d MiB", (own+max(held, kernel))>>20)
	}
	body, err := honest().Open(t.Context(), big, 0)
	c.must(err)
	defer body.Close()
	if n, err := io.Copy(io.Discard, body); err != nil || n != size {
		t.Errorf("the honest box got %d bytes, %v", n, err)
	}
	ring("two")
	if err := <-heard; err != nil {
		t.Errorf("the honest box waited for the bell: %v", err)
	}
	if testing.Short() {
		return
	}
	// The crowd still holds its ends, but the door has let go: only the honest box is left.
	c.await("the door to hang up", func() bool { _, _, conns := c.memory(); return conns < perBox })
}

// The authorities of client certificates are read again when their file changes.
func TestNewAuthority(t *testing.T) {
	s, err := store.Open("file://" + t.TempDir())
	c := &crowd{t: t, store: s, authority: suite.NewAuthority(t)}
	c.must(err)
	file := filepath.Join(t.TempDir(), "clients.crt")
	c.must(os.WriteFile(file, c.authority.PEM, 0o644))
	c.open("-client-ca", file, "-domain", "example.com")
	next := suite.NewAuthority(t)
	identity := t.TempDir()
	next.Write(identity, "client", next.Pair("box-1", "spiffe://example.com/box/box-1"))
	c.must(os.WriteFile(filepath.Join(identity, store.CAFile), c.authority.PEM, 0o644))
	box, err := store.OpenAs("https://"+c.address, func(name string) string { return filepath.Join(identity, name) })
	c.must(err)
	if _, err := box.Get(t.Context(), contract.SerialKey, 10, ""); !errors.Is(err, store.ErrDenied) {
		t.Errorf("before: %v", err)
	}
	c.must(os.WriteFile(file+".new", next.PEM, 0o644))
	c.must(os.Rename(file+".new", file))
	if _, err := box.Get(t.Context(), contract.SerialKey, 10, ""); !store.IsNotExist(err) {
		t.Errorf("after: %v", err)
	}
	c.must(os.WriteFile(file, []byte("half a fi"), 0o644)) // what was read before still counts
	if _, err := box.Get(t.Context(), contract.SerialKey, 10, ""); !store.IsNotExist(err) {
		t.Errorf("while it is written: %v", err)
	}
}
