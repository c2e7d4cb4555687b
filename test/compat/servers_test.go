package compat

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"sluice/test/suite"
)

// A server is a console or a door that runs.
type server struct {
	url    string
	caFile string
}

// serve starts a server, which ends with the test.
func (w *world) serve(home, program string, args ...string) server {
	w.t.Helper()
	address := suite.Address(w.t)
	dir, err := os.MkdirTemp(w.path(workFolder), "tls-")
	w.must(err)
	authority := suite.NewAuthority(w.t)
	cert, key := authority.Write(dir, "server", authority.Pair("127.0.0.1"))
	s := server{"https://" + address, filepath.Join(dir, "ca.crt")}
	w.must(os.WriteFile(s.caFile, authority.PEM, 0o644))

	args = append(args, "-listen", address, "-health", "", "-cert", cert, "-tls-key", key)
	w.startServer(w.prepare(home, program, args...), address)
	return s
}

// start starts a program that runs as long as the test. The channel is closed when it has ended.
func (w *world) start(c *exec.Cmd) <-chan struct{} {
	w.t.Helper()
	var log strings.Builder
	c.Stderr = &log
	w.must(c.Start())
	ended := make(chan struct{})
	go func() {
		_ = c.Wait() // the end of the test kills it
		close(ended)
	}()
	w.t.Cleanup(func() {
		<-ended
		if w.t.Failed() {
			w.t.Logf("%s: %s", c.Path, &log)
		}
	})
	return ended
}

// startServer starts a program, and waits until it listens.
func (w *world) startServer(c *exec.Cmd, address string) {
	w.t.Helper()
	ended := w.start(c)
	for {
		if connection, err := net.Dial("tcp", address); err == nil {
			connection.Close()
			return
		}
		select {
		case <-ended:
			w.t.Fatalf("%s has ended", c.Path)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// startConsole starts a console that runs the command of some other programs.
func (w *world) startConsole(console, command programs) server {
	w.t.Helper()
	return w.serve(consoleHome, filepath.Join(console.bin, "sluice-console"), "-folder", w.path(workFolder, "uploads"),
		"-command", filepath.Join(command.bin, "sluice"))
}

// setUpConsole makes the home of a console, and that of a colleague who has joined it.
func (w *world) setUpConsole(maker programs) {
	w.t.Helper()
	defer func() { w.home = operatorHome }()
	w.home = consoleHome
	w.sluice("join", w.operatorFile("deployment.json"), "-key", w.operatorFile("operator.key"))
	w.write(workFolder+"/colleague.token", w.sluice("token", "colleague", "-role", "owner"), 0o600)

	s := w.startConsole(maker, maker)
	w.home = colleagueHome
	w.sluice("join", s.url+"/default", "-token-file", w.path(workFolder, "colleague.token"), "-ca", s.caFile)
}

// useConsole has the colleague work from now on, through a console at a new address, with the token of before.
func (w *world) useConsole(console, command programs) {
	w.t.Helper()
	s := w.startConsole(console, command)
	seat := w.path(colleagueHome, "sluice/default")
	w.rewrite(filepath.Join(seat, "settings"), `https://[0-9.:]+`, s.url)
	w.must(os.WriteFile(filepath.Join(seat, "ca.crt"), []byte(w.read(s.caFile)), 0))
	w.home = colleagueHome
	w.passThrough(console)
	w.passThrough(command)
}

// useDoor moves the box behind a door, with the token that was made when the world began.
func (w *world) useDoor(door programs) {
	w.t.Helper()
	w.enrollAt(w.startDoor(door))
	w.passThrough(door)
}

func (w *world) startDoor(door programs) server {
	w.t.Helper()
	return w.serve(workFolder, filepath.Join(door.bin, "sluice-door"), "-store", w.storeURL())
}

func (w *world) enrollAt(s server) {
	w.t.Helper()
	file := w.path(workFolder, "deployment.json")
	w.sluice("init", "-box-store", s.url, "-o", file)
	w.onBox("sluice", "enroll", file, "-token-file", w.path(doorToken), "-ca", s.caFile)
	w.expectContains(w.onBox("sluice", "box", "-json"), s.url)
}

// passThrough notes that features have to pass a server of these programs from now on.
func (w *world) passThrough(p programs) {
	if !atLeast(p.release, w.oldest) {
		w.oldest = p.release
	}
}

// rewrite replaces what matches a pattern in a file, which must have that.
func (w *world) rewrite(path, pattern, with string) {
	w.t.Helper()
	old := regexp.MustCompile(pattern).FindString(w.read(path))
	if old == "" {
		w.t.Fatalf("%s has nothing like %s", path, pattern)
	}
	w.replace(path, old, with)
}
