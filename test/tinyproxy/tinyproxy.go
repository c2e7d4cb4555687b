// Package tinyproxy runs Debian's tinyproxy for a test, with a password.
package tinyproxy

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// What the proxy lets in.
const (
	User     = "proxyuser"
	Password = "correct-horse"
)

// Local names this machine in a way that takes the proxy. Clients never ask a proxy for a loopback address.
const Local = "0.0.0.0"

// A Proxy is the configuration of one tinyproxy.
type Proxy struct {
	Address string   // host and port
	Command []string // runs it in the foreground

	t   *testing.T
	log string
}

// New configures a proxy that the caller starts. directives are more lines of tinyproxy.conf(5).
func New(t *testing.T, address string, directives ...string) *Proxy {
	t.Helper()
	program, err := exec.LookPath("tinyproxy")
	if err != nil {
		t.Skip("tinyproxy is not installed: `make test` installs it")
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	conf := filepath.Join(dir, "tinyproxy.conf")
	p := &Proxy{Address: address, Command: []string{program, "-d", "-c", conf}, t: t, log: filepath.Join(dir, "log")}
	directives = append(directives, "Listen "+host, "Port "+port, "BasicAuth "+User+" "+Password,
		fmt.Sprintf("LogFile %q", p.log), "LogLevel Connect", "")
	if err := os.WriteFile(conf, []byte(strings.Join(directives, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

// Start starts a proxy on loopback, which ends with the test.
func Start(t *testing.T, directives ...string) *Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener.Close()
	p := New(t, listener.Addr().String(), directives...)
	command := exec.CommandContext(t.Context(), p.Command[0], p.Command[1:]...)
	var output strings.Builder
	command.Stdout = &output
	command.Stderr = &output
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = command.Wait() // the end of the test kills it
		close(ended)
	}()
	t.Cleanup(func() { <-ended })
	for {
		if conn, err := net.Dial("tcp", p.Address); err == nil {
			conn.Close()
			return p
		}
		select {
		case <-ended:
			t.Fatalf("tinyproxy has ended: %s", &output)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// URL returns a value for HTTPS_PROXY.
func (p *Proxy) URL(password string) string {
	return "http://" + User + ":" + password + "@" + p.Address
}

// Requests returns how many requests and tunnels the proxy was asked for.
func (p *Proxy) Requests() int {
	p.t.Helper()
	log, err := os.ReadFile(p.log)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // it listens before it makes its log
		p.t.Fatal(err)
	}
	return strings.Count(string(log), "Request (file descriptor")
}

// Setenv makes these the only proxy variables of a test. Each is NAME=VALUE.
func Setenv(t *testing.T, variables ...string) {
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"} {
		t.Setenv(name, "")
		t.Setenv(strings.ToLower(name), "")
	}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}
