// Package box is a throwaway box with a real systemd, over this machine's own
// root: an overlay on a fresh tmpfs, booted by systemd-nspawn. Nothing of the
// machine changes. It needs root, and the packages systemd, systemd-container,
// dbus and attr.
package box

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// BootTime is the most that a boot may take. It takes a second on a quiet machine.
const BootTime = 3 * time.Minute

// pipeTime is how long a command's output is read once the command has ended: what
// it left behind in the box may hold the pipe for ever.
const pipeTime = 10 * time.Second

// Needs says which program is missing for boxes, or nil.
func Needs() error {
	if os.Geteuid() != 0 {
		return errors.New("a box needs root")
	}
	for _, p := range []string{"systemd-nspawn", "nsenter", "setfattr", "dbus-daemon"} {
		if _, err := exec.LookPath(p); err != nil {
			return fmt.Errorf("a box needs %s: apt-get install systemd systemd-container dbus attr", p)
		}
	}
	return nil
}

// Options say how a box is made.
type Options struct {
	// NetNS is the path of a network namespace to live in; "" for one of its
	// own with loopback only.
	NetNS  string
	System System
	// Distribution is the folder with the root of another operating system; "" for this machine's. Its System is Stock.
	Distribution string
	Image        *Image // of a box with the same System; nil for a fresh disk
	Shared       string // a folder of this machine that the box has at the same path; "" for none
	// BPF lets the box's systemd enforce IPAddressDeny=. Without it, that only warns.
	BPF bool
}

// A Box is one throwaway box.
type Box struct {
	Options
	Name string
	Root string // the box's root, as this machine sees it

	dir  string
	cmd  *exec.Cmd
	done chan error
	pid1 int

	memoryGroup string // the folder of the control group that limits its memory, if any
}

// New makes a Stock box and boots it. dir is a folder that does not exist yet.
func New(ctx context.Context, dir, netns string) (*Box, error) {
	return Options{NetNS: netns}.New(ctx, dir)
}

// New makes a box and boots it. dir is a folder that does not exist yet.
func (o Options) New(ctx context.Context, dir string) (*Box, error) {
	if err := Needs(); err != nil {
		return nil, err
	}
	b := &Box{Options: o, Name: "box-" + filepath.Base(dir), dir: dir, Root: filepath.Join(dir, "root")}
	if err := b.prepare(); err != nil {
		return nil, errors.Join(err, b.Remove())
	}
	if err := b.Boot(ctx); err != nil {
		return nil, errors.Join(err, b.Remove())
	}
	return b, nil
}

func (b *Box) path(name string) string { return filepath.Join(b.dir, name) }

// upper is the folder with all that differs from this machine's root.
func (b *Box) upper() string { return b.path("up") }

func (b *Box) prepare() error {
	if err := os.MkdirAll(b.dir, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", b.dir, "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("mounting a tmpfs on %q: %w", b.dir, err)
	}
	for _, d := range []string{b.upper(), b.path("work"), b.Root} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	install := b.System.install
	switch {
	case b.Image != nil:
		install = b.Image.install
	case b.Distribution != "":
		install = maskUnits
	}
	if err := install(b.upper()); err != nil {
		return err
	}
	if err := unix.Mount("overlay", b.Root, "overlay", 0,
		fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", cmp.Or(b.Distribution, "/"), b.upper(),
			b.path("work"))); err != nil {
		return fmt.Errorf("mounting the overlay: %w", err)
	}
	// Otherwise each package that is installed makes the index of all man pages anew.
	if err := os.Remove(filepath.Join(b.Root, "var/lib/man-db/auto-update")); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Boot starts the box on the disk it has, and waits until it runs.
