package durable

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// maxOpen is how many folders in each other a removal has open. What is deeper moves up first:
// folders can be in each other by the million, but a process can't have as many files open.
const maxOpen = 32

// An eraser removes an entry of a folder, and all below it. Within the tree it uses no path, only names
// in open folders: whoever owns the tree could otherwise replace a folder by a link during the
// removal, and have root delete the files behind it.
type eraser struct {
	more  func() error // asked before each entry; with its error the removal ends
	opens bool         // folders that their owner has closed. It works by name: not for root
	top   int          // the folder that goes; what is too deep in it moves there
	gone  int          // how many entries have gone, or moved there
	ended error
}

// Erase removes an entry of an open folder, of whatever kind, and all below it. It follows no link.
// If there is none, that is no error. What can't be removed stays, and the rest goes all the same. more
// is asked before each entry; with its error the removal ends. Nothing is fsynced.
func Erase(folder *os.File, name string, more func() error) error {
	defer runtime.KeepAlive(folder) // its descriptor is in use, and it would be closed with it
	return (&eraser{more: more}).entry(int(folder.Fd()), name, 0)
}

func (e *eraser) entry(dir int, name string, deep int) error {
	if e.ended = cmp.Or(e.ended, e.more()); e.ended != nil {
		return e.ended
	}
	// unlink(2) removes everything except folders, and a link itself, not what it points to.
	err := unix.Unlinkat(dir, name, 0)
	if errors.Is(err, unix.EISDIR) || errors.Is(err, unix.EPERM) {
		err = unix.Unlinkat(dir, name, unix.AT_REMOVEDIR)
	}
	if !errors.Is(err, unix.ENOTEMPTY) {
		return unlessGone(err)
	}
	if e.opens {
		_ = unix.Fchmodat(dir, name, 0o700, 0)
	}
	if deep == maxOpen {
		return unlessGone(unix.Renameat(dir, name, e.top, rand.Text()))
	}
	// O_NOFOLLOW: it was a folder a moment ago, and may be a link now.
	fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return unlessGone(err)
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	if deep == 0 {
		e.top = fd
	}
	for {
		before := e.gone
		err := e.all(f, deep+1)
		last := unlessGone(unix.Unlinkat(dir, name, unix.AT_REMOVEDIR))
		if !errors.Is(last, unix.ENOTEMPTY) {
			return last
		}
		if deep > 0 || e.gone == before || e.ended != nil {
			return cmp.Or(e.ended, err, last)
		}
		// Again, for what has moved up.
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return err
		}
	}
}

// all removes what is in a folder, and returns the first error.
func (e *eraser) all(f *os.File, deep int) (first error) {
	for {
		names, err := f.Readdirnames(256)
		for _, n := range names {
			if err := e.entry(int(f.Fd()), n, deep); err == nil {
				e.gone++
			} else if first = cmp.Or(first, err); e.ended != nil {
				return first
			}
		}
		if len(names) == 0 || err != nil {
			return first
		}
	}
}

func unlessGone(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// clear removes whatever is at a path. With Replace it also removes what an attacker can leave to
// stop that: folders that their owner may not write to.
func (d *Disk) clear(path string) error {
	err := os.Remove(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	e := &eraser{more: func() error { return nil }, opens: d.Replace}
	if err := e.entry(unix.AT_FDCWD, filepath.Clean(path), 0); err != nil {
		return &fs.PathError{Op: "remove", Path: path, Err: err}
	}
	return nil
}
