package image

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/container"
	"sluice/internal/contract"
)

// maxFiles leaves room in the bundle for what its author adds.
const maxFiles = contract.MaxFiles - 1024

// Write writes the image below dir, at the paths that it has in a bundle. If it fails, the caller removes dir.
func (v *Variant) Write(ctx context.Context, dir string) error {
	if err := os.MkdirAll(filepath.Join(dir, container.Root), 0o755); err != nil {
		return err
	}
	spool, err := os.MkdirTemp(dir, "spool-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(spool)
	t, err := flatten(ctx, v.layers, spool)
	if err != nil {
		return err
	}
	if t.root.children[container.Moved] != nil {
		return fmt.Errorf("it has /%s, a name that Sluice needs: remove that", container.Moved)
	}
	w := &writer{root: filepath.Join(dir, container.Root), names: map[*inode]string{}}
	table, _, err := w.folder(t.root, place{path: ".", plain: true, public: true})
	if err != nil {
		return err
	}
	if w.files == 0 {
		return errors.New("it has no files")
	}
	var lines bytes.Buffer
	for _, entry := range table {
		fmt.Fprintln(&lines, entry)
	}
	config, err := json.MarshalIndent(v.Config(), "", "  ")
	if len(config) >= container.MaxConfig {
		return fmt.Errorf("its configuration has over %d bytes", container.MaxConfig)
	}
	return errors.Join(err, writeFile(filepath.Join(dir, container.TableFile), lines.Bytes()),
		writeFile(filepath.Join(dir, container.ConfigFile), append(config, '\n')))
}

func writeFile(name string, data []byte) error {
	return errors.Join(os.WriteFile(name, data, 0o644), os.Chmod(name, 0o644)) // whatever the umask
}

// A writer writes the files of a tree, and collects the table for all else.
type writer struct {
	root  string
	names map[*inode]string // the first name of each file that was written
	files int
	size  int64
}

// A place is a path of the image.
type place struct {
	path   string
	plain  bool // a bundle can hold it, also on a Mac
	public bool // every user can get there
}

// folder returns the entries of a folder and of all in it, and whether the bundle has a file below it.
func (w *writer) folder(n *node, at place) (table []container.Entry, stored bool, _ error) {
	folded := map[string]int{}
	for name := range n.children {
		folded[strings.ToLower(name)]++
	}
	for _, name := range slices.Sorted(maps.Keys(n.children)) {
		child := n.children[name]
		below := place{path: path.Join(at.path, name), public: at.public && n.Mode&0o001 != 0}
		below.plain = at.plain && folded[strings.ToLower(name)] == 1 && isPlain(name) &&
			len(container.Root+"/"+below.path) <= contract.MaxPathLen
		var entries []container.Entry
		var has bool
		var err error
		switch child.Kind {
		case container.Dir:
			entries, has, err = w.folder(child, below)
		case container.File:
			// Python takes what it has compiled only if the source has the time that it had then.
			keepsTime := strings.HasSuffix(name, ".py") && n.children["__pycache__"] != nil
			entries, has, err = w.file(child.inode, below, keepsTime)
		default:
			entries = []container.Entry{child.at(below)}
		}
		if err != nil {
			return nil, false, err
		}
		table = append(table, entries...)
		stored = stored || has
	}
	if !stored || n.Mode != 0o755 || n.UID != 0 || n.GID != 0 {
		table = slices.Insert(table, 0, n.at(at))
	}
	return table, stored, nil
}

func (i *inode) at(p place) container.Entry {
	entry := i.Entry
	entry.Path = p.path
	entry.Modified = 0 // or each build of an image would change all of its table
	return entry
}

// isPlain reports whether every file system keeps a name as it is, and `sluice bundle` packs it.
func isPlain(name string) bool {
	return !strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || c > '~' }) && name != ".DS_Store" &&
		!strings.HasPrefix(name, "._") && !strings.EqualFold(name, container.Moved)
}

// file writes a file. It returns its entry, if it needs one, and whether the bundle has it at its own path.
func (w *writer) file(i *inode, at place, keepsTime bool) (_ []container.Entry, stored bool, _ error) {
	if first, written := w.names[i]; written {
		return []container.Entry{{Kind: container.HardLink, Path: at.path, Target: first}}, false, nil
	}
	w.names[i] = at.path
	w.files++
	if w.size += i.size; w.files > maxFiles || w.size > contract.MaxUnpacked {
		return nil, false, fmt.Errorf("it has over %d files or %d bytes, which no bundle holds: make it smaller", maxFiles,
			contract.MaxUnpacked)
	}
	entry, name := i.at(at), at.path
	if keepsTime {
		entry.Modified = i.Modified
	}
	if !at.plain { // under a name that stays the same in the next release
		entry.Target = path.Join(container.Moved, string(contract.Sum([]byte(at.path))))
		name = entry.Target
	}
	// The users of a box can read its sets. They must not read there what those of the image can't.
	mode := i.Mode&0o755 | 0o400
	if !at.public || i.Mode&0o004 == 0 {
		mode &= 0o700
	}
	if err := w.store(i, filepath.Join(w.root, filepath.FromSlash(name)), fs.FileMode(mode)); err != nil {
		return nil, false, err
	}
	if at.plain && mode == i.Mode && i.UID == 0 && i.GID == 0 && len(i.Capabilities) == 0 && !keepsTime {
		return nil, true, nil
	}
	return []container.Entry{entry}, at.plain, nil
}

func (w *writer) store(i *inode, name string, mode fs.FileMode) error {
	err := os.MkdirAll(filepath.Dir(name), 0o755)
	if err == nil && i.content == "" {
		err = os.WriteFile(name, nil, mode)
	} else if err == nil {
		err = os.Rename(i.content, name)
	}
	if err != nil {
		return err
	}
	return os.Chmod(name, mode)
}
