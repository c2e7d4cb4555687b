// Package durable writes, renames, removes and locks everything that must survive
// a power cut. When a call has returned without an error, its effect is on the
// disk.
//
// Two crashes matter here. A kill ends the program between two system calls: what
// it has done so far stays visible. A power cut also takes back every change that
// was not fsynced, in any order. rename(2) is atomic against both, but only
// fsync(2) makes it durable. A kill between a rename and its fsync leaves a
// change that is visible and can still be lost. So a call fsyncs even what it
// finds already done.
//
// A call that returns an error may have changed something or not. The new content
// is there whole, or not at all; only New promises less. Temporary names end in
// .tmp. If a kill leaves one, the next write of the same path removes it.
package durable

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// TempSuffix ends the name of a file that is being written, or of a folder that
// is being removed. heal finds by it what a crash has left.
const TempSuffix = ".tmp"

// maxName is how many bytes the name of a file can have (NAME_MAX).
const maxName = 255

// A Disk does durable operations. The zero value is ready.
type Disk struct {
	// Fault lets a test die or fail at each operation. With fs.SkipAll it leaves out an
	// fsync. It is nil in programs.
	Fault interface{ Hit(op, object string) error }
	// Shared is for paths that others may write at the same time without a lock.
	// Every temporary file gets a random name, so that no writer removes another's.
	// A file that a kill leaves then stays.
	Shared bool
	// Replace removes whatever is in the way of a write, a rename or a new folder.
	// It is for the folders of fetch and verify: an attacker who had taken over
	// such a program could have left a folder where it needs a file, to stop it for
	// ever. Only that user may use it. It works by names, and the attacker could lead
	// root elsewhere.
	Replace bool
	// FollowLinks lets Mkdir take a link to a folder for that folder. It is for the paths that an operator chooses:
	// /tmp and /var are links on macOS, and many keep ~/.config elsewhere. It is not for root on a box.
	FollowLinks bool
	// In is the folder that all paths are relative to, if it is not nil. No link leads out
	// of it, whatever its owner does meanwhile. It works for all that a store needs: WriteFile,
	// Create, Rename, Remove, Mkdir, SyncFolder and Acquire.
	In *os.Root
	// Scratch flushes nothing: what it writes need not survive a power cut, or is flushed by Batch. After a cut a file
	// may also be there and empty.
	Scratch bool
}

// names are the calls that work by names. os.Root has them, too.
type names interface {
	Chmod(name string, mode fs.FileMode) error
	Lstat(name string) (fs.FileInfo, error)
	Mkdir(name string, mode fs.FileMode) error
	OpenFile(name string, flag int, mode fs.FileMode) (*os.File, error)
	Remove(name string) error
	Rename(old, name string) error
	Stat(name string) (fs.FileInfo, error)
}

// everywhere are the names of the whole system.
type everywhere struct{}

func (everywhere) Chmod(name string, mode fs.FileMode) error { return os.Chmod(name, mode) }
func (everywhere) Lstat(name string) (fs.FileInfo, error)    { return os.Lstat(name) }
func (everywhere) Mkdir(name string, mode fs.FileMode) error { return os.Mkdir(name, mode) }
func (everywhere) Remove(name string) error                  { return os.Remove(name) }
func (everywhere) Rename(old, name string) error             { return os.Rename(old, name) }
func (everywhere) Stat(name string) (fs.FileInfo, error)     { return os.Stat(name) }

// OpenFile is os.OpenFile without the five system calls that only find out that epoll(7) can't wait for a regular file.
// For a thousand small files they take longer than the writing.
func (everywhere) OpenFile(name string, flag int, mode fs.FileMode) (*os.File, error) {
	for {
		fd, err := unix.Open(name, flag|unix.O_CLOEXEC, uint32(mode.Perm()))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return nil, &fs.PathError{Op: "open", Path: name, Err: err}
		}
		return os.NewFile(uintptr(fd), name), nil
	}
}

func (d *Disk) names() names {
	if d.In != nil {
		return d.In
	}
	return everywhere{}
}

func (d *Disk) hit(op, path string) error {
	if d.Fault == nil {
		return nil
	}
	return d.Fault.Hit(op, path)
}

func unlessSkipped(err error) error {
	if errors.Is(err, fs.SkipAll) {
		return nil
	}
	return err
}

// WriteFile puts data under path, in these steps. A crash after each leaves:
//
//	create the temporary file   the old content, and a file that the next write removes
//	write and fsync it          the same
//	rename it to path           a kill: the new content; a power cut: the old or the new
//	fsync the folder            the new content
//
// The mode does not depend on the umask. If path is a link, WriteFile replaces
// the link, and not the file that it points to.
func (d *Disk) WriteFile(path string, data []byte, mode fs.FileMode) error {
	temp, err := d.Create(path, mode)
	if err != nil {
		return err
	}
	if _, err := temp.Write(data); err != nil {
		return errors.Join(err, temp.Abandon())
	}
	return temp.Commit()
}

