// Package intake is the only way in which root opens what a less privileged
// program wrote.
//
// The attacker here has taken over fetch or verify. With that user id they can
// put anything into the program's folders, and change it while root looks. They
// want root to read, change or remove a file that they can't touch themselves;
// or to wait for ever; or to fill the disk or the memory.
//
// So every path is opened relative to the descriptor of a folder that only root
// can rename. All checks are made on the open file, and never on its name: the
// attacker could put another file under that name between the check and the use.
//
// An attacker can still change the content of a file after it was opened. If
// that matters, copy the file while you hash it, and trust only the copy.
//
// Markers are raised and taken by the same walk, and so are the folders mended in
// which the programs of different users meet.
package intake

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"sluice/internal/durable"
)

// ErrRejected says that there is something else than an acceptable file. The
// program that wrote it is broken or hostile.
var ErrRejected = errors.New("not acceptable")

// ErrBusy says that another process holds a lease on the file (fcntl(2),
// F_SETLEASE), so that an open would have to wait.
var ErrBusy = errors.New("held by a lease")

// A Folder is an open folder. Its descriptor stays on the same folder, whatever is renamed.
type Folder struct {
	file *os.File
	name string
}

// OpenFolder opens the folder that a walk starts from. Only root may be able to
// change any part of name, because an attacker could otherwise lead the walk
// elsewhere.
func OpenFolder(name string) (*Folder, error) {
	f, err := os.OpenFile(name, unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return &Folder{f, name}, nil
}

// Close closes the folder; files opened from it stay open. Closing a nil Folder does nothing.
func (d *Folder) Close() error {
	if d == nil {
		return nil
	}
	return d.file.Close()
}

// acls are the attributes that hold access control lists (acl(5)). The kernel asks them
// before the group's bits of the mode, and hands the default one on to new files.
var acls = []string{"system.posix_acl_access", "system.posix_acl_default"}

// ACL reports whether the folder has a list that changes what its mode says.
func (d *Folder) ACL() bool {
	return slices.ContainsFunc(acls, func(name string) bool {
		n, err := unix.Fgetxattr(int(d.file.Fd()), name, nil)
		return err == nil && n > 0
	})
}

// Own sets the owner, group and mode of the folder; -1 leaves one as it is. An access
// control list goes: its owner could shut the other programs out with one. Own
// works on the descriptor. chown(2) by name would follow a link that the attacker
// puts there meanwhile, and give the file behind it away.
func (d *Folder) Own(uid, gid int, mode fs.FileMode) error {
	if err := d.file.Chown(uid, gid); err != nil {
		return err
	}
	for _, name := range acls {
		err := unix.Fremovexattr(int(d.file.Fd()), name)
		if err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
			return &fs.PathError{Op: "removexattr", Path: d.name, Err: err}
		}
	}
	return d.file.Chmod(mode) // after chown, which removes the setgid bit
}

// Stat returns the owner, group and mode of the folder.
func (d *Folder) Stat() (uid, gid int, mode fs.FileMode, err error) {
	st, err := d.file.Stat()
	if err != nil {
		return 0, 0, 0, err
	}
	raw := st.Sys().(*syscall.Stat_t)
	return int(raw.Uid), int(raw.Gid), st.Mode() &^ fs.ModeDir, nil
}

