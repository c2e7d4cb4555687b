package image

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/operator/archive"
)

// Limits of the tree of an image, beside container.MaxEntries.
const (
	maxName         = 255      // bytes of one element of a path: NAME_MAX
	maxNames        = 32 << 20 // bytes of all paths and targets of links
	maxCapabilities = 24       // bytes of that attribute
)

// An inode is a file, a folder or a link. Hard links share one.
type inode struct {
	container.Entry // without a path
	size            int64
	content         string // the file that has it; "" if it is empty
}

// A node is one name in the tree.
type node struct {
	*inode
	children map[string]*node
	layer    int // the last one that has written it, or something below it
	weight   int // its part of maxNames
}

// A tree is what the layers so far have made. It is in memory, but for the contents of its files: those have numbers
// for names, so that nothing of the image can lead to another place on this machine.
type tree struct {
	root    *node
	spool   string
	layer   int
	entries int
	weight  int
	files   int   // that were spooled
	written int64 // bytes
}

func newFolder() *node {
	return &node{inode: &inode{Entry: container.Entry{Kind: container.Dir, Mode: 0o755}}, children: map[string]*node{}}
}

// flatten applies the layers of an image, by the rules of the OCI image specification (layer.md).
func flatten(ctx context.Context, layers []layer, spool string) (*tree, error) {
	t := &tree{root: newFolder(), spool: spool}
	for i, l := range layers {
		t.layer = i + 1
		if err := t.applyLayer(ctx, l); err != nil {
			return nil, fmt.Errorf("layer %d of %d: %w", i+1, len(layers), err)
		}
	}
	return t, nil
}

func (t *tree) applyLayer(ctx context.Context, l layer) error {
	blob, err := l.open()
	if err != nil {
		return err
	}
	defer blob.Close()
	plain, _, err := archive.Decompress(blob) // media types are often wrong
	if err != nil {
		return damaged(err)
	}
	defer plain.Close()
	digest := sha256.New()
	stream := io.TeeReader(newBudget(ctx, l.size, maxWritten).reader(plain), digest)
	// A sparse file is larger than its part of the stream, and a header tells of a bomb before it is written.
	announced := newBudget(ctx, l.size, maxWritten-t.written)
	for entries := tar.NewReader(stream); ; {
		header, err := entries.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return damaged(err)
		}
		if err = announced.spend(max(header.Size, headerFee)); err == nil {
			err = t.applyEntry(header, entries)
		}
		if err != nil {
			return fmt.Errorf("%.200q: %w", header.Name, damaged(err))
		}
	}
	t.written += announced.used
	if _, err := io.Copy(io.Discard, stream); err != nil {
		return damaged(err)
	}
	if digestOf(digest) != l.diffID {
		return fmt.Errorf("it does not have the digest %s: %w", l.diffID, errDamaged)
	}
	return nil
}

// damaged says what to do about a layer that does not decode.
func damaged(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, tar.ErrHeader) || isCorrupt(err) {
		return fmt.Errorf("%w: %w", err, errDamaged)
	}
	return err
}

// errOutside says that a name climbs above the root. No tool writes that, unless somebody wants it to.
var errOutside = errors.New("it leads out of the image: don't use this image")

// locate returns the folder of a name, through links, and its last element; "." for the root.
func (t *tree) locate(name string) (folder, base string, _ error) {
	name = path.Clean(strings.TrimLeft(name, "/"))
	if !filepath.IsLocal(name) || strings.Contains(name, "\x00") {
		return "", "", errOutside
	}
	folder, err := container.Resolve(path.Dir(name), func(name string) string {
		if n := t.find(name); n != nil && n.Kind == container.Symlink {
			return n.Target
		}
		return ""
	})
	return folder, path.Base(name), err
}

// find returns the node at a path that leads through no link; nil if there is none.
func (t *tree) find(name string) *node {
	n := t.root
	for element := range strings.SplitSeq(name, "/") {
		if element != "." {
			if n = n.children[element]; n == nil {
				return nil
			}
		}
	}
	return n
}

// How a layer says that something of the layers below is gone.
const (
	whiteout       = ".wh."
	opaqueWhiteout = ".wh..wh..opq"
)

func (t *tree) applyEntry(header *tar.Header, content io.Reader) error {
	if header.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	folder, base, err := t.locate(header.Name)
	if err != nil {
		return err
	}
	name := path.Join(folder, base)
	if strings.HasPrefix(name, "dev/") { // a container gets a /dev of its own. Old base images have devices there
		return nil
	}
	if hidden, is := strings.CutPrefix(base, whiteout); is {
		if parent := t.find(folder); parent != nil {
			t.hideLower(parent, hidden, base == opaqueWhiteout)
		}
		return nil
	}
	made, err := t.makeInode(header, content)
	if err != nil {
		return err
	}
	if name == "." {
		if made.Kind != container.Dir {
			return errors.New("the root is no folder")
		}
		t.root.inode = made
		return nil
	}
	parent, err := t.makeFolders(folder)
	if err != nil {
		return err
	}
	return t.put(parent, base, made, len(name))
}