// A Temp is a file being written: by Create beside the path it will have, by New under it.
type Temp struct {
	disk *Disk
	file *os.File
	name string // that it has now
	path string
}

// Create opens a new file, which Commit will put under path. Until then path is as it was.
func (d *Disk) Create(path string, mode fs.FileMode) (*Temp, error) {
	if err := d.hit("create", path); err != nil {
		return nil, err
	}
	// In the same folder: rename(2) does not work across filesystems.
	name := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+TempSuffix)
	if d.Shared {
		name = filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+"."+rand.Text()+TempSuffix)
	}
	f, err := d.open(name, mode)
	if errors.Is(err, fs.ErrExist) && !d.Shared {
		// A killed run has left this name. Nobody uses it now: that run held the lock
		// which the caller holds.
		if err = d.clear(name); err == nil {
			f, err = d.open(name, mode)
		}
	}
	if err != nil {
		return nil, err
	}
	return &Temp{d, f, name, path}, nil
}

// New opens a new file under path itself. It makes the missing folders above it, with mode folder.
//
// A crash can leave half a file there. So New is only for a new tree that gets its own name once it is whole, and that
// the next run removes if it never did. In return, it saves a rename for each file.
func (d *Disk) New(path string, mode, folder fs.FileMode) (*Temp, error) {
	if err := d.hit("create", path); err != nil {
		return nil, err
	}
	f, err := d.open(path, mode)
	if errors.Is(err, fs.ErrNotExist) { // rarely: most files come into a folder that has others
		if err = d.Mkdir(filepath.Dir(path), folder); err == nil {
			f, err = d.open(path, mode)
		}
	}
	if err != nil {
		return nil, err
	}
	return &Temp{d, f, path, path}, nil
}

// open makes a file. O_EXCL makes a new one or fails: an attacker who can write to the folder could otherwise put a
// link here, and have us write to the file behind it.
func (d *Disk) open(name string, mode fs.FileMode) (*os.File, error) {
	const first = 0o600
	f, err := d.names().OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|unix.O_NOFOLLOW|LargeFile, first)
	if err != nil || mode == first {
		return f, err
	}
	// open(2) takes the umask off the mode, fchmod(2) does not.
	if err := f.Chmod(mode); err != nil {
		f.Close()
		return nil, errors.Join(err, d.names().Remove(name))
	}
	return f, nil
}

// Write adds to the file.
func (t *Temp) Write(p []byte) (int, error) {
	if err := t.disk.hit("write", t.path); err != nil {
		return 0, err
	}
	return t.file.Write(p)
}

// Chmod changes the mode that the file will have. stage uses it after it has
// checked the digest, so that nothing unproven is ever executable.
func (t *Temp) Chmod(mode fs.FileMode) error { return t.file.Chmod(mode) }

// Commit makes the file durable under its path.
func (t *Temp) Commit() error {
	// The content first. If the rename reached the disk before it, a power cut
	// would leave an empty or half-written file under path, and the old content
	// would be gone.
	if err := t.disk.fsync(t.file, t.path); err != nil {
		return errors.Join(err, t.Abandon())
	}
	// close(2) can be the first to report that a write failed.
	if err := t.file.Close(); err != nil {
		return errors.Join(err, t.disk.remove(t.name))
	}
	if t.name == t.path {
		return t.disk.SyncFolder(filepath.Dir(t.path))
	}
	if err := t.disk.Rename(t.name, t.path); err != nil {
		return errors.Join(err, t.disk.remove(t.name))
	}
	return nil
}

// Abandon removes the file. It needs no fsync: if a power cut brings the name
// back, the next Create removes it, or whoever removes the tree that New was for.
func (t *Temp) Abandon() error {
	t.file.Close()
	return t.disk.remove(t.name)
}

// fsync makes the content of a file durable. Nobody may try it again after an
// error: the kernel reports a failed write once, then forgets it, and the next
// fsync succeeds without the data. So Commit throws the file away.
func (d *Disk) fsync(f *os.File, path string) error {
	if d.Scratch {
		return nil
	}
	if err := d.hit("fsync", path); err != nil {
		return unlessSkipped(err)
	}
	return f.Sync()
}

