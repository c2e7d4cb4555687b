package images

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"sluice/test/sample"
)

// With this argument, the program of the tests is that of a container, where it has this path.
const (
	tryVerb    = "try-rights"
	tryProgram = "/try"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == tryVerb {
		fmt.Println("allowed:", strings.Join(tryRights(), ", ")+".")
		return
	}
	m.Run()
}

// tryRights returns what of a few things this process may do.
func tryRights() (allowed []string) {
	_, raw := unix.Socket(unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_ICMP)
	child := exec.Command("/busybox", "true")
	child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER}
	for _, attempt := range []struct {
		what string
		err  error
	}{
		{"chown", os.Chown("/serve", 1, 1)},
		{"a child", exec.Command("/busybox", "true").Run()},
		{"a raw socket", raw},
		{"a device", unix.Mknod("/null", unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3)))},
		{"a mount", unix.Mount("tmpfs", "/data", "tmpfs", 0, "")},
		{"a user namespace", child.Run()},
		{"changing a read-only bind", os.Chmod(tryProgram, 0o700)},
	} {
		if attempt.err == nil {
			allowed = append(allowed, attempt.what)
		}
	}
	return allowed
}

// The unit says what runs, as whom, and with which files of the box. Even as root that may do less than under Docker.
func TestRightsOfRoot(t *testing.T) {
	parallel(t)
	f := staticFolder(t)
	f.edit(f.unit(), "enter run",
		fmt.Sprintf("enter run -user 0 -volume /srv/try:%s:ro -entrypoint %[1]s -- %s", tryProgram, tryVerb))
	bundle := f.pack("")
	for _, system := range systems[:sample.Size(1, len(systems))] {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			m := enroll(t, system, static)
			check(t, m.Copy(must[string](t)(os.Executable()), "/srv/try"))
			m.promote(bundle)
			m.logs(static, "allowed:")
			const want = "allowed: chown, a child."
			if got := m.run("journalctl -q -o cat -t static | grep -m 1 allowed:"); got != want {
				t.Errorf("%s want %s", got, want)
			}
		})
	}
}
