package intake

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/durable"
	"sluice/internal/layout"
)

// Mend makes a row's folder what the table says: it is there, it is a folder,
// its owner, group and mode are right. It does not look at what is in it. It returns
// what was wrong, or "". The folder above it must be right already: the table's
// order sees to that.
func Mend(root layout.Root, row layout.Row, component string) (wrong string, err error) {
	path := root.Path(row.Place, component)
	name := filepath.Base(path)
	uid, gid, err := root.Owner(row)
	if err != nil {
		return "", err
	}
	above, err := openAbove(root, row, component)
	if err != nil {
		return "", err
	}
	defer above.Close()
	above.Tidy(name) // what an earlier Remove had to leave
	f, err := above.Sub(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		wrong = "it was missing"
	case errors.Is(err, ErrRejected):
		if st, err := os.Stat(path); err == nil && st.IsDir() && !expendable(row) {
			return "", nil // the box's owner has moved it to another disk, with all that root knows
		}
		wrong = "it was not a folder"
	case err != nil:
		return "", err
	default:
		defer f.Close()
		u, g, mode, err := f.Stat()
		if err != nil || !f.ACL() && mode == row.FileMode() && (uid < 0 || u == uid && g == gid) {
			return "", err
		}
		wrong = fmt.Sprintf("it was %s, of %d:%d", mode, u, g)
		if f.ACL() {
			wrong += ", with an access control list"
		}
		if uid < 0 || u == uid || !expendable(row) {
			return wrong, f.Own(uid, gid, row.FileMode())
		}
		// From another disk or a backup: what is in it is a stranger's too, and its
		// owner could not even remove that.
	}
	if err := above.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return wrong, err
	}
	return wrong, above.Make(name, uid, gid, row.FileMode())
}

// openAbove opens the folder above a row's. On the unprivileged side its owner may
// put a link in its place at any time, so the walk begins where only root can,
// and follows none.
func openAbove(root layout.Root, row layout.Row, component string) (*Folder, error) {
	dir := filepath.Dir(root.Path(row.Place, component))
	if !strings.HasPrefix(string(row.Place), string(layout.DataOf)+"/") {
		f, err := OpenFolder(dir + "/.") // through a link, if root has made it one
		if !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
		if err := (&durable.Disk{}).Mkdir(dir, 0o755); err != nil {
			return nil, err
		}
		return OpenFolder(dir)
	}
	base := root.Path(layout.DataOf, component)
	f, err := OpenFolder(base)
	if err != nil || dir == base {
		return f, err
	}
	defer f.Close()
	return f.Sub(filepath.Base(dir))
}

// expendable reports whether all that is in a row's folder can be made again:
// downloads, what was unpacked from them, markers.
func expendable(row layout.Row) bool {
	return strings.HasPrefix(string(row.Place), string(layout.DataOf)) || row.Place == layout.StagedMark
}