// remove is unlink without an fsync, for temporary files.
func (d *Disk) remove(path string) error {
	if err := d.hit("remove", path); err != nil {
		return err
	}
	if err := d.names().Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Rename moves old to path and replaces what is there. It fsyncs both folders.
func (d *Disk) Rename(old, path string) error {
	if err := d.hit("rename", path); err != nil {
		return err
	}
	err := d.names().Rename(old, path)
	// rename(2) does not replace a folder by a file, nor a folder that is not empty.
	if d.Replace && (errors.Is(err, unix.EISDIR) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, fs.ErrExist)) {
		err = errors.Join(d.clear(path), os.Rename(old, path))
	}
	if err != nil {
		return err
	}
	// Without this fsync a power cut could bring the old file back after the caller
	// has told others about the new one.
	if err := d.SyncFolder(filepath.Dir(path)); err != nil {
		return err
	}
	// The folder of old comes second. After a power cut between the two, the file
	// may have both names, but never none.
	if filepath.Dir(old) != filepath.Dir(path) {
		return d.SyncFolder(filepath.Dir(old))
	}
	return nil
}

// SyncFolder makes the names in a folder durable. The fsync of a file does not
// cover its name (fsync(2)).
func (d *Disk) SyncFolder(path string) error {
	if d.Scratch {
		return nil
	}
	if err := d.hit("fsync folder", path); err != nil {
		return unlessSkipped(err)
	}
	f, err := d.names().OpenFile(path, unix.O_DIRECTORY, 0) // a FIFO there would be waited for
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// Remove removes a file or link. It is no error if there is none.
func (d *Disk) Remove(path string) error {
	if _, err := d.names().Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		if err := d.remove(path); err != nil {
			return err
		}
	}
	// Also if it was gone already. An earlier run may have been killed right after
	// its unlink, and then a power cut would bring the file back.
	err := d.SyncFolder(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // its folder does not exist either
	}
	return err
}

// RemoveTree removes a folder and all in it. It first renames the folder to a dot
// name with the temporary suffix. If a crash interrupts the removal, nobody finds
// half a tree under the old name, and takes it for a whole one.
func (d *Disk) RemoveTree(path string) error {
	// Below something else than a folder there is nothing either. A captured
	// program can have left a file there.
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	doomed := path
	// None of Sluice's own names is so long that the other would be too long.
	if base := filepath.Base(path); !strings.HasPrefix(base, ".") && len(base)+len("."+TempSuffix) <= maxName {
		doomed = filepath.Join(filepath.Dir(path), "."+base+TempSuffix)
		// An earlier removal may have been killed after its rename. Ours would fail
		// on what it left.
		if err := d.removeAll(doomed); err != nil {
			return err
		}
		if err := d.Rename(path, doomed); err != nil {
			return err
		}
	}
	return d.removeAll(doomed)
}

// removeAll needs no fsync: what a power cut brings back has a dot name, which
// nobody reads and the next removal or heal takes away.
func (d *Disk) removeAll(path string) error {
	if err := d.hit("remove tree", path); err != nil {
		return err
	}
	return d.clear(path)
}

// Only removes all that is in a folder, except what has one of these names.
func (d *Disk) Only(folder string, names ...string) error {
	if st, err := os.Lstat(folder); err == nil && !st.IsDir() {
		return &fs.PathError{Op: "emptying", Path: folder, Err: unix.ENOTDIR}
	}
	entries, err := os.ReadDir(folder)
	for _, e := range entries {
		if !slices.Contains(names, e.Name()) {
			err = errors.Join(err, d.RemoveTree(filepath.Join(folder, e.Name())))
		}
	}
	return err
}

// Symlink makes path a link to target. It replaces the old link by one rename, so
// that path always resolves, even after a crash (I4). To remove the old link and
// make a new one would leave a moment without any.
func (d *Disk) Symlink(target, path string) error {
	if have, err := os.Readlink(path); err == nil && have == target {
		// An earlier run may have been killed between the rename and its fsync.
		return d.SyncFolder(filepath.Dir(path))
	}
	temp := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+TempSuffix)
	// A killed run may have left this name, and symlink(2) replaces nothing.
	if err := d.remove(temp); err != nil {
		return err
	}
	if err := d.hit("symlink", path); err != nil {
		return err
	}
	if err := os.Symlink(target, temp); err != nil {
		return err
	}
	// A link can't be opened, so it can't be fsynced. The fsync of the folder, in
	// Rename, covers it.
	if err := d.Rename(temp, path); err != nil {
		return errors.Join(err, d.remove(temp))
	}
	return nil
}

