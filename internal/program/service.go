package program

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Every descendant of a service inherits the variables that systemd has set for it: the jobs of a CI runner do, and the
// shells of some desktops. So that such a variable is set does not show that it is meant for this process.

// Started reports whether systemd itself started this process, and not a person or another service's process.
func Started() bool {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	return startedIn(groups)
}

// startedIn is Started for a process in these control groups. In a unit of Sluice's, it may be behind a wrapper that
// the owner of the box has put there.
func startedIn(groups []byte) bool {
	if pid := os.Getenv("SYSTEMD_EXEC_PID"); pid != "" { // systemd.exec(5); since systemd 248
		return pid == strconv.Itoa(os.Getpid()) || ownService.Match(groups)
	}
	return inService() && (os.Getppid() == 1 || ownService.Match(groups))
}

var ownService = regexp.MustCompile(`(?m)/sluice-[^/]*\.service$`)

// inService reports whether this process is a service, or descends from one.
func inService() bool { return os.Getenv("INVOCATION_ID") != "" }

// RuntimeDirectory returns $RUNTIME_DIRECTORY, or "" if that is another service's folder.
func RuntimeDirectory() string {
	folder := os.Getenv("RUNTIME_DIRECTORY")
	// systemd makes them below /run. Any other was set on purpose.
	if inService() && !Started() && strings.HasPrefix(folder, "/run/") {
		return ""
	}
	return folder
}

// isJournal reports whether a file is the stream to the journal that JOURNAL_STREAM names by device and inode
// (systemd.exec(5)).
func isJournal(f *os.File) bool {
	var stat unix.Stat_t
	return unix.Fstat(int(f.Fd()), &stat) == nil && os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}
