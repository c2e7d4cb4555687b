package hand

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A person sits at a terminal at which a program runs.
type person struct {
	t      *testing.T
	c      *exec.Cmd
	master *os.File
	mu     sync.Mutex
	seen   strings.Builder
	read   int           // how much of it was there when keys were last typed
	over   chan struct{} // closed when the program has ended
}

// terminal runs a program at a terminal of its own (pty(7)).
func terminal(t *testing.T, home, program string, args ...string) *person {
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	master := os.NewFile(uintptr(fd), "/dev/ptmx")
	t.Cleanup(func() { master.Close() })
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil { // wide, so that no line breaks
		err = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: 250})
	}
	if err != nil {
		t.Fatal(err)
	}
	slave, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer slave.Close()
	p := &person{t: t, c: command(t, home, program, args...), master: master, over: make(chan struct{})}
	p.c.Stdin, p.c.Stdout, p.c.Stderr = slave, slave, slave
	p.c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := p.c.Start(); err != nil {
		t.Fatal(err)
	}
	go p.watch()
	return p
}

// watch reads until the program has closed the terminal: then reading it is an error.
func (p *person) watch() {
	defer close(p.over)
	buf := make([]byte, 4096)
	for {
		n, err := p.master.Read(buf)
		p.mu.Lock()
		p.seen.Write(buf[:n])
		p.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (p *person) text() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.seen.String()
}

// reads waits until a text comes after the keys that were last typed. It is false if the program ends without it.
func (p *person) reads(text string) bool {
	p.t.Helper()
	for end := time.Now().Add(awaitTime); !strings.Contains(p.text()[p.read:], text); {
		select {
		case <-p.over:
			return strings.Contains(p.text()[p.read:], text)
		case <-time.After(10 * time.Millisecond):
			if time.Now().After(end) {
				p.t.Fatalf("waited too long for %q: %s", text, p.text())
			}
		}
	}
	return true
}

func (p *person) types(keys string) {
	p.t.Helper()
	p.read = len(p.text())
	if _, err := p.master.WriteString(keys); err != nil {
		p.t.Fatal(err)
	}
}

// ends waits for the program, and returns its exit status and all that it printed.
func (p *person) ends() (int, string) {
	p.t.Helper()
	select {
	case <-p.over:
	case <-time.After(awaitTime):
		p.t.Fatalf("it does not end: %s", p.text())
	}
	var exit *exec.ExitError
	if err := p.c.Wait(); err != nil && !errors.As(err, &exit) {
		p.t.Fatal(err)
	}
	// The terminal echoes control-C after it has sent the signal, so anywhere in what follows.
	return p.c.ProcessState.ExitCode(), strings.ReplaceAll(p.text(), "^C", "")
}
