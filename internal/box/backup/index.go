package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

// An Index names the folders of a box that may have copies. A copy outlives the manifest that declared its folder, and
// the component too, so only this can tell where it is.
type Index struct {
	Schema contract.Step `json:"schema"`
	// Owners has the component that copied each folder last. Component sluice has no data: it stands for "unknown".
	Owners map[string]contract.Component `json:"owners" max:"maxFleet"`
	// Searched says that Search has run on this box.
	Searched bool `json:"searched"`
}

// maxIndex is how many bytes of an index are read.
const maxIndex = 4 << 20

// ErrDamagedIndex says that the file of the index holds none.
var ErrDamagedIndex = errors.New("the index of data copies is damaged")

// ReadIndex reads the index of a box. It is empty if there is none, and with an error.
func ReadIndex(root layout.Root) (Index, error) {
	empty := Index{Schema: contract.One, Owners: map[string]contract.Component{}}
	at := root.Path(layout.Copies, "")
	data, err := durable.ReadFile(at, maxIndex)
	if errors.Is(err, fs.ErrNotExist) {
		return empty, nil
	}
	if errno := unix.Errno(0); errors.As(err, &errno) {
		return empty, err
	}
	var index Index
	if err == nil {
		err = contract.DecodeLenient(data, &index)
	}
	if err == nil && index.Owners == nil {
		err = errors.New(`it has no "owners"`)
	}
	if err != nil {
		return empty, fmt.Errorf("%w: %q: %w", ErrDamagedIndex, at, err)
	}
	return index, nil
}

// UpdateIndex changes the index durably, and writes nothing if change leaves it as it is. A damaged one is told to
// report and made anew: no roll waits for it, and the next Search finds most of what it named.
func UpdateIndex(ctx context.Context, root layout.Root, disk *durable.Disk, report func(error),
	change func(*Index)) error {
	lock, err := durable.Acquire(ctx, root.Path(layout.HostLock, ""))
	if err != nil {
		return err
	}
	defer lock.Release()
	index, err := ReadIndex(root)
	before := index.encode()
	if errors.Is(err, ErrDamagedIndex) {
		report(fmt.Errorf("%w, rebuilding it", err))
		before = nil
	} else if err != nil {
		return err
	}
	change(&index)
	if bytes.Equal(before, index.encode()) {
		return nil
	}
	return disk.WriteFile(root.Path(layout.Copies, ""), index.encode(), 0o644)
}

func (i Index) encode() []byte { return contract.EncodeJSON(i) }

// searched says where Search looks, and how many folders deep. Deeper it would find the trees of containers, and
// backups of this box.
var searched = map[string]int{"/": 2, "/srv": 1, "/var/lib": 2}

// Search returns the folders that have copies in the usual places. It is for copies that no index names.
func Search(root layout.Root) []string {
	var folders []string
	for top, depth := range searched {
		if at, err := intake.OnlyRoots(root, top); err == nil {
			folders = append(folders, search(root, at, depth)...)
		}
	}
	return folders
}

// search enters only folders of root's, as no others have copies. It leaves out mounts without a block device: a
// network filesystem may hang, or have the copies of another box.
func search(root layout.Root, dir string, depth int) []string {
	var folders []string
	entries, _ := os.ReadDir(root.Join(dir)) // what can't be read has none that could be removed
	for _, e := range entries {
		at := path.Join(dir, e.Name())
		name, isHolder := strings.CutSuffix(e.Name(), holder)
		name, hidden := strings.CutPrefix(name, ".")
		isHolder = isHolder && hidden && name != ""
		if !e.IsDir() || !isHolder && (depth == 0 || hidden) || contract.Unkept(at) != "" || !isLocal(root.Join(at)) {
			continue
		}
		if st, err := e.Info(); err != nil || intake.RootsOwn(at, st) != nil {
			continue
		}
		if isHolder {
			folders = append(folders, path.Join(dir, name))
		} else {
			folders = append(folders, search(root, at, depth-1)...)
		}
	}
	return folders
}

// isLocal reports whether a folder is on a block device, or on the filesystem of its parent. It asks no server.
func isLocal(at string) bool {
	const flags = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC
	var st, parent unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, at, flags, 0, &st) != nil || unix.Statx(unix.AT_FDCWD, path.Dir(at), flags, 0,
		&parent) != nil {
		return false
	}
	return st.Dev_major != 0 || parent.Dev_major == 0 && st.Dev_minor == parent.Dev_minor
}