// Make makes a folder in d and gives it away.
func (d *Folder) Make(name string, uid, gid int, mode fs.FileMode) error {
	if err := unix.Mkdirat(int(d.file.Fd()), name, 0o700); err != nil {
		return &fs.PathError{Op: "mkdir", Path: path.Join(d.name, name), Err: err}
	}
	if err := d.file.Sync(); err != nil { // otherwise a power cut could remove the folder again
		return err
	}
	// Whoever owns d may have put a link there meanwhile. What is given away is what
	// was opened, and Sub follows none.
	f, err := d.Sub(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Own(uid, gid, mode)
}

// walkFlags keeps a walk below its folder (openat2(2)). The attacker could
// otherwise lead root to /etc/shadow: by a link in place of any part of the path,
// by "..", or through /proc/self/fd.
const walkFlags = unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS

// Sub opens a folder below d, whoever owns it. It may be on another mount: inside
// a sandbox, ReadWritePaths= makes mark/ a mount of its own.
func (d *Folder) Sub(rel string) (*Folder, error) {
	fd, err := d.openat(rel, unix.O_DIRECTORY|unix.O_RDONLY, walkFlags)
	if err != nil {
		return nil, d.explain(rel, err)
	}
	return &Folder{os.NewFile(uintptr(fd), path.Join(d.name, rel)), path.Join(d.name, rel)}, nil
}

// Open opens a regular file below d. It must belong to uid, have one link, and
// have at most limit bytes. The attacker can make it grow later, so the caller
// must limit its reads, too.
func (d *Folder) Open(rel string, uid int, limit int64) (*os.File, error) {
	// - O_NONBLOCK: if the attacker puts a FIFO here, a plain open waits for a
	//   writer for ever. If they hold a lease, it waits up to 45 s.
	// - O_NOCTTY: a terminal must not become the controlling one of root's program.
	// - RESOLVE_NO_XDEV: what somebody has mounted here is not the program's file.
	fd, err := d.openat(rel, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY, walkFlags|unix.RESOLVE_NO_XDEV)
	if err != nil {
		return nil, d.explain(rel, err)
	}
	f := os.NewFile(uintptr(fd), path.Join(d.name, rel))
	if err := acceptable(fd, uid, limit); err != nil {
		f.Close()
		return nil, fmt.Errorf("reading %q: %w: %s", f.Name(), ErrRejected, err)
	}
	return f, nil
}

// acceptable returns why an open file can't be read. It asks the descriptor: the
// name may already stand for another file.
func acceptable(fd, uid int, limit int64) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	switch {
	// A device may do things when it is read. A FIFO or a socket never ends.
	case st.Mode&unix.S_IFMT != unix.S_IFREG:
		return errors.New("it is not a regular file")
	// A hard link to /etc/shadow, say: root would copy it to where everybody can
	// read it. Its owner gives it away, and so does its second name.
	case int(st.Uid) != uid:
		return fmt.Errorf("it belongs to uid %d, not %d", st.Uid, uid)
	case st.Nlink != 1:
		return fmt.Errorf("it has %d links", st.Nlink)
	// A huge file would fill root's memory or disk.
	case st.Size > limit:
		return fmt.Errorf("it is over %d bytes", limit)
	}
	return nil
}

// Read returns the whole content of a file that Open accepts.
func (d *Folder) Read(rel string, uid int, limit int64) ([]byte, error) {
	f, err := d.Open(rel, uid, limit)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	// The file may have grown since Open. One byte more than the limit shows it.
	data, err := durable.ReadAll(f, limit)
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("reading %q: %w: it is over %d bytes", f.Name(), ErrRejected, limit)
	}
	return data, nil
}

// explain turns the error of a walk into one that callers know: not there, busy, or rejected.
func (d *Folder) explain(rel string, err error) error {
	switch {
	case errors.Is(err, unix.ENOENT):
		return &fs.PathError{Op: "open", Path: path.Join(d.name, rel), Err: fs.ErrNotExist}
	case errors.Is(err, unix.EAGAIN):
		return fmt.Errorf("opening %q: %w", path.Join(d.name, rel), ErrBusy)
	case errors.Is(err, unix.ELOOP), errors.Is(err, unix.EXDEV), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ENXIO):
		return fmt.Errorf("opening %q: %w: %s", path.Join(d.name, rel), ErrRejected, err)
	}
	return &fs.PathError{Op: "open", Path: path.Join(d.name, rel), Err: err}
}

