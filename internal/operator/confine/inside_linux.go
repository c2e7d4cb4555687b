package confine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"syscall"

	"golang.org/x/sys/unix"

	"sluice/internal/systemd"
)

// firstProcess is the name under which a program that links this package is the first process of the namespaces.
const firstProcess = "sluice-confined"

// A report is what the first process prints.
type report struct {
	Output   systemd.Output
	Obstacle string // why the program has not run
}

// During init, Go stays on one thread. That matters: capabilities, the keyring and no_new_privs are a thread's, and the
// program inherits those of the thread that forks it.
func init() {
	if len(os.Args) != 1 || os.Args[0] != firstProcess || os.Getpid() != 1 {
		return
	}
	var told report
	var err error
	if told.Output, err = runInside(); err != nil {
		told.Obstacle = err.Error()
	}
	_ = json.NewEncoder(os.Stdout).Encode(told) // whoever would read it is gone
	os.Exit(0)
}

func runInside() (systemd.Output, error) {
	var command Command
	if err := json.NewDecoder(os.Stdin).Decode(&command); err != nil {
		return systemd.Output{}, err
	}
	if err := changeRoot(command.Folder); err != nil {
		return systemd.Output{}, fmt.Errorf("mounting: %w", err)
	}
	if err := dropRights(); err != nil {
		return systemd.Output{}, fmt.Errorf("giving up rights: %w", err)
	}
	command.Argv[0] = path.Join(ownFolder, command.Argv[0])
	return (&systemd.Offline{}).Run(context.Background(), systemd.Command{Argv: command.Argv, Profile: systemd.Isolated,
		Timeout: command.Timeout, Output: systemd.VersionOutput})
}

const (
	ownFolder = "/bundle" // where the program has its folder
	newRoot   = "/tmp"    // where the new root is put together
)

// shown is all that the program sees of this machine, beside its folder.
var shown = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/nix/store",
	"/etc/alternatives", "/etc/ld.so.cache", "/etc/passwd", "/etc/group", "/etc/os-release",
	"/dev/null", "/dev/zero", "/dev/random", "/dev/urandom"}

func changeRoot(folder string) error {
	unix.Umask(0o022)
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if err := os.Chdir(folder); err != nil { // which the next mount may cover
		return err
	}
	if err := unix.Mount("tmpfs", newRoot, "tmpfs", unix.MS_NODEV, "mode=0755"); err != nil {
		return err
	}
	if err := errors.Join(show(".", ownFolder), os.Mkdir(newRoot+"/proc", 0o755),
		os.Mkdir(newRoot+"/tmp", 0o755)); err != nil {
		return err
	}
	for _, name := range shown {
		if err := show(name, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	// The kernel refuses this in a container that hides parts of its /proc. Most programs do without.
	_ = unix.Mount("proc", newRoot+"/proc", "proc", unix.MS_NODEV|unix.MS_NOEXEC, "")
	// Since Linux 5.12. A remount would not reach the mounts below.
	readOnly := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID}
	if err := unix.MountSetattr(unix.AT_FDCWD, newRoot, unix.AT_RECURSIVE, readOnly); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", newRoot+"/tmp", "tmpfs", unix.MS_NODEV|unix.MS_NOSUID, "size=512m"); err != nil {
		return err
	}
	if err := os.Chdir(newRoot); err != nil {
		return err
	}
	// The old root then lies on top of the new one, and is taken off: see the notes of pivot_root(2).
	if err := unix.PivotRoot(".", "."); err != nil {
		return err
	}
	return unix.Unmount(".", unix.MNT_DETACH)
}

// show mounts a file or a folder in the new root.
func show(name, at string) error {
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	at = newRoot + at
	if info.IsDir() {
		err = os.MkdirAll(at, 0o755)
	} else {
		err = errors.Join(os.MkdirAll(path.Dir(at), 0o755), os.WriteFile(at, nil, 0o644))
	}
	if err != nil {
		return err
	}
	return unix.Mount(name, at, "", unix.MS_BIND|unix.MS_REC, "")
}

// dropRights sees to it that what this thread starts has nothing of the caller's.
func dropRights() error {
	if os.Geteuid() == 0 {
		if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(nobody), syscall.Setuid(nobody)); err != nil {
			return err
		}
	}
	// A new, empty session keyring. Where the call does not exist, or is filtered, the program can't use the old one.
	_, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
	if err != nil && !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EPERM) {
		return err
	}
	return errors.Join(
		unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0),
		unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0),
		unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0),                 // so that it can't trace this process
		unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC), // what the caller's shell has left open
	)
}
