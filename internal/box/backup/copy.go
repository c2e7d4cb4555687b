package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/durable"
)

// Limits of a folder: its service could otherwise fill the memory, the disk or the time of root.
const (
	maxEntries = 5_000_000
	maxDepth   = 200     // folders in each other: each needs two open files
	maxLinked  = 100_000 // files with more than one name
	spared     = 20      // a copy leaves one part in so many of the filesystem free
	portion    = 64 << 20
	large      = 1 << 20  // a file of so many bytes is not written anew if a part of it has changed
	block      = 64 << 10 // the least that is written of it
)

// ErrUnfit says that there is something in the folder that can't be copied faithfully.
var ErrUnfit = errors.New("can't be copied")

// A copier copies one folder. It runs twice. The first time the service runs too, and whatever goes or changes
// meanwhile is left for the second time.
//
// Until then the times of a copied file are not its own. They say which file it was copied from, and in which state:
// the time of its last change is the source's ctime, and that of its last access is the source's inode. Nobody can
// set a ctime. So the second time sees what has changed since, without a list that could be lost or grow too long.
// Where a ctime does not show every write, the second time reads all files: see ctimeShowsWrites.
type copier struct {
	ctx     context.Context
	last    bool // the service is stopped
	top     *os.File
	entries int
	linked  map[fileID]string // files with several names: where the first one is, below top
	size    int64             // of the filesystem
	shares  bool              // files can share what they hold
	fsType  uint32
	looked  time.Time // before the entry that is being copied was looked at
}

// A fileID tells files apart. An inode alone does not: each subvolume of btrfs has its own numbers.
type fileID struct {
	major, minor uint32
	inode        uint64
}

func idOf(st unix.Statx_t) fileID { return fileID{st.Dev_major, st.Dev_minor, st.Ino} }

// ctimeShowsWrites reports whether every write to a file whose pages are clean changes its ctime. For a write through a
// shared mapping that takes a filesystem which write-protects clean pages. It was measured on ext4, xfs and btrfs. On
// tmpfs and ramfs pages are never clean, and on overlayfs sync_file_range(2) does not reach those of the layer below.
// Any other filesystem is not trusted, nor is a file that is mapped without the page cache (DAX).
func ctimeShowsWrites(fsType uint32, st unix.Statx_t) bool {
	switch fsType {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return st.Attributes&unix.STATX_ATTR_DAX == 0
	}
	return false
}

// copy copies the folder to the copy that is being made.
func (f Folder) copy(ctx context.Context, last bool) error {
	return f.disk.Batch(func(disk *durable.Disk) error {
		if !disk.Scratch { // nobody would know whether the copy is whole
			return fmt.Errorf("%w: this box's kernel does not report failed writes. That needs Linux 5.8", ErrUnfit)
		}
		return f.copyAll(ctx, last)
	}, Holder(f.at))
}

func (f Folder) copyAll(ctx context.Context, last bool) error {
	above, err := os.OpenFile(filepath.Dir(f.at), unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer above.Close()
	kept, err := f.openHolder()
	if err != nil {
		return err
	}
	defer kept.Close()
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(kept.Fd()), &fs); err != nil {
		return err
	}
	c := &copier{ctx: ctx, last: last, top: kept, linked: map[fileID]string{}, size: totalBytes(fs),
		shares: f.shares(), fsType: uint32(fs.Type)}
	st, err := look(above, filepath.Base(f.at))
	if err == nil {
		err = c.folder(above, filepath.Base(f.at), st, kept, partial, partial, 0)
	}
	if err != nil {
		return fmt.Errorf("copying %q: %w", f.path, err)
	}
	return nil
}

// look returns what an entry of an open folder is, without opening it. Without a name it is about the open file itself.
func look(dir *os.File, name string) (st unix.Statx_t, err error) {
	err = unix.Statx(int(dir.Fd()), name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT|unix.AT_EMPTY_PATH,
		unix.STATX_BASIC_STATS, &st)
	return st, err
}

var errNoOpenat2 = fmt.Errorf("%w: that needs the call openat2, which came with Linux 5.6", ErrUnfit)