// Mkdir makes a folder, and the missing ones above it, with exactly mode. It
// leaves an existing folder as it is.
func (d *Disk) Mkdir(path string, mode fs.FileMode) error {
	if st, err := d.names().Lstat(path); err == nil && (st.IsDir() || d.followsToFolder(path)) {
		// An earlier run may have been killed between mkdir and fsync. A power cut
		// would then remove the folder, with all that was fsynced below it since.
		return d.SyncFolder(filepath.Dir(path))
	} else if err == nil && !d.Replace {
		return &fs.PathError{Op: "mkdir", Path: path, Err: unix.ENOTDIR}
	} else if err == nil {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	// The folder above is made and fsynced first: without it this one would be lost, too.
	if parent := filepath.Dir(path); parent != path {
		if err := d.Mkdir(parent, mode); err != nil {
			return err
		}
	}
	if err := d.hit("mkdir", path); err != nil {
		return err
	}
	// Another process may have made it since the look above.
	if err := d.names().Mkdir(path, mode.Perm()); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	// mkdir(2) takes the umask off the mode. The setgid bit is inherited from the
	// folder above. If it is right already, there must be no chmod: a sandbox with
	// RestrictSUIDSGID= forbids setting it.
	st, err := d.names().Lstat(path)
	if err != nil {
		return err
	}
	const bits = fs.ModePerm | fs.ModeSetgid
	if st.Mode()&bits != mode&bits {
		if err := d.names().Chmod(path, mode); err != nil {
			return err
		}
	}
	return d.SyncFolder(filepath.Dir(path))
}

func (d *Disk) followsToFolder(path string) bool {
	if !d.FollowLinks {
		return false
	}
	st, err := d.names().Stat(path)
	return err == nil && st.IsDir()
}

// Free returns how many bytes this user can still write on the filesystem of path.
func Free(path string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return 0, fmt.Errorf("asking for the free space of %q: %w", path, err)
	}
	return int64(st.Bavail) * int64(st.Bsize), nil
}

// CopyFile is WriteFile for the content of a reader.
func (d *Disk) CopyFile(path string, r io.Reader, mode fs.FileMode) error {
	temp, err := d.Create(path, mode)
	if err != nil {
		return err
	}
	if _, err := io.Copy(temp, r); err != nil {
		return errors.Join(err, temp.Abandon())
	}
	return temp.Commit()
}

// Keep copies a regular file to another name, with its mode and owner: it may hold
// secrets. If this user may not give a file away, the copy is readable by this user only.
func (d *Disk) Keep(path, copied string, limit int64) error {
	data, st, err := read(path, limit)
	if err != nil {
		return err
	}
	temp, err := d.Create(copied, 0o600)
	if err != nil {
		return err
	}
	if _, err := temp.Write(data); err != nil {
		return errors.Join(err, temp.Abandon())
	}
	owner := st.Sys().(*syscall.Stat_t)
	if temp.file.Chown(int(owner.Uid), int(owner.Gid)) == nil {
		if err := temp.Chmod(st.Mode().Perm()); err != nil {
			return errors.Join(err, temp.Abandon())
		}
	}
	return temp.Commit()
}

// ReadFile reads a regular file of at most limit bytes. It never waits.
func ReadFile(path string, limit int64) ([]byte, error) {
	data, _, err := read(path, limit)
	return data, err
}

// Open opens a regular file for reading. It never waits.
func Open(path string) (*os.File, error) {
	f, _, err := openRegular(path)
	return f, err
}

func openRegular(path string) (*os.File, fs.FileInfo, error) {
	// O_NONBLOCK: whoever wrote it may have made it a FIFO, or hold a lease on it.
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
	if err != nil {
		return nil, nil, err
	}
	st, err := f.Stat()
	if err != nil || !st.Mode().IsRegular() {
		return nil, nil, errors.Join(err, fmt.Errorf("reading %q: it is no regular file", path), f.Close())
	}
	return f, st, nil
}

func read(path string, limit int64) ([]byte, fs.FileInfo, error) {
	f, st, err := openRegular(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	data, err := readWithin(f, limit)
	return data, st, err
}

// ReadNamed reads at most limit bytes of what a flag or a variable names. That may also be a pipe, as with <(command).
func ReadNamed(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readWithin(f, limit)
}

// readWithin is ReadAll with an error for a file that has more than limit bytes.
func readWithin(f *os.File, limit int64) ([]byte, error) {
	data, err := ReadAll(f, limit)
	if err == nil && int64(len(data)) > limit {
		err = fmt.Errorf("reading %q: it is over %d bytes", f.Name(), limit)
	}
	return data, err
}

// ReadAll reads an open file, but at most limit bytes and one, which shows that it has more. It takes
// no more memory than the file is long; io.ReadAll takes three times as much.
func ReadAll(f *os.File, limit int64) ([]byte, error) {
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	var data bytes.Buffer
	data.Grow(int(min(st.Size(), limit)) + bytes.MinRead)
	_, err = data.ReadFrom(io.LimitReader(f, limit+1))
	return data.Bytes(), err
}
