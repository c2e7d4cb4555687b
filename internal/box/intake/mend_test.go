package intake

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"sluice/internal/layout"
	"sluice/test/tree"
)

// wrongs are what can become of a folder.
var wrongs = map[string]func(path, elsewhere string) error{
	"closed": func(p, _ string) error { return os.Chmod(p, 0) },
	"open":   func(p, _ string) error { return os.Chmod(p, 0o777) },
	"sticky": func(p, _ string) error {
		st, err := os.Stat(p)
		return errors.Join(err, os.Chmod(p, st.Mode()|fs.ModeSticky))
	},
	"missing": func(p, _ string) error { return os.RemoveAll(p) },
	"a file":  func(p, _ string) error { return errors.Join(os.RemoveAll(p), os.WriteFile(p, nil, 0o644)) },
	aLink:     func(p, elsewhere string) error { return errors.Join(os.RemoveAll(p), os.Symlink(elsewhere, p)) },
	"a link to nothing": func(p, _ string) error {
		return errors.Join(os.RemoveAll(p), os.Symlink("/nowhere", p))
	},
	"closed by a list":         func(p, _ string) error { return unix.Setxattr(p, acls[0], shut, 0) },
	"closed by a default list": func(p, _ string) error { return unix.Setxattr(p, acls[1], shut, 0) },
}

// shut is a list that gives its owner all rights, and nobody else any (linux/posix_acl_xattr.h).
var shut = []byte{2, 0, 0, 0,
	1, 0, 7, 0, 255, 255, 255, 255, // the owner
	4, 0, 0, 0, 255, 255, 255, 255, // the group
	16, 0, 7, 0, 255, 255, 255, 255, // the mask, which the mode shows as the group's rights
	32, 0, 0, 0, 255, 255, 255, 255} // others

const aLink = "a link to a folder"

// mend mends all folders, and returns how many were wrong.
func mend(t *testing.T, root layout.Root) (wrong int) {
	t.Helper()
	for _, row := range layout.Folders() {
		was, err := Mend(root, row, "edge")
		if err != nil {
			t.Errorf("%s: %v", row.Place, err)
		}
		if was != "" {
			wrong++
		}
	}
	return wrong
}

// Whatever became of a folder, all are as the table has them afterwards, and what
// a link led to is untouched. Only a link that leads to what root knows stays.
func TestEveryFolder(t *testing.T) {
	for _, row := range layout.Folders() {
		for name, spoil := range wrongs {
			t.Run(string(row.Place)+"/"+name, func(t *testing.T) {
				if name == "closed" && os.Geteuid() != 0 {
					t.Skip("needs root, to open a folder that is closed")
				}
				root, elsewhere := layout.Root(tree.InMemory(t)), tree.InMemory(t)
				if n := mend(t, root); n != len(layout.Folders()) {
					t.Fatalf("%d folders were made", n)
				}
				if n := mend(t, root); n != 0 {
					t.Fatalf("%d were wrong that had just been made", n)
				}
				path := root.Path(row.Place, "edge")
				before, err := os.Stat(elsewhere)
				if err := errors.Join(err, spoil(path, elsewhere)); err != nil {
					t.Fatal(err)
				}
				mend(t, root)
				if name == aLink && !expendable(row) {
					if link, err := os.Readlink(path); link != elsewhere {
						t.Errorf("the link that the box's owner made leads to %q, %v", link, err)
					}
					return
				}
				for _, r := range layout.Folders() {
					st, err := os.Lstat(root.Path(r.Place, "edge"))
					if err != nil || !st.IsDir() || st.Mode()&^fs.ModeDir != r.FileMode() {
						t.Errorf("%s is %v, %v", r.Place, st, err)
					}
					for _, acl := range acls {
						if n, err := unix.Getxattr(root.Path(r.Place, "edge"), acl, nil); err == nil {
							t.Errorf("%s has a list of %d bytes", r.Place, n)
						}
					}
				}
				if after, err := os.Stat(elsewhere); err != nil || after.Mode() != before.Mode() {
					t.Errorf("what the link led to is %v, %v", after, err)
				}
			})
		}
	}
}

// A folder below a link that the owner of the unprivileged folder has made is not
// reached.
func TestNoWayThroughALink(t *testing.T) {
	root, elsewhere := layout.Root(t.TempDir()), t.TempDir()
	mend(t, root)
	if err := errors.Join(os.RemoveAll(root.Path(layout.Verified, "edge")),
		os.Symlink(elsewhere, root.Path(layout.Verified, "edge"))); err != nil {
		t.Fatal(err)
	}
	if _, err := Mend(root, layout.RowOf(layout.RequestMark), "edge"); err == nil {
		t.Error("it went through the link")
	}
	if _, err := os.Lstat(filepath.Join(elsewhere, "mark")); err == nil {
		t.Error("it made a folder behind the link")
	}
}
