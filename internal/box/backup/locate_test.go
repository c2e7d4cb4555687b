package backup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/test/golden"
	"sluice/test/tree"
)

const serviceUser = 61234

// layOut makes a tree from lines: "PATH" is a folder, "PATH -> TARGET" a link. With "service " before it, it is not
// root's.
func layOut(t *testing.T, lines ...string) layout.Root {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to give a folder away")
	}
	s := &shelf{t: t}
	root := layout.Root(tree.InMemory(t))
	for _, line := range lines {
		line, givenAway := strings.CutPrefix(line, "service ")
		at, target, isLink := strings.Cut(line, " -> ")
		s.must(os.MkdirAll(filepath.Dir(root.Join(at)), 0o755))
		if isLink {
			s.must(os.Symlink(target, root.Join(at)))
		} else {
			s.must(os.MkdirAll(root.Join(at), 0o755))
		}
		if givenAway {
			s.must(os.Lchown(root.Join(at), serviceUser, serviceUser))
		}
	}
	return root
}

// A declared folder is copied where it really is, or the error says why not.
func TestLocate(t *testing.T) {
	for name, row := range map[string]struct {
		tree     []string
		declared string
		copied   string
		refused  bool
	}{
		"root's link": {tree: []string{"service /disk/b/shop", "/www/shop -> /disk/b/shop/"},
			declared: "/www/shop", copied: "/disk/b/shop"},
		"links in a row, and above it": {
			tree: []string{"service /disk/b/shop", "/var/lib -> ../disk/a", "/disk/a/shop -> old",
				"/disk/a/old -> ../b/shop"},
			declared: "/var/lib/shop", copied: "/disk/b/shop"},
		"dots after a link": {
			tree:     []string{"/disk/b/in", "/disk/b/shop", "/www/in -> /disk/b/in", "/www/shop -> in/../shop"},
			declared: "/www/shop", copied: "/disk/b/shop"},
		"a link to a folder that is yet to be made": {tree: []string{"/disk/b", "/www/shop -> /disk/b/shop"},
			declared: "/www/shop", copied: "/disk/b/shop"},
		"two names of one folder": {tree: []string{"/disk/shop/in", "/www/a -> /disk/shop", "/www/b -> /disk/shop/in"},
			declared: "/disk/shop /www/a /www/b", copied: "/disk/shop"},
		"root's link in a declared folder of root's": {tree: []string{"/disk/db", "/www/shop/db -> /disk/db"},
			declared: "/www/shop /www/shop/db", copied: "/disk/db /www/shop"},
		"the link of DynamicUser=": {tree: []string{"service /var/lib/private/shop", "/var/lib/shop -> private/shop"},
			declared: "/var/lib/shop", copied: "/var/lib/private/shop /var/lib/shop"},
		"a folder that DynamicUser= will move": {tree: []string{"service /var/lib/shop"},
			declared: "/var/lib/private/shop", copied: "/var/lib/private/shop /var/lib/shop"},
		"a service's folder in its own": {tree: []string{"service /www/shop", "service /www/shop/db"},
			declared: "/www/shop /www/shop/db", copied: "/www/shop"},
		"a service's link that stays in its folder": {
			tree:     []string{"service /www/shop", "/www/shop/v2", "service /www/shop/db -> v2"},
			declared: "/www/shop /www/shop/db", copied: "/www/shop"},

		"a service's link": {tree: []string{"/disk/shop", "service /www/shop -> /disk/shop"},
			declared: "/www/shop", refused: true},
		"root's link in a service's folder": {tree: []string{"/disk/db", "service /www/shop", "/www/shop/db -> /disk/db"},
			declared: "/www/shop/db", refused: true},
		"a link out of a declared folder": {tree: []string{"/disk/db", "service /www/shop", "/www/shop/db -> ../../disk/db"},
			declared: "/www/shop /www/shop/db/main", refused: true},
		"root's link into a service's folder": {tree: []string{"service /disk/b", "/disk/b/shop",
			"/www/shop -> /disk/b/shop"},
			declared: "/www/shop", refused: true},
		"a disk that is not mounted": {tree: []string{"/disk", "/www/shop -> /disk/b/shop"},
			declared: "/www/shop", refused: true},
		"a link to Sluice's own": {tree: []string{"/opt/sluice/shop", "/www/shop -> /opt/sluice/shop"},
			declared: "/www/shop", refused: true},
		"a link to the top": {tree: []string{"/disk", "/www/shop -> ../disk"},
			declared: "/www/shop", refused: true},
		"a circle": {tree: []string{"/www/a -> b", "/www/b -> a"}, declared: "/www/a", refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			root, disk := layOut(t, row.tree...), &durable.Disk{}
			places, err := Locate(root, disk, strings.Fields(row.declared))
			task := Task{Verb: Begin}
			for _, f := range places.Folders {
				task.Folders = append(task.Folders, contract.Copy{Folder: f.Path()})
			}
			for _, inner := range places.Inner {
				task.Folders = append(task.Folders, contract.Copy{Folder: inner})
			}
			if err == nil {
				err = task.Run(t.Context(), root, disk)
			}
			golden.Refusal(t, err, row.refused)
			var copied []string
			for _, f := range places.Folders {
				if f.Inode() != 0 {
					copied = append(copied, f.Path())
				}
			}
			if !slices.Equal(copied, strings.Fields(row.copied)) {
				t.Errorf("copied are %q, want %q", copied, row.copied)
			}
		})
	}
}

// A link that was not located, or that has come since, does not pass for "there is no folder".
func TestLinkIsNotCopied(t *testing.T) {
	root := layOut(t, "/disk/shop", "/www")
	s := &shelf{t: t}
	f, err := Open(root, &durable.Disk{}, "/www/shop")
	s.must(err)
	s.must(f.Begin(t.Context()))
	s.must(os.Symlink("/disk/shop", f.at))
	for _, err := range []error{f.Complete(t.Context(), "1.0"), f.Begin(t.Context())} {
		golden.Wording(t, err)
	}
}

// Only root may enter the folder of DynamicUser=, also if a copy has made it.
func TestPrivateParentIsClosed(t *testing.T) {
	root := layOut(t, "/var/lib")
	s := &shelf{t: t}
	s.must(Task{Verb: Begin, Folders: []contract.Copy{{Folder: private + "/shop/db"}}}.Run(t.Context(), root,
		&durable.Disk{}))
	for at, want := range map[string]os.FileMode{private: 0o700, private + "/shop": 0o755} {
		if st, err := os.Stat(root.Join(at)); err != nil || st.Mode().Perm() != want {
			t.Errorf("%s: %v, %v", at, st, err)
		}
	}
}

func TestSearch(t *testing.T) {
	root := layOut(t, "/var/lib/.a.sluice-data", "/var/lib/private/b/.one.sluice-data", "/srv/big/.c.sluice-data",
		"/www/.d.sluice-data", "/var/lib/machines/guest/srv/.e.sluice-data", "/backup/monday/srv/.c.sluice-data",
		"service /srv/theirs", "/srv/theirs/.f.sluice-data", "service /srv/.g.sluice-data", "/home/.h.sluice-data",
		"/srv/.i.sluice-data -> /www", "/srv/j.sluice-data")
	found := Search(root)
	slices.Sort(found)
	want := []string{"/srv/big/c", "/var/lib/a", "/var/lib/private/b/one", "/www/d"}
	if found = slices.Compact(found); !slices.Equal(found, want) {
		t.Errorf("found %q, want %q", found, want)
	}
}
