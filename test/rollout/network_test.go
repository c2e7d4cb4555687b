package rollout

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// storeHost is the address at which each box finds its store.
const storeHost = "10.77.0.2"

// A network is the namespace of one box. It has only loopback, and outlasts a reboot.
type network struct{ namespace *os.File }

func newNetwork() (network, error) {
	var n network
	err := onOwnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if said, err := exec.Command("sh", "-ec", "/sbin/ip link set lo up; "+connect).CombinedOutput(); err != nil {
			return fmt.Errorf("setting up loopback: %w: %s", err, said)
		}
		n.namespace, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	return n, err
}

// onOwnThread runs a function on a thread that ends with it, so that nothing else gets into its namespace.
func onOwnThread(do func() error) error {
	ended := make(chan error)
	go func() {
		runtime.LockOSThread()
		ended <- do()
	}()
	return <-ended
}

func (n network) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.namespace.Fd()) }

func (n network) enter(do func() error) error {
	return onOwnThread(func() error {
		if err := unix.Setns(int(n.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		return do()
	})
}

func (n network) dial(address string) (conn net.Conn, err error) {
	err = n.enter(func() error {
		conn, err = net.Dial("tcp", address)
		return err
	})
	return conn, err
}

// forward passes connections to an address in the network on to a server of the test, until the result is closed.
func (n network) forward(address, server string) (io.Closer, error) {
	var listener net.Listener
	err := n.enter(func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	})
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(client, server)
		}
	}()
	return listener, nil
}

func relay(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(server, client)
		server.Close()
	}()
	_, _ = io.Copy(client, server)
}
