package contract

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// maxHops is how many links may lead to a file, one to the other. The kernel follows 40.
const maxHops = 8

// MayLink reports whether a bundle may have a link at a path: not where others than its own programs read.
func MayLink(at string) bool {
	top, _, _ := strings.Cut(at, "/")
	return at != ManifestName && !slices.Contains([]string{UnitsFolder, SysusersFolder, TmpfilesFolder}, top+"/")
}

// checkLinks makes sure that no link leads out of the set, whoever follows it. Each leads to a file or a folder of the
// build, and stands in a folder that is none itself. So ".." means the same to the kernel as it does here.
func (m Manifest) checkLinks() error {
	if len(m.Links) == 0 {
		return nil
	}
	files := map[string]bool{}
	for _, f := range m.Files {
		files[f.Path] = true
	}
	links := slices.Sorted(maps.Keys(m.Links))
	for _, at := range links {
		if err := CheckPath(at); err != nil {
			return err
		}
	}
	paths := sortedPaths(slices.AppendSeq(slices.Clone(links), maps.Keys(files)))
	slices.Sort(paths)
	for _, at := range links {
		switch {
		case !MayLink(at):
			return fmt.Errorf("%q can't be a link: put the file itself there", at)
		case files[at], paths.hasFolder(at):
			return fmt.Errorf("%q is listed twice, as a link and as a file or a folder", at)
		}
		to := at
		for range maxHops {
			in, link := m.Links[to]
			if !link {
				break
			}
			if path.IsAbs(in) || path.Clean(in) != in {
				return fmt.Errorf("the link %q leads to %q: that must be relative and clean", at, clip(in))
			}
			to = path.Join(path.Dir(to), in)
		}
		if !files[to] && !paths.hasFolder(to) {
			return fmt.Errorf("the link %q leads to %q, which is no file or folder of the bundle", at, clip(to))
		}
	}
	for file := range files {
		if paths.hasFolder(file) {
			return fmt.Errorf("%q is both a file and a folder", file)
		}
	}
	return nil
}

// follow returns where a path leads: a link can be at its end, or a folder on the way.
func (m Manifest) follow(at string) string {
	if len(m.Links) == 0 {
		return at
	}
	for range maxHops {
		link, below := at, ""
		for link != "." && link != "/" && m.Links[link] == "" {
			link, below = path.Dir(link), path.Join(path.Base(link), below)
		}
		if link == "." || link == "/" {
			return at
		}
		at = path.Join(path.Dir(link), m.Links[link], below)
	}
	return at
}
