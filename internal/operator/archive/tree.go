package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/durable"
)

// maxName is how many bytes the name of an entry, or the text of a link, may have.
const maxName = 1024

// A tree is a folder that is being unpacked into.
type tree struct {
	ctx      context.Context
	root     *os.Root
	limits   Limits
	entries  int
	bytes    int64
	folders  map[string]bool
	links    map[string]string // which are made last, so that nothing is written through one
	contents Contents
}

// into makes a folder, and has unpack fill it. Only its owner can enter it: files may be set-user-id in there.
func into(ctx context.Context, dir string, limits Limits, unpack func(*tree) error) (Contents, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return Contents{}, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return Contents{}, err
	}
	defer root.Close()
	t := &tree{ctx: ctx, root: root, limits: limits, folders: map[string]bool{".": true}, links: map[string]string{}}
	if err := unpack(t); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = fmt.Errorf("it is cut off, so download it again: %w", err)
		}
		return Contents{}, err
	}
	for _, name := range slices.Sorted(maps.Keys(t.links)) {
		if err := root.Symlink(t.links[name], name); err != nil {
			return Contents{}, fmt.Errorf("%q is both a link and something else: %w", name, errors.Unwrap(err))
		}
	}
	return t.contents, nil
}

func (t *tree) count() error {
	if t.entries++; t.entries > t.limits.Entries {
		return fmt.Errorf("%w: it has over %d files and folders", ErrTooLarge, t.limits.Entries)
	}
	return t.ctx.Err()
}

// fits returns an error unless there is room for so many more bytes.
func (t *tree) fits(size int64) error {
	if size < 0 || size > t.limits.Bytes-t.bytes {
		return fmt.Errorf("%w: it unpacks to over %d bytes", ErrTooLarge, t.limits.Bytes)
	}
	return nil
}

// enter counts an entry, makes the folders above it, and returns its clean name.
func (t *tree) enter(name string) (string, error) {
	if len(name) > maxName {
		return "", fmt.Errorf("the name %q is over %d bytes", contract.Clip(name), maxName)
	}
	clean := path.Clean(name)
	if !filepath.IsLocal(clean) {
		return "", fmt.Errorf("%q %w", contract.Clip(name), ErrOutside)
	}
	if err := t.count(); err != nil {
		return "", err
	}
	return clean, t.folder(path.Dir(clean))
}

// folder makes a folder. One that the archive does not list counts as an entry, too.
func (t *tree) folder(name string) error {
	if t.folders[name] {
		return nil
	}
	if _, err := t.enter(name); err != nil {
		return err
	}
	t.folders[name] = true
	return t.root.MkdirAll(name, 0o755)
}

// add unpacks an entry of any type.
func (t *tree) add(name string, mode fs.FileMode, size int64, target string, content io.Reader) error {
	name, err := t.enter(name)
	switch {
	case err != nil:
		return err
	case mode.IsDir():
		t.folders[name] = true
		return t.root.MkdirAll(name, 0o755)
	case mode.IsRegular():
		if err := t.fits(size); err != nil {
			return err
		}
		return t.file(name, mode, content)
	case mode.Type() != fs.ModeSymlink || !t.link(name, target):
		t.contents.LeftOut = append(t.contents.LeftOut, name)
	}
	return nil
}

// file writes a file. As with tar, a later one replaces an earlier one of its name.
func (t *tree) file(name string, mode fs.FileMode, content io.Reader) error {
	if t.folders[name] {
		return fmt.Errorf("%q is both a file and a folder", name)
	}
	if err := t.root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	out, err := t.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|durable.LargeFile, 0o600)
	if err != nil {
		return err
	}
	size, err := io.Copy(out, &metered{ctx: t.ctx, in: content, left: t.limits.Bytes - t.bytes})
	t.bytes += size
	return errors.Join(err, out.Chmod(mode&kept|0o400), out.Close())
}

// hardLink copies an earlier file. A bundle has no hard links, so each counts with its bytes.
func (t *tree) hardLink(name, target string) error {
	target = path.Clean(target)
	if !filepath.IsLocal(target) {
		return fmt.Errorf("the link %q %w", contract.Clip(name), ErrOutside)
	}
	if text, isLink := t.links[target]; isLink {
		return t.add(name, fs.ModeSymlink, 0, "/"+path.Join(path.Dir(target), text), nil)
	}
	in, err := t.root.OpenFile(target, os.O_RDONLY|durable.LargeFile, 0)
	if err != nil {
		return fmt.Errorf("%q is another name of %q, which does not come before it", contract.Clip(name),
			contract.Clip(target))
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	return t.add(name, info.Mode(), info.Size(), "", in)
}

// link notes a symbolic link, and reports whether it stays inside. An absolute one is read as in a package, whose
// folder is the root. The text is cleaned: with ".." only at its start, it means the same to the kernel as here.
func (t *tree) link(name, target string) bool {
	to := path.Join(path.Dir(name), target)
	if path.IsAbs(target) {
		to = path.Join(".", strings.TrimLeft(target, "/"))
	}
	text, err := filepath.Rel(path.Dir(name), to)
	if err != nil || target == "" || len(target) > maxName || !filepath.IsLocal(to) {
		return false
	}
	t.links[name] = text
	return true
}
