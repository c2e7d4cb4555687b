package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// dropTime is how long the old services wait for dropIfUnchanged. Prune removes what is left then.
const dropTime = 15 * time.Second

// errDiffers ends a comparison.
var errDiffers = errors.New("the folders differ")

// dropIfUnchanged removes the copy of a failed build if it holds nothing but what has come back: the build never ran,
// or wrote nothing. It comes after the exchange and does not replace it, because after a power cut a file may have new
// bytes and its old times.
func (f Folder) dropIfUnchanged(ctx context.Context, name string) error {
	if !strings.HasSuffix(name, failed) || !f.HasCopy(name) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dropTime)
	defer cancel()
	lock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Release()
	holder, err := f.openHolder()
	if err != nil {
		return err
	}
	defer holder.Close()
	above, err := os.OpenFile(filepath.Dir(f.at), unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer above.Close()
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(holder.Fd()), &fs); err != nil {
		return err
	}
	c := comparer{ctx: ctx, fsType: uint32(fs.Type)}
	if err := c.compare(entry{holder, name}, entry{above, filepath.Base(f.at)}, 0); err != nil {
		return err
	}
	return f.discard(ctx, name)
}

// An entry is a name in an open folder.
type entry struct {
	dir  *os.File
	name string
}

// A comparer compares a folder with the copy that was made of it. Its methods return nil for the same, and errDiffers
// or another error otherwise.
type comparer struct {
	ctx    context.Context
	fsType uint32
}

func (c comparer) compare(original, copied entry, deep int) error {
	a, errA := look(original.dir, original.name)
	b, errB := look(copied.dir, copied.name)
	if err := cmp.Or(c.ctx.Err(), errA, errB); err != nil {
		return err
	}
	kind := a.Mode & unix.S_IFMT
	switch {
	case a.Mode != b.Mode || a.Uid != b.Uid || a.Gid != b.Gid || deep > maxDepth:
		return errDiffers
	case kind == unix.S_IFDIR:
		return bothOpen(original, copied, unix.O_DIRECTORY, func(a, b *os.File) error { return c.folders(a, b, deep) })
	case a.Size != b.Size || a.Mtime != b.Mtime:
		return errDiffers
	case kind == unix.S_IFLNK:
		targetA, errA := readlink(original.dir, original.name)
		targetB, errB := readlink(copied.dir, copied.name)
		return cmp.Or(errA, errB, unless(targetA == targetB))
	case kind != unix.S_IFREG, ctimeShowsWrites(c.fsType, a) && ctime(a).Before(ctime(b)):
		return nil
	}
	return bothOpen(original, copied, 0, c.files)
}

func unless(same bool) error {
	if same {
		return nil
	}
	return errDiffers
}

func bothOpen(a, b entry, flags int, do func(a, b *os.File) error) error {
	fileA, err := open(a.dir, a.name, flags)
	if err != nil {
		return err
	}
	defer fileA.Close()
	fileB, err := open(b.dir, b.name, flags)
	if err != nil {
		return err
	}
	defer fileB.Close()
	return do(fileA, fileB)
}

func (c comparer) folders(original, copied *os.File, deep int) error {
	err := each(original, func(name string) error {
		return c.compare(entry{original, name}, entry{copied, name}, deep+1)
	})
	if err != nil {
		return err
	}
	return each(copied, func(name string) error {
		_, err := look(original, name)
		return cmp.Or(c.ctx.Err(), err)
	})
}

// files compares two files of one size. It skips the holes that both have.
func (c comparer) files(a, b *os.File) error {
	bufferA, bufferB := make([]byte, block), make([]byte, block)
	for at := int64(0); c.ctx.Err() == nil; at += block {
		at = min(nextData(a, at), nextData(b, at))
		if at == math.MaxInt64 {
			return nil
		}
		readA, errA := a.ReadAt(bufferA, at)
		readB, errB := b.ReadAt(bufferB, at)
		if !bytes.Equal(bufferA[:readA], bufferB[:readB]) {
			return errDiffers
		}
		if errors.Is(errA, io.EOF) && errors.Is(errB, io.EOF) {
			return nil
		}
		if err := cmp.Or(errA, errB); err != nil {
			return err
		}
	}
	return c.ctx.Err()
}

// nextData returns where the hole at an offset ends: at once if there is none, and at math.MaxInt64 if no data follows.
func nextData(f *os.File, at int64) int64 {
	data, err := f.Seek(at, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return math.MaxInt64
	}
	if err != nil {
		return at
	}
	return data
}
