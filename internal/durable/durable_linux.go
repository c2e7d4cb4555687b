package durable

// This file has what takes calls that only Linux has. Only the programs of a box use it.

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// LargeFile is the flag of open(2) without which a 32-bit kernel neither opens nor writes a file of 2 GiB or more.
// os.OpenFile, unix.Open and unix.Openat add it by themselves. os.Root and unix.Openat2 do not.
const LargeFile = unix.O_LARGEFILE

// Clone gives the file the content of another one. Both share their blocks until one is written to, as
// ioctl_ficlone(2) says. If the filesystem can't do that, the error is errors.ErrUnsupported.
func (t *Temp) Clone(path string) error {
	if err := t.disk.hit("write", t.path); err != nil {
		return err
	}
	from, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_NOCTTY, 0) // it may be a FIFO
	if err != nil {
		return err
	}
	defer from.Close()
	return unix.IoctlFileClone(int(t.file.Fd()), int(from.Fd()))
}

// Exchange swaps two names of one filesystem. Both must exist. At no moment, and
// after no crash, is one of them missing, as it would be between two renames.
func (d *Disk) Exchange(a, b string) error {
	if err := d.hit("exchange", a); err != nil {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE); err != nil {
		return &os.LinkError{Op: "exchange", Old: a, New: b, Err: err}
	}
	if err := d.SyncFolder(filepath.Dir(a)); err != nil || filepath.Dir(a) == filepath.Dir(b) {
		return err
	}
	return d.SyncFolder(filepath.Dir(b))
}

// Batch lets write make files in some folders with a disk that flushes nothing, and then flushes
// all of it at once: file by file, a thousand small ones take thousands of flushes. Nothing is
// durable before, so nobody may need it after a power cut in between.
//
// It flushes the whole filesystem (syncfs(2)), and so it also waits for what others have written
// there. A thousand files one by one still took longer, even beside 512 MiB of others.
//
// Before Linux 5.8, syncfs(2) succeeds although a write has failed. There the disk that write gets is
// not Scratch: it flushes each file, and fsync(2) does report the failure. So write must make no file
// past that disk unless it is Scratch.
func (d *Disk) Batch(write func(*Disk) error, folders ...string) error {
	if d.Scratch {
		return write(d)
	}
	systems := map[uint64]*os.File{}
	for _, folder := range folders {
		// Opened first: the kernel tells each opener of the writes that have failed since.
		f, err := d.names().OpenFile(folder, unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		st, err := f.Stat()
		if err != nil {
			return err
		}
		if on := uint64(st.Sys().(*syscall.Stat_t).Dev); systems[on] == nil {
			systems[on] = f
		}
	}
	batch := *d
	batch.Scratch = syncfsReportsErrors(kernel())
	if err := write(&batch); err != nil {
		return err
	}
	for _, on := range slices.Sorted(maps.Keys(systems)) {
		f := systems[on]
		if err := d.hit("flush", f.Name()); unlessSkipped(err) != nil {
			return err
		} else if err != nil {
			continue
		}
		if err := unix.Syncfs(int(f.Fd())); err != nil {
			return &fs.PathError{Op: "syncfs", Path: f.Name(), Err: err}
		}
	}
	return nil
}

// kernel returns the release of the running kernel, such as 6.1.0-13-amd64; "" if it does not say.
var kernel = sync.OnceValue(func() string {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return ""
	}
	return unix.ByteSliceToString(name.Release[:])
})

// syncfsReportsErrors reports whether syncfs(2) of a kernel fails if a write has.
func syncfsReportsErrors(release string) bool {
	var major, minor int
	n, _ := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return n == 2 && (major > 5 || major == 5 && minor >= 8)
}
