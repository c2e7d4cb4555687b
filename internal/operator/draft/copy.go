package draft

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/phrase"
	"sluice/internal/unit"
)

// A copier copies the files of a tree into a draft. Where a link leads counts only if that is in the tree: who made a
// package could otherwise have files of this machine packed.
type copier struct {
	*draft
	root  *os.Root
	place func(rel string) string // where the bundle has a file; "" if nowhere
	links map[string]string       // of the bundle, and where they were
	// dangling are the links that lead to no file.
	dangling []string
}

// each copies the files in one folder of a tree to where place says.
func (d *draft) each(ctx context.Context, tree, folder string, place func(rel string) string) error {
	root, err := os.OpenRoot(tree)
	if err != nil {
		return err
	}
	defer root.Close()
	c := &copier{draft: d, root: root, place: place, links: map[string]string{}}
	if err := fs.WalkDir(root.FS(), folder, func(rel string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case c.leavesOut(rel, e.IsDir()):
			if e.IsDir() {
				return fs.SkipDir
			}
		case !e.IsDir():
			return c.file(rel, e.Type() == fs.ModeSymlink)
		}
		return nil
	}); err != nil {
		return err
	}
	for to, rel := range c.links {
		if at := filepath.Join(d.dir, filepath.FromSlash(to)); !exists(at) { // all that it leads to was left out
			c.dangling = append(c.dangling, rel)
			if err := os.Remove(at); err != nil {
				return err
			}
		}
	}
	if slices.Sort(c.dangling); len(c.dangling) > 0 {
		d.say("left out, because it leads to no file here: %s. If another package has that, unpack both into one folder, "+
			"and give the folder", phrase.Some(c.dangling, maxNamed))
	}
	return nil
}

// leavesOut reports whether something is no part of the release. All of a Debian package is, and none of it is secret.
func (c *copier) leavesOut(rel string, isDir bool) bool {
	switch tree := c.root.Name(); {
	case c.scripts != nil || rel == ".":
		return false
	case isDir && exists(filepath.Join(tree, rel, "pyvenv.cfg")):
		if rel != c.virtualenv {
			c.omitted.clutter = append(c.omitted.clutter, rel)
		}
		return true
	default:
		return c.omitted.omits(tree, rel, isDir)
	}
}

// file copies a file, or what a link stands for.
func (c *copier) file(rel string, isLink bool) error {
	to := c.place(rel)
	if to == "" || bundle.IsBookkeeping(to) || bundle.IsFinderFile(c.host, filepath.Join(c.root.Name(), rel)) {
		return nil
	}
	// Two folders of a package may have one place. Made through a link, a second link could lead anywhere.
	for dir := path.Dir(to); dir != "."; dir = path.Dir(dir) {
		if c.links[dir] != "" {
			c.say("left out: %s, since %s is a link", rel, dir)
			return nil
		}
	}
	from := rel
	if isLink {
		text, _ := c.root.Readlink(rel)
		if from = strings.TrimPrefix(text, "/"); from == text {
			from = path.Join(path.Dir(rel), text)
		}
	}
	st, err := c.root.Stat(from)
	if err != nil || !st.Mode().IsRegular() && !st.IsDir() {
		c.dangling = append(c.dangling, rel)
		return nil
	}
	taken := c.links[to] != "" || exists(filepath.Join(c.dir, filepath.FromSlash(to)))
	if isLink {
		there := c.place(from)
		if !st.IsDir() && strings.HasPrefix(to, contract.UnitsFolder) && strings.HasPrefix(there, contract.UnitsFolder) {
			return c.alias(c.root, rel, from) // as a file, it would be a second service
		}
		// What finds others beside itself must be the same file under both names.
		if there != "" && there != "." && (st.IsDir() || to == rel && there == from) &&
			contract.MayLink(to) && !taken {
			c.links[to] = rel
			c.moved["/"+rel] = c.at(to)
			return c.link(to, there)
		}
		if c.scripts == nil && c.leadsToSecret(from) {
			c.omitted.secrets = append(c.omitted.secrets, rel)
			return nil
		}
	}
	if st.IsDir() {
		c.say("left out: %s, since the bundle does not have the folder that it leads to", rel)
		return nil
	}
	c.moved["/"+rel] = c.at(to)
	if taken { // such as that of bin/, which is in sbin/, too
		c.say("left out: %s, since %s is there already", rel, to)
		return nil
	}
	in, err := c.root.OpenFile(from, os.O_RDONLY|durable.LargeFile, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	return c.write(in, to, c.modeOnBox(to, st.Mode()))
}

// leadsToSecret reports whether a path looks secret, or the file at the end of its links.
func (c *copier) leadsToSecret(rel string) bool {
	end, err := container.Resolve(rel, func(name string) string {
		text, _ := c.root.Readlink(name)
		return text
	})
	return err != nil || bundle.LooksSecret(c.root.Name(), rel) || bundle.LooksSecret(c.root.Name(), end)
}

func (c *copier) modeOnBox(rel string, mode fs.FileMode) fs.FileMode {
	if mode&(fs.ModeSetuid|fs.ModeSetgid) != 0 {
		c.say("%s is no longer set-user-id or set-group-id, which boxes refuse: %s", rel, bundle.RightsInstead)
	}
	mode = mode.Perm() &^ 0o022
	if c.scripts != nil && mode&0o004 == 0 { // of a package, which everybody can get
		if mode |= 0o444; mode&0o111 != 0 {
			mode |= 0o111
		}
		c.say("everybody on a box can read %s: what is secret belongs in values", rel)
	}
	return mode
}

// alias says what becomes of another name of a unit, which is a link to it.
func (d *draft) alias(root *os.Root, rel, of string) error {
	text, err := root.ReadFile(of)
	opts, _ := unit.Parse(text)
	if !slices.Contains(strings.Fields(strings.Join(unit.Options(opts, "Install", "Alias"), " ")), path.Base(rel)) {
		d.say("left out: %s, another name of %s. To keep it, name it with Alias= in the unit's [Install]", rel, path.Base(of))
	}
	return err
}