// hideLower removes one child of a folder, or all, as far as the layers below have made them.
func (t *tree) hideLower(folder *node, name string, all bool) {
	children := folder.children
	if !all {
		children = map[string]*node{name: folder.children[name]}
	}
	for name, child := range children {
		if child != nil && child.layer < t.layer {
			t.remove(folder, name)
		} else if child != nil {
			t.hideLower(child, "", true)
		}
	}
}

func (t *tree) remove(folder *node, name string) {
	n := folder.children[name]
	for name := range n.children {
		t.remove(n, name)
	}
	delete(folder.children, name)
	t.entries--
	t.weight -= n.weight
}

// makeFolders returns a folder. A layer need not list those above its files.
func (t *tree) makeFolders(name string) (*node, error) {
	n, length := t.root, 0
	for element := range strings.SplitSeq(name, "/") {
		if element == "." {
			continue
		}
		if length += len(element) + 1; n.children[element] == nil {
			if err := t.put(n, element, newFolder().inode, length); err != nil {
				return nil, err
			}
		}
		if n = n.children[element]; n.Kind != container.Dir {
			return nil, fmt.Errorf("%q is no folder: %w", element, errDamaged)
		}
		n.layer = t.layer
	}
	return n, nil
}

// put gives an inode a name. A folder in the place of another keeps its children. length is that of its path.
func (t *tree) put(folder *node, name string, made *inode, length int) error {
	if old := folder.children[name]; old != nil {
		if old.Kind == container.Dir && made.Kind == container.Dir {
			old.inode = made
			old.layer = t.layer
			return nil
		}
		t.remove(folder, name)
	}
	n := &node{inode: made, layer: t.layer, weight: length + len(made.Target)}
	if made.Kind == container.Dir {
		n.children = map[string]*node{}
	}
	folder.children[strings.Clone(name)] = n // or it would keep all of its header alive
	t.entries++
	t.weight += n.weight
	switch {
	case len(name) > maxName, length >= container.MaxPath, len(made.Target) >= container.MaxPath:
		return errors.New("its name is longer than Linux allows")
	case t.entries >= container.MaxEntries:
		return fmt.Errorf("the image has over %d files, folders and links: make it smaller", container.MaxEntries-1)
	case t.weight > maxNames:
		return fmt.Errorf("the paths of the image have over %d bytes together: make it smaller", maxNames)
	}
	return nil
}

var kinds = map[byte]container.Kind{tar.TypeReg: container.File, tar.TypeGNUSparse: container.File,
	tar.TypeDir: container.Dir, tar.TypeSymlink: container.Symlink, tar.TypeFifo: container.FIFO}

func (t *tree) makeInode(header *tar.Header, content io.Reader) (*inode, error) {
	if header.Typeflag == tar.TypeLink {
		return t.linked(header.Linkname)
	}
	capabilities := header.PAXRecords["SCHILY.xattr.security.capability"]
	made := &inode{Entry: container.Entry{Kind: kinds[header.Typeflag], Mode: uint32(header.Mode & 0o7777),
		UID: uint32(header.Uid), GID: uint32(header.Gid), Modified: header.ModTime.Unix()}}
	switch {
	case made.Kind == 0:
		return nil, errors.New("it is a device, or of an unknown type, which would open the box to the image: remove it")
	case min(header.Uid, header.Gid) < 0, int64(max(header.Uid, header.Gid)) >= math.MaxUint32,
		len(capabilities) > maxCapabilities:
		return nil, errors.New("its owner or its capabilities are none that Linux has")
	case made.Kind == container.Symlink && (header.Linkname == "" || strings.Contains(header.Linkname, "\x00")):
		return nil, errors.New("it is a link to nothing")
	case made.Kind == container.Symlink:
		made.Target = strings.Clone(header.Linkname)
	case made.Kind == container.File && header.Size > contract.MaxUnpacked:
		return nil, fmt.Errorf("it has over %d bytes, which no bundle holds", contract.MaxUnpacked)
	case made.Kind == container.File:
		made.Capabilities = []byte(capabilities)
		made.size = header.Size
	}
	if made.size == 0 {
		return made, nil
	}
	t.files++
	made.content = filepath.Join(t.spool, strconv.Itoa(t.files))
	file, err := os.OpenFile(made.content, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(file, content)
	return made, cmp.Or(err, file.Close())
}

// linked returns the inode that a hard link names.
func (t *tree) linked(name string) (*inode, error) {
	folder, base, err := t.locate(name)
	if err != nil {
		return nil, err
	}
	n := t.find(path.Join(folder, base))
	if n == nil || n.Kind == container.Dir {
		return nil, fmt.Errorf("it is a hard link to %.200q, which is no file of the image", name)
	}
	return n.inode, nil
}
