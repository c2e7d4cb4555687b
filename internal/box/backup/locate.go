package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/unit"
)

// Places says where the folders that builds declare really are.
type Places struct {
	Folders []Folder // what has to be copied, sorted; none is in another
	// Inner are declared folders in one of Folders, below something that a service can change. Only the program that
	// copies may look there: see checkInner.
	Inner []string

	paths map[string][]string // of each declared folder
}

// Locate finds declared folders. It follows the links that only root can have made. If one can't be protected, the
// error says why.
func Locate(root layout.Root, disk *durable.Disk, declared []string) (Places, error) {
	p := Places{paths: map[string][]string{}}
	var found []Folder
	failed := map[string]error{}
	for _, name := range declared {
		folders, err := resolve(root, disk, name)
		if err != nil {
			failed[name] = err
		}
		for _, f := range folders {
			found = append(found, f)
			p.paths[name] = append(p.paths[name], f.path)
		}
	}
	for _, name := range declared {
		if failed[name] == nil {
			continue
		}
		inner := p.below(name)
		if len(inner) == 0 {
			return Places{}, failed[name]
		}
		p.paths[name] = inner
		p.Inner = append(p.Inner, inner...)
	}
	slices.SortFunc(found, func(a, b Folder) int { return strings.Compare(a.path, b.path) })
	for _, f := range found {
		if !slices.ContainsFunc(p.Folders, func(outer Folder) bool { return contract.Within(f.path, outer.path) }) {
			p.Folders = append(p.Folders, f)
		}
	}
	return p, nil
}

// below returns the paths of a declared folder that is in others, which have been found.
func (p Places) below(name string) []string {
	var inner []string
	for declared, paths := range p.paths {
		for _, outer := range paths {
			for _, prefix := range []string{declared, outer} {
				if rest, is := strings.CutPrefix(name, prefix+"/"); is {
					inner = append(inner, path.Join(outer, rest))
				}
			}
		}
	}
	slices.Sort(inner)
	return slices.Compact(inner)
}

// Covering returns those of Folders that hold a declared folder.
func (p Places) Covering(declared string) []Folder {
	return slices.DeleteFunc(slices.Clone(p.Folders), func(f Folder) bool {
		return !slices.ContainsFunc(p.paths[declared], func(at string) bool { return contract.Within(at, f.path) })
	})
}

// resolve returns the folders that stand for one that is declared. With DynamicUser= these are two, because the manager
// moves the data between a private folder and its usual place when a service starts (systemd.exec(5)).
func resolve(root layout.Root, disk *durable.Disk, declared string) ([]Folder, error) {
	folders, err := follow(root, disk, declared)
	if err != nil || !contract.Within(declared, private) || folders[0].Stands() != 0 {
		return folders, err
	}
	usual := unit.Twin(declared)
	if _, err := os.Lstat(root.Join(usual)); usual == "" || err != nil {
		return folders, nil
	}
	more, err := follow(root, disk, usual)
	return append(folders, more...), err
}

// follow returns the folder that a name leads to, and before it the link of DynamicUser= if that is on the way.
func follow(root layout.Root, disk *durable.Disk, declared string) ([]Folder, error) {
	refuse := func(format string, args ...any) ([]Folder, error) {
		return nil, fmt.Errorf("%q can't be kept: "+format, append([]any{declared}, args...)...)
	}
	f, err := Open(root, disk, declared)
	if err != nil {
		return nil, err
	}
	var folders []Folder
	for range intake.MaxLinks {
		st, err := os.Lstat(f.at)
		if errors.Is(err, fs.ErrNotExist) || err == nil && st.Mode()&fs.ModeSymlink == 0 {
			return append(folders, f), nil
		}
		if err != nil {
			return refuse("%w", err)
		}
		if err := intake.RootsOwn(f.path, st); err != nil {
			return refuse("only a link that root owns is followed, and %w", err)
		}
		target, err := os.Readlink(f.at)
		if err != nil {
			return refuse("%w", err)
		}
		isPrivate := f.leadsToPrivate(target)
		if isPrivate {
			folders = append(folders, f)
		}
		if !path.IsAbs(target) {
			target = path.Dir(f.path) + "/" + target // path.Join would drop a link before ".."
		}
		f, err = Open(root, disk, target)
		switch {
		case err != nil:
			return refuse("it is a link, and %w", err)
		case contract.Unkept(f.path) != "" || strings.Count(f.path, "/") < 2:
			return refuse("it leads to %q, where a manifest could not list a folder either", f.path)
		case !isPrivate && !f.hasParent():
			return refuse("it leads to %q, and %q is not there: is its disk mounted?", f.path, path.Dir(f.path))
		}
	}
	return refuse("it has more than %d links", intake.MaxLinks)
}

// private is where the manager keeps the folders of services with DynamicUser=.
const private = "/var/lib/private"

// leadsToPrivate reports whether the folder, which is a link to target, is the link that DynamicUser= makes.
func (f Folder) leadsToPrivate(target string) bool {
	if !path.IsAbs(target) {
		target = path.Join(path.Dir(f.path), target)
	}
	return target != f.path && strings.Replace(target, "/private/", "/", 1) == f.path
}

// makeParents makes the missing folders above this one, as the manager would for StateDirectory=. The way back needs a
// place to note that there was no folder. Only root could make them, so no service misses them.
func (f Folder) makeParents() error {
	if f.hasParent() {
		return nil
	}
	if contract.Within(f.path, private) {
		if err := f.disk.Mkdir(f.root.Join(path.Dir(private)), 0o755); err != nil {
			return err
		}
		if err := f.disk.Mkdir(f.root.Join(private), 0o700); err != nil {
			return err
		}
	}
	return f.disk.Mkdir(filepath.Dir(f.at), 0o755)
}

func (f Folder) hasParent() bool {
	_, err := os.Lstat(filepath.Dir(f.at))
	return !errors.Is(err, fs.ErrNotExist)
}

// nearestAbove returns the nearest folder above this one that is there.
func (f Folder) nearestAbove() string {
	above := path.Dir(f.path)
	for above != "/" && inode(f.root.Join(above)) == 0 {
		above = path.Dir(above)
	}
	return above
}

// checkInner returns an error if a declared folder in this one is behind a link that leads out of it. The copy would
// have only the link, and the service may have made that.
func (f Folder) checkInner(inner string) error {
	if there, err := f.there(); !there {
		return err
	}
	outer, err := os.OpenFile(f.at, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer outer.Close()
	fd, err := unix.Openat2(int(outer.Fd()), strings.TrimPrefix(inner, f.path+"/"), &unix.OpenHow{
		Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS})
	switch {
	case err == nil:
		return unix.Close(fd)
	case errors.Is(err, unix.EXDEV):
		return fmt.Errorf("%q can't be kept: it is behind a link out of %q, which the service could have made. "+
			"Declare the folder that the link leads to in its place", inner, f.path)
	case passing(err):
		return nil
	}
	return fmt.Errorf("%q can't be kept: %w", inner, err)
}
