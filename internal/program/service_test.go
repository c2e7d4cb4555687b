package program

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

// underRunner gives the test the variables of a job whose CI runner is a service.
func underRunner(t *testing.T) {
	t.Setenv("INVOCATION_ID", "0123456789abcdef0123456789abcdef")
	t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getppid()))
}

// asService gives it those of a service's own process.
func asService(t *testing.T) {
	underRunner(t)
	t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getpid()))
}

func TestOnlyTheJournalsStreamIsTheJournal(t *testing.T) {
	listen(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	var stat unix.Stat_t
	if err := unix.Fstat(int(w.Fd()), &stat); err != nil {
		t.Fatal(err)
	}
	defer func(f *os.File) { os.Stderr = f }(os.Stderr)
	os.Stderr = w

	t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", stat.Dev, stat.Ino))
	if form := newHandler(w).form; form != "native" {
		t.Errorf("a service logs in the form %s", form)
	}
	var want string
	for _, other := range []string{fmt.Sprintf("%d:%d", stat.Dev, stat.Ino+1), fmt.Sprintf("%d:%d", stat.Dev+1, stat.Ino),
		"nonsense"} {
		t.Setenv("JOURNAL_STREAM", other)
		slog.New(newHandler(w)).Warn("careful")
		Report("sluice", errors.New("it failed"))
		want += "careful\nsluice: it failed\n"
	}
	w.Close()
	if got, err := io.ReadAll(r); err != nil || string(got) != want {
		t.Errorf("standard error has %q, %v, want %q", got, err, want)
	}
}

func TestStarted(t *testing.T) {
	if asService(t); !Started() {
		t.Error("a service is taken for a person")
	}
	if underRunner(t); Started() {
		t.Error("a runner's job is taken for a service")
	}
	t.Setenv("SYSTEMD_EXEC_PID", "")
	if want := os.Getppid() == 1; Started() != want {
		t.Errorf("on systemd 247, a child of process %d is a service: %t", os.Getppid(), !want)
	}
}

func TestRuntimeDirectory(t *testing.T) {
	for _, c := range []struct {
		environment  func(*testing.T)
		folder, want string
	}{
		{asService, "/run/sluice-pointer/hello", "/run/sluice-pointer/hello"},
		{underRunner, "/run/runner", ""},
		{underRunner, "/tmp/answer", "/tmp/answer"},
	} {
		c.environment(t)
		t.Setenv("RUNTIME_DIRECTORY", c.folder)
		if got := RuntimeDirectory(); got != c.want {
			t.Errorf("%s: %q, want %q", c.folder, got, c.want)
		}
	}
}

func TestStatusIsNotThatOfAnotherService(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	underRunner(t)
	Status("of a job")
	asService(t)
	Status("of a service")
	first := make([]byte, 100)
	if n, _, err := manager.ReadFrom(first); err != nil || string(first[:n]) != "STATUS=of a service" {
		t.Errorf("the manager is told %q, %v", first[:n], err)
	}
}

func TestAWrappedProgramInItsOwnService(t *testing.T) {
	underRunner(t)
	for groups, want := range map[string]bool{
		"0::/system.slice/system-sluice\\x2dapply.slice/sluice-apply@edge.service\n": true,
		"1:name=systemd:/system.slice/sluice-fetch.service\n0::/\n":                  true,
		"0::/system.slice/gitlab-runner.service\n":                                   false,
		"0::/sluice-host.service/payload/system.slice/runner.service\n":              false,
	} {
		if startedIn([]byte(groups)) != want {
			t.Errorf("%q is of a unit of Sluice's: %t", groups, !want)
		}
	}
}