func (b *Box) Boot(ctx context.Context) error {
	console, err := os.OpenFile(b.path("console"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer console.Close()
	// In a control group of its own: two boxes in one would count, and kill,
	// each other's processes.
	own := `for d in /sys/fs/cgroup/systemd /sys/fs/cgroup/unified /sys/fs/cgroup; do
		[ -e $d/cgroup.procs ] && mkdir -p "$d/$0" && echo $$ >"$d/$0/cgroup.procs"
	done 2>/dev/null
	exec "$@"`
	b.cmd = exec.Command("sh", slices.Concat([]string{"-c", own, b.Name}, b.System.nspawn(b.NetNS), []string{
		"-D", b.Root, "--boot", "--register=no", "--keep-unit", "--console=read-only", "-M", b.Name, "--resolv-conf=off",
		"--timezone=off"})...)
	if b.Shared != "" {
		b.cmd.Args = append(b.cmd.Args, "--bind="+b.Shared)
	}
	if b.BPF {
		b.cmd.Args = append(b.cmd.Args, "--system-call-filter=bpf")
	}
	if b.BPF || b.Distribution != "" { // systemd 256 and later refuse the old control groups, too
		b.cmd.Env = append(os.Environ(), "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1")
	}
	b.cmd.Stdout, b.cmd.Stderr = console, console
	// A ^C is for the test, which tidies up; one that is killed takes its boxes along.
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	started := make(chan error)
	b.done = make(chan error, 1)
	go func() {
		// What the kernel waits for is the end of the thread that has started it. Another test may end that.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := b.cmd.Start()
		started <- err
		if err == nil {
			b.done <- b.cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, BootTime)
	defer cancel()
	for {
		if b.findPID1() {
			out, _ := b.Exec(ctx, "systemctl", "is-system-running", "--wait")
			if s := strings.TrimSpace(out); s == "running" || s == "degraded" {
				return nil
			}
		}
		select {
		case err := <-b.done:
			b.done <- err
			tail, _ := os.ReadFile(b.path("console"))
			return fmt.Errorf("the box died at boot: %v: %s", err, tail[max(0, len(tail)-1000):])
		case <-ctx.Done():
			return fmt.Errorf("the box did not boot: %w", ctx.Err())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// findPID1 finds the box's PID 1: the child of nspawn that is a systemd.
func (b *Box) findPID1() bool {
	pid := b.cmd.Process.Pid
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	for _, child := range strings.Fields(string(data)) {
		comm, _ := os.ReadFile("/proc/" + child + "/comm")
		if strings.TrimSpace(string(comm)) == "systemd" {
			b.pid1, _ = strconv.Atoi(child)
			return true
		}
	}
	return false
}

// Proc is the folder of one of the box's processes, as this machine sees it.
func (b *Box) Proc(pid string) string { return fmt.Sprintf("/proc/%d/root/proc/%s", b.pid1, pid) }

// Command returns a command that runs in the box.
func (b *Box) Command(ctx context.Context, argv ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, "nsenter", append([]string{"-t", strconv.Itoa(b.pid1), "-m", "-u", "-i", "-n", "-p",
		"--wd=/", "--"}, argv...)...)
	c.WaitDelay = pipeTime
	return c
}

// Exec runs a command in the box, and returns what it printed. An error holds
// that too.
func (b *Box) Exec(ctx context.Context, argv ...string) (string, error) {
	c := b.Command(ctx, argv...)
	var out, errout bytes.Buffer
	c.Stdout, c.Stderr = &out, &errout
	if err := c.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s%s", strings.Join(argv, " "), err, out.String(), errout.String())
	}
	return out.String(), nil
}

// Cut is a power cut: the whole box is killed at once.
func (b *Box) Cut() error {
	if err := syscall.Kill(b.pid1, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return b.gone()
}

// Halt is an orderly shutdown.
func (b *Box) Halt() error {
	if err := b.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return b.gone()
}

func (b *Box) gone() error {
	select {
	case <-b.done:
		b.done <- nil
		b.pid1 = 0 // soon it is that of another process
		return nil
	case <-time.After(BootTime):
		return errors.New("the box would not end")
	}
}

// Remove ends the box and takes away all of it.
func (b *Box) Remove() error {
	if b.cmd != nil && b.cmd.Process != nil {
		select {
		case err := <-b.done:
			b.done <- err
		default:
			if b.pid1 != 0 {
				_ = syscall.Kill(b.pid1, syscall.SIGKILL)
			} else {
				_ = b.cmd.Process.Kill()
			}
		}
		_ = b.gone()
	}
	var errs []error
	for _, m := range []string{b.Root, b.dir} {
		// Someone may still be looking into it: take the name away, the rest goes by itself.
		if err := unix.Unmount(m, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) &&
			!errors.Is(err, unix.ENOENT) {
			errs = append(errs, fmt.Errorf("unmounting %q: %w", m, err))
		}
	}
	for _, d := range []string{"systemd", "unified", "."} {
		removeGroups(filepath.Join("/sys/fs/cgroup", d, b.Name))
	}
	if b.memoryGroup != "" {
		removeGroups(b.memoryGroup)
	}
	return errors.Join(append(errs, os.Remove(b.dir))...)
}

// removeGroups removes a control group and those below it, which have no
// processes any more.
func removeGroups(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			removeGroups(filepath.Join(dir, e.Name()))
		}
	}
	_ = os.Remove(dir)
}

// Write puts a file into the box.
func (b *Box) Write(path, text string, mode os.FileMode) error {
	at := filepath.Join(b.Root, path)
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(at, []byte(text), mode); err != nil {
		return err
	}
	return os.Chmod(at, mode)
}

// Copy copies a file of this machine into the box.
func (b *Box) Copy(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	st, err := os.Stat(from)
	if err != nil {
		return err
	}
	return b.Write(to, string(data), st.Mode().Perm())
}

// How long Until pauses between two looks.
const (
	leastPause = 50 * time.Millisecond
	mostPause  = time.Second
)

// Until waits until something is true in the box. It says what it waited for. A look
// that takes long, such as a command in the box, is taken less often: looking has a twentieth of the time.
func Until(ctx context.Context, what string, limit time.Duration, is func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		began := time.Now()
		ok, err := is()
		if ok {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited %s for %s: %w", limit, what, errors.Join(ctx.Err(), err))
		case <-time.After(min(mostPause, max(leastPause, 20*time.Since(began)))):
		}
	}
}
