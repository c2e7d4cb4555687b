package intake

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// MakeAll is Sub that makes the folders which are missing on the way, and gives those to uid and gid. A folder of
// root's with mode 0700 counts as one that an interrupted Make has left.
func (d *Folder) MakeAll(rel string, uid, gid int, mode fs.FileMode) (*Folder, error) {
	name, rest, _ := strings.Cut(rel, "/")
	if err := d.Make(name, uid, gid, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	below, err := d.Sub(name)
	if err != nil {
		return nil, err
	}
	owner, _, has, err := below.Stat()
	if err == nil && owner == 0 && has.Perm() == 0o700 {
		err = below.Own(uid, gid, mode)
	}
	if err == nil && rest == "" {
		return below, nil
	}
	defer below.Close()
	if err != nil {
		return nil, err
	}
	return below.MakeAll(rest, uid, gid, mode)
}

// GiveFile gives a regular file in d to uid and gid, and makes it first if it is missing. It refuses a file with a
// second name, which may be anybody's.
func (d *Folder) GiveFile(name string, uid, gid int) error {
	full := path.Join(d.name, name)
	const flags = unix.O_RDONLY | unix.O_CREAT | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC
	fd, err := unix.Openat(int(d.file.Fd()), name, flags, 0o600)
	if err != nil {
		return d.explain(name, err)
	}
	file := os.NewFile(uintptr(fd), full)
	defer file.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return &fs.PathError{Op: "stat", Path: full, Err: err}
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Nlink != 1 {
		return fmt.Errorf("%q is %w: it is no regular file with one name", full, ErrRejected)
	}
	if err := file.Chown(uid, gid); err != nil {
		return err
	}
	return errors.Join(file.Sync(), d.file.Sync())
}