// open opens an entry of an open folder. The service could put a link, a FIFO or a mount there at any moment.
func open(dir *os.File, name string, flags int) (*os.File, error) {
	const always = unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC | durable.LargeFile
	fd, err := unix.Openat2(int(dir.Fd()), name, &unix.OpenHow{
		Flags:   uint64(flags | always),
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS | unix.RESOLVE_NO_XDEV})
	if errors.Is(err, unix.ENOSYS) {
		return nil, errNoOpenat2
	}
	if errors.Is(err, unix.EXDEV) {
		return nil, fmt.Errorf("%w: something is mounted there", ErrUnfit)
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// folder copies a folder and all in it. rel is where its copy is, below the top.
func (c *copier) folder(from *os.File, name string, st unix.Statx_t, to *os.File, copied, rel string, deep int) error {
	if deep == maxDepth {
		return fmt.Errorf("%w: there are more than %d levels of nested folders", ErrUnfit, maxDepth)
	}
	src, err := open(from, name, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer src.Close()
	if was, err := look(to, copied); err == nil && was.Mode&unix.S_IFMT != unix.S_IFDIR {
		err = c.erase(to, copied)
		if err != nil {
			return err
		}
	}
	if err := unix.Mkdirat(int(to.Fd()), copied, 0o700); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	dst, err := open(to, copied, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer dst.Close()
	err = each(dst, func(entry string) error { // what has gone since the first time
		if _, err := look(src, entry); errors.Is(err, unix.ENOENT) {
			return c.erase(dst, entry)
		}
		return nil
	})
	if err == nil {
		err = each(src, func(entry string) error {
			return c.entry(src, entry, dst, path.Join(rel, entry), deep+1)
		})
	}
	if err != nil {
		return err
	}
	return c.attributes(from, name, st, to, copied) // last: each new entry has changed its times
}

func (c *copier) erase(dir *os.File, name string) error { return durable.Erase(dir, name, c.ctx.Err) }

// each calls do for each name in an open folder, however many there are.
func each(dir *os.File, do func(name string) error) error {
	for {
		names, err := dir.Readdirnames(1024)
		for _, n := range names {
			if err := do(n); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// passing reports whether an error only says that the service is at work: something is not there any more, or is
// something else, or is held by a lease.
func passing(err error) bool {
	for _, e := range []error{unix.ENOENT, unix.ELOOP, unix.ENOTDIR, unix.EISDIR, unix.ENXIO, unix.EAGAIN,
		unix.ESTALE, unix.EINVAL} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// entry copies one entry of a folder.
func (c *copier) entry(src *os.File, name string, dst *os.File, rel string, deep int) error {
	if err := c.ctx.Err(); err != nil {
		return err
	}
	if c.entries++; c.entries > maxEntries {
		return fmt.Errorf("%w: there are more than %d files", ErrUnfit, maxEntries)
	}
	err := c.one(src, name, dst, rel, deep)
	var told *entryError
	switch {
	case err == nil, !c.last && passing(err):
		return nil
	case errors.As(err, &told):
		return err
	}
	_, below, _ := strings.Cut(rel, "/")
	return &entryError{below, err}
}

// An entryError says which entry of the folder could not be copied.
type entryError struct {
	path string
	err  error
}

func (e *entryError) Error() string { return fmt.Sprintf("%q: %s", e.path, e.err) }
func (e *entryError) Unwrap() error { return e.err }

func (c *copier) one(src *os.File, name string, dst *os.File, rel string, deep int) error {
	c.looked = time.Now()
	st, err := look(src, name)
	if err != nil {
		return err
	}
	const frozen = unix.STATX_ATTR_IMMUTABLE | unix.STATX_ATTR_APPEND | unix.STATX_ATTR_ENCRYPTED | unix.STATX_ATTR_VERITY
	kind := st.Mode & unix.S_IFMT
	switch {
	case st.Attributes&frozen != 0:
		return fmt.Errorf("%w: it is immutable, append-only, encrypted or sealed (chattr(1))", ErrUnfit)
	case kind == unix.S_IFBLK, kind == unix.S_IFCHR:
		return fmt.Errorf("%w: it is a device", ErrUnfit)
	case kind == unix.S_IFDIR:
		return c.folder(src, name, st, dst, name, rel, deep)
	}
	if first, known := c.linked[idOf(st)]; known {
		return c.link(first, dst, name)
	}
	if !c.same(st, dst, name) {
		if kind != unix.S_IFREG {
			if err := c.erase(dst, name); err != nil {
				return err
			}
		}
		switch kind {
		case unix.S_IFREG:
			st, err = c.file(src, name, dst)
		case unix.S_IFLNK:
			var to string
			if to, err = readlink(src, name); err == nil {
				err = unix.Symlinkat(to, int(dst.Fd()), name)
			}
		default: // a socket or a FIFO
			err = unix.Mknodat(int(dst.Fd()), name, uint32(kind)|0o600, 0)
		}
		if err == nil {
			err = c.attributes(src, name, st, dst, name)
		}
	} else {
		err = c.times(st, dst, name)
	}
	if err == nil && st.Nlink > 1 {
		if len(c.linked) == maxLinked {
			return fmt.Errorf("%w: more than %d files have several hard links", ErrUnfit, maxLinked)
		}
		c.linked[idOf(st)] = rel
	}
	return err
}

// link gives a file that was copied already another name.
func (c *copier) link(first string, dst *os.File, name string) error {
	var is, want unix.Stat_t
	if err := unix.Fstatat(int(c.top.Fd()), first, &want, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if unix.Fstatat(int(dst.Fd()), name, &is, unix.AT_SYMLINK_NOFOLLOW) == nil && is.Ino == want.Ino {
		return nil
	}
	if err := c.erase(dst, name); err != nil {
		return err
	}
	return unix.Linkat(int(c.top.Fd()), first, int(dst.Fd()), name, 0)
}

func readlink(dir *os.File, name string) (string, error) {
	buf := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(int(dir.Fd()), name, buf)
	return string(buf[:max(n, 0)]), err
}

// file copies a regular file, and returns what it was when that began.
func (c *copier) file(src *os.File, name string, dst *os.File) (st unix.Statx_t, err error) {
	from, err := open(src, name, 0)
	if err != nil {
		return st, err
	}
	defer from.Close()
	if st, err = look(from, ""); err != nil {
		return st, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return st, unix.ENXIO // the service has just put it there
	}
	// A write to a mapped page changes the ctime only if the page is clean. So all are cleaned first, and after the
	// look: what is written from now on shows in the ctime.
	const clean = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	if !c.last && ctimeShowsWrites(c.fsType, st) {
		if err := unix.SyncFileRange(int(from.Fd()), 0, 0, clean); err != nil {
			return st, err
		}
	}
	if older := c.older(st, dst, name); older != nil {
		defer older.Close()
		return st, c.update(older, from, int64(st.Size))
	}
	if err := c.erase(dst, name); err != nil {
		return st, err
	}
	const fresh = unix.O_WRONLY | unix.O_CREAT | unix.O_EXCL | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err := unix.Openat(int(dst.Fd()), name, fresh, 0o600)
	if err != nil {
		return st, err
	}
	to := os.NewFile(uintptr(fd), name)
	defer to.Close()
	if st.Size > 0 && (!c.shares || unix.IoctlFileClone(fd, int(from.Fd())) != nil) {
		err = c.bytes(to, from, int64(st.Size))
	}
	return st, err
}

// older returns the first copy of a large file that has changed since; nil if it is better to make a new one.
func (c *copier) older(st unix.Statx_t, dst *os.File, name string) *os.File {
	if !c.last || c.shares || st.Size < large || st.Blocks*512 < st.Size { // it has holes
		return nil
	}
	is, err := look(dst, name)
	if err != nil || is.Mode&unix.S_IFMT != unix.S_IFREG || is.Nlink != 1 {
		return nil
	}
	fd, err := unix.Openat(int(dst.Fd()), name, unix.O_RDWR|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	return os.NewFile(uintptr(fd), name)
}

// update writes what differs. Its service is stopped: to read a database of gigabytes takes much less time than to
// write it, and to have it flushed.
func (c *copier) update(to, from *os.File, size int64) error {
	st, err := to.Stat()
	if err != nil {
		return err
	}
	if err := c.room(max(0, size-st.Size())); err != nil {
		return err
	}
	is, was := make([]byte, large), make([]byte, large)
	for at := int64(0); at < size; {
		n, err := from.ReadAt(is[:min(size-at, large)], at)
		if err != nil && !errors.Is(err, io.EOF) || n == 0 {
			return cmp.Or(err, io.ErrUnexpectedEOF)
		}
		had, _ := to.ReadAt(was[:n], at)
		for i := 0; i < n; i += block {
			end := min(i+block, n)
			if had >= end && bytes.Equal(is[i:end], was[i:end]) {
				continue
			}
			if _, err := to.WriteAt(is[i:end], at+int64(i)); err != nil {
				return err
			}
		}
		if at += int64(n); c.ctx.Err() != nil {
			return c.ctx.Err()
		}
	}
	return to.Truncate(size)
}

// bytes copies what a file holds, and leaves out its holes: one of 10 GiB may need no room at all.
func (c *copier) bytes(to, from *os.File, size int64) error {
	for at := int64(0); at < size; {
		data, err := from.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			break // only a hole is left
		}
		if err != nil {
			return err
		}
		hole, err := from.Seek(data, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		hole = min(hole, size) // it may grow for ever
		if _, err := from.Seek(data, io.SeekStart); err != nil {
			return err
		}
		if _, err := to.Seek(data, io.SeekStart); err != nil {
			return err
		}
		for at = data; at < hole; {
			n := min(hole-at, portion)
			if err := errors.Join(c.ctx.Err(), c.room(n)); err != nil {
				return err
			}
			done, err := io.CopyN(to, from, n)
			if at += done; errors.Is(err, io.EOF) { // it was truncated meanwhile
				return nil
			}
			if err != nil {
				return err
			}
		}
	}
	return to.Truncate(size)
}

// room returns ENOSPC if a copy would fill the filesystem: others need it, too.
func (c *copier) room(bytes int64) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(c.top.Fd()), &fs); err != nil {
		return err
	}
	if availableBytes(fs)-bytes < c.size/spared {
		return fmt.Errorf("a copy would leave less than a %dth of the filesystem free: %w", spared, unix.ENOSPC)
	}
	return nil
}

// attributes gives a copy the owner, the mode, the attributes and the times of its source.
func (c *copier) attributes(src *os.File, name string, st unix.Statx_t, dst *os.File, copied string) error {
	at := int(dst.Fd())
	if err := unix.Fchownat(at, copied, int(st.Uid), int(st.Gid), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	// After the owner, whose change removes a file's capabilities and its set-id bits.
	if err := extended(beneath(src, name), beneath(dst, copied)); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFLNK { // nobody but root can have put a link there
		if err := unix.Fchmodat(at, copied, uint32(st.Mode&0o7777), 0); err != nil {
			return err
		}
	}
	return c.times(st, dst, copied)
}

// beneath names an entry of an open folder for calls that take no descriptor (proc(5)).
func beneath(dir *os.File, name string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name)
}

// extended copies the extended attributes: capabilities, access control lists, labels of SELinux.
func extended(from, to string) error {
	names, err := attributesOf(from)
	if err != nil {
		return err
	}
	have, err := attributesOf(to)
	if err != nil {
		return err
	}
	for _, n := range have { // it has changed, or has inherited one from the folder above
		if _, err := unix.Lgetxattr(from, n, nil); errors.Is(err, unix.ENODATA) {
			if err := unix.Lremovexattr(to, n); err != nil && !errors.Is(err, unix.ENODATA) {
				return fmt.Errorf("attribute %q: %w", n, err)
			}
		}
	}
	value := make([]byte, 64<<10) // no attribute is longer (xattr(7))
	for _, n := range names {
		size, err := unix.Lgetxattr(from, n, value)
		if errors.Is(err, unix.ENODATA) {
			continue
		}
		if err == nil {
			err = unix.Lsetxattr(to, n, value[:size], 0)
		}
		if err != nil {
			return fmt.Errorf("attribute %q: %w", n, err)
		}
	}
	return nil
}

func attributesOf(at string) ([]string, error) {
	list := make([]byte, 64<<10) // the most there can be
	size, err := unix.Llistxattr(at, list)
	if errors.Is(err, unix.ENOTSUP) || err == nil && size == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return strings.Split(strings.TrimRight(string(list[:size]), "\x00"), "\x00"), nil
}