// openat opens rel below d and follows no link. The kernel checks the whole path
// in one call, so that the attacker can exchange nothing between two steps.
func (d *Folder) openat(rel string, flags int, resolve uint64) (int, error) {
	if noOpenat2.Load() {
		return d.walk(rel, flags)
	}
	how := unix.OpenHow{Flags: uint64(flags | unix.O_NOFOLLOW | unix.O_CLOEXEC | durable.LargeFile), Resolve: resolve}
	for range renameRetries {
		fd, err := unix.Openat2(int(d.file.Fd()), rel, &how)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EAGAIN) && strings.Contains(rel, "/"):
			// Either there is a lease on the file, or a folder of the path was renamed
			// during the walk. openat2(2) gives the same error for both.
			continue
		// No openat2: an old kernel, or a seccomp filter, such as that of RestrictSUIDSGID= in our units.
		case errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EPERM):
			noOpenat2.Store(errors.Is(err, unix.ENOSYS))
			return d.walk(rel, flags)
		}
		return fd, err
	}
	return -1, unix.EAGAIN
}

// noOpenat2 remembers that openat2(2) is missing. EPERM is not remembered: it may be about one file.
var noOpenat2 atomic.Bool

// renameRetries limits how often openat begins again. An attacker who renames
// folders all the time could otherwise keep root busy for ever.
const renameRetries = 32

// walk does the work of openat2 where the kernel (before 5.6) or the sandbox has
// none. It opens one folder after the other, each relative to the one before, and
// follows no link. It does not notice mounts.
func (d *Folder) walk(rel string, flags int) (int, error) {
	names := strings.Split(rel, "/")
	at := int(d.file.Fd())
	for i, name := range names {
		// ".." would leave the folder that the walk must stay in.
		if name == "" || name == "." || name == ".." {
			return -1, unix.EXDEV
		}
		f := unix.O_DIRECTORY | unix.O_PATH
		if i == len(names)-1 {
			f = flags
		}
		fd, err := unix.Openat(at, name, f|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if at != int(d.file.Fd()) {
			unix.Close(at)
		}
		if err != nil {
			return -1, err
		}
		at = fd
	}
	return at, nil
}

// Has reports whether d itself has an entry of this name, of whatever kind.
func (d *Folder) Has(name string) bool {
	var st unix.Stat_t
	return unix.Fstatat(int(d.file.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil
}

// maxRemovals limits how many entries one call removes. An attacker could fill a
// folder faster than root empties it.
const maxRemovals = 10_000

// Remove removes an entry of d itself, of whatever kind: the attacker can put a
// full folder where a marker belongs. Remove renames the entry first, so that the
// name is free at once, however much is in it. Then it removes up to maxRemovals
// entries. The rest stays under a dot name. If there is no such entry,
// the error is fs.ErrNotExist.
func (d *Folder) Remove(name string) error {
	fd := int(d.file.Fd())
	// A random name: the attacker could put something under a name that they can
	// guess, and the rename would fail.
	away := takenPrefix(name) + rand.Text()
	left := maxRemovals
	if err := unix.Renameat(fd, name, fd, away); err != nil {
		if errors.Is(err, unix.ENOENT) {
			return &fs.PathError{Op: "remove", Path: path.Join(d.name, name), Err: fs.ErrNotExist}
		}
		return &fs.PathError{Op: "remove", Path: path.Join(d.name, name), Err: err}
	}
	_ = durable.Erase(d.file, away, atMost(&left))
	return nil
}

// atMost lets a removal go on for as many entries.
func atMost(left *int) func() error {
	return func() error {
		if *left--; *left < 0 {
			return unix.E2BIG
		}
		return nil
	}
}

// Erase removes an entry of d and all below it, until ctx ends. It follows no link. If there is none, that is
// no error.
func (d *Folder) Erase(ctx context.Context, name string) error {
	if err := durable.Erase(d.file, name, ctx.Err); err != nil {
		return &fs.PathError{Op: "remove", Path: path.Join(d.name, name), Err: err}
	}
	return d.file.Sync()
}

// takenPrefix begins the names that Remove gives to what it removes.
func takenPrefix(name string) string { return "." + name + ".taken-" }

// Tidy removes more of what Remove left. In a folder that root does not own, its owner does that.
func (d *Folder) Tidy(name string) {
	names, _ := d.file.Readdirnames(maxRemovals)
	_, _ = d.file.Seek(0, io.SeekStart)
	left := maxRemovals
	for _, n := range names {
		if strings.HasPrefix(n, takenPrefix(name)) {
			_ = durable.Erase(d.file, n, atMost(&left))
		}
	}
}
