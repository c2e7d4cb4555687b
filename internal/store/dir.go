package store

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// dir is a folder. Its ETags are digests; writes are atomic and durable;
// conditional ones happen under a lock, so it must be on a filesystem with
// flock(2).
//
// The folder may be somebody else's, who changes it while root works there. So each
// call goes through an os.Root: no link leads out of the folder. And none waits for
// a FIFO, or for ever for the lock.
type dir struct{ path string }

// writeBuffer is how many bytes are written at once.
const writeBuffer = 1 << 20

// dirLock guards conditional writes. It is no key: keys don't begin with a dot.
const dirLock = ".lock"

// lockPatience is how long a write waits for the lock. Whoever holds it has only an fsync and
// a rename to do, or does not mean to let go.
const lockPatience = time.Minute

func newDir(u *url.URL) (Store, error) {
	if u.Host != "" || !filepath.IsAbs(u.Path) || u.RawQuery != "" {
		return nil, outcome.Config("the store's URL: %q must be file:// and an absolute path, as file:///srv/bucket", u)
	}
	return part{bucket: &dir{filepath.Clean(u.Path)}}, nil
}

func (d *dir) String() string              { return "file://" + d.path }
func (d *dir) Skew() (time.Duration, bool) { return 0, false }

func (d *dir) root() (*os.Root, error) {
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return nil, noFolder(err)
	}
	return root, nil
}

// open opens an object.
func (d *dir) open(key string) (*os.File, fs.FileInfo, error) {
	root, err := d.root()
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()
	return openIn(root, key)
}

func openIn(root *os.Root, key string) (*os.File, fs.FileInfo, error) {
	f, err := root.OpenFile(key, os.O_RDONLY|unix.O_NONBLOCK|durable.LargeFile, 0)
	if err != nil {
		return nil, nil, dirError(err)
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fs.ErrNotExist // a folder is where keys begin, not a key
	}
	if err != nil {
		f.Close()
		return nil, nil, dirError(err)
	}
	return f, st, nil
}

// noFolder is the error of a store whose own folder can't be used. To a reader it is
// not one that holds nothing.
func noFolder(err error) error {
	return outcome.Config("the folder of the store can't be used, mount it or make it first: %s", err)
}

func dirError(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ENOTDIR):
		return fs.ErrNotExist
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EROFS):
		return fmt.Errorf("%w: %s", ErrDenied, err)
	}
	return fmt.Errorf("%w: %s", ErrTransient, err)
}

func (d *dir) Get(_ context.Context, key string, limit int64, unless string) (Object, error) {
	f, st, err := d.open(key)
	if err != nil {
		return Object{}, err
	}
	body := patientFile(f, st.Size())
	defer body.Close()
	data, err := readAll(body, st.Size(), limit)
	if err != nil {
		return Object{}, err
	}
	o := Object{data, string(contract.Sum(data)), st.ModTime()}
	if unless != "" && o.ETag == unless {
		return Object{ETag: unless}, ErrNotModified
	}
	return o, nil
}

func (d *dir) Open(_ context.Context, key string, offset int64) (*Stream, error) {
	f, st, err := d.open(key)
	if err != nil {
		return nil, err
	}
	if offset > 0 && offset >= st.Size() {
		f.Close()
		return nil, ErrRange
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		f.Close()
		return nil, err
	}
	// Every write makes a new file, so these three change with the content.
	s := st.Sys().(*syscall.Stat_t)
	etag := fmt.Sprintf("%x-%x-%x", s.Ino, st.ModTime().UnixNano(), st.Size())
	return &Stream{patientFile(f, st.Size()), etag, st.Size()}, nil
}

func (d *dir) Delete(_ context.Context, key string) error {
	root, err := d.root()
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.Remove(key); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return dirError(err)
	}
	return nil
}

func (d *dir) Put(ctx context.Context, key string, body io.ReadSeeker, size int64, cond Condition) (string, error) {
	root, err := d.root()
	if err != nil {
		return "", err
	}
	defer root.Close()
	disk := &durable.Disk{Shared: true, In: root}
	if err := disk.Mkdir(path.Dir(key), 0o755); err != nil {
		return "", dirError(err)
	}
	hash := sha256.New()
	temp, err := disk.Create(key, 0o644)
	if err != nil {
		return "", dirError(err)
	}
	buffered := bufio.NewWriterSize(temp, writeBuffer)
	n, err := io.Copy(io.MultiWriter(buffered, hash), io.LimitReader(body, size+1))
	if err == nil && n != size {
		err = fmt.Errorf("the body has not the %d bytes it was said to have", size)
	}
	if err == nil {
		err = buffered.Flush()
	}
	if err == nil && cond != (Condition{}) {
		// Only now: the body may take long.
		patient, cancel := context.WithTimeout(ctx, lockPatience)
		defer cancel()
		lock, lerr := disk.Acquire(patient, dirLock)
		if lerr != nil {
			return "", errors.Join(dirError(lerr), temp.Abandon())
		}
		defer lock.Release()
		err = holds(root, key, cond)
	}
	if err != nil {
		return "", errors.Join(err, temp.Abandon())
	}
	if err := temp.Commit(); err != nil {
		return "", dirError(err)
	}
	return string(contract.Hex(hash)), nil
}

func holds(root *os.Root, key string, cond Condition) error {
	f, _, err := openIn(root, key)
	if errors.Is(err, fs.ErrNotExist) {
		if cond.IfMatch != "" {
			return ErrConflict
		}
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if cond.IfNone {
		return ErrConflict
	}
	digest, _, err := contract.SumOf(f)
	if err != nil {
		return dirError(err)
	}
	if string(digest) != cond.IfMatch {
		return ErrConflict
	}
	return nil
}

// Entries tells no ETags: they are digests, and who wants them may as well read the files.
func (d *dir) Entries(_ context.Context, prefix string, found func(Entry)) error {
	root, err := d.root()
	if err != nil {
		return err
	}
	defer root.Close()
	keys, err := list(root, path.Clean(prefix))
	if err != nil {
		return dirError(err)
	}
	for _, key := range keys {
		found(Entry{Key: key})
	}
	return nil
}

// list returns the keys below a folder.
func list(root *os.Root, folder string) ([]string, error) {
	f, err := root.OpenFile(folder, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	entries, err := f.ReadDir(-1)
	f.Close() // first: there may be more folders in each other than files that may be open
	var keys []string
	for _, e := range entries {
		key := path.Join(folder, e.Name())
		switch {
		case strings.HasPrefix(e.Name(), "."), len(key) >= unix.PathMax: // being written, or no key
		case e.IsDir():
			below, berr := list(root, key)
			keys, err = append(keys, below...), errors.Join(err, berr)
		case e.Type().IsRegular():
			keys = append(keys, key)
		}
	}
	return keys, err
}
