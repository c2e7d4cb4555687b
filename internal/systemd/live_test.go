package systemd

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/godbus/dbus/v5"
)

// A service that logs without end does not fill the memory of root's program.
func TestTailIsBounded(t *testing.T) {
	bin := t.TempDir()
	fake := "#!/bin/sh\n[ \"$1\" = --sync ] && exit\nwhile :; do echo 0123456789012345678901234567890123456789; done\n"
	if err := os.WriteFile(filepath.Join(bin, "journalctl"), []byte(fake), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	lines, err := (&Live{}).Tail(t.Context(), Unit{Name: "edge.service", LastPID: 1}, 4)
	if err != nil || lines == "" || len(lines) > 2*maxTail {
		t.Errorf("%d bytes: %v", len(lines), err)
	}
}

// Data is moved once a stop is done. So that must be true also if the manager's signal was lost.
func TestJobResult(t *testing.T) {
	for name, c := range map[string]struct {
		unit Unit
		stop bool
		want string
	}{
		"stopped":             {Unit{ActiveState: "inactive", Result: "success"}, true, JobDone},
		"killed by its stop":  {Unit{ActiveState: "failed", Result: "timeout"}, true, JobDone},
		"woken by its socket": {Unit{ActiveState: "active"}, true, jobCanceled},
		"started":             {Unit{ActiveState: "active"}, false, JobDone},
		"a oneshot has run":   {Unit{Type: "oneshot", ActiveState: "inactive", Result: "success"}, false, JobDone},
		"a daemon has ended":  {Unit{Type: "exec", ActiveState: "inactive", Result: "success"}, false, "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.unit.jobResult(c.stop); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

func TestAwaited(t *testing.T) {
	gone := exec.Command("true")
	if err := gone.Run(); err != nil {
		t.Fatal(err)
	}
	if !Awaited(fmt.Sprintf(runName, os.Getpid(), 1)) || Awaited(fmt.Sprintf(runName, gone.Process.Pid, 1)) {
		t.Error("only the unit of a process that is there is awaited")
	}
}

func TestAManagerThatHangsIsGivenUp(t *testing.T) {
	ours, manager := net.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_, _ = manager.Read(make([]byte, 1))
		cancel()
		_, _ = io.Copy(io.Discard, manager)
	}()
	if _, err := connectPrivate(ctx, func() (*dbus.Conn, error) { return dbus.NewConn(ours) }); err == nil {
		t.Error("it is connected")
	}
}
