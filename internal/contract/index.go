package contract

import (
	"maps"
	"slices"
	"strings"
)

// An Index finds the files of a manifest, for callers that look up many.
type Index struct {
	manifest Manifest
	files    map[string]File
}

// Index returns the index of a manifest.
func (m Manifest) Index() Index {
	files := make(map[string]File, len(m.Files))
	for _, f := range m.Files {
		files[f.Path] = f
	}
	return Index{m, files}
}

// File is Manifest.File.
func (x Index) File(path string) (File, bool) {
	f, there := x.files[x.manifest.follow(path)]
	return f, there
}

// Has reports whether a path leads to a file.
func (x Index) Has(path string) bool {
	_, there := x.File(path)
	return there
}

// Below returns the paths in a folder, at any depth, that lead to files. Each begins with the folder's name as it is
// given, also where links lead elsewhere.
func (x Index) Below(folder string) []string {
	entered := map[string]bool{} // a link may lead to a folder above itself
	var paths []string
	var enter func(folder string)
	enter = func(folder string) {
		real := x.manifest.follow(folder) + "/"
		if entered[real] {
			return
		}
		entered[real] = true
		for _, f := range x.manifest.Files {
			if rest, below := strings.CutPrefix(f.Path, real); below {
				paths = append(paths, folder+"/"+rest)
			}
		}
		for _, link := range slices.Sorted(maps.Keys(x.manifest.Links)) {
			rest, below := strings.CutPrefix(link, real)
			if below && x.Has(link) {
				paths = append(paths, folder+"/"+rest)
			} else if below {
				enter(folder + "/" + rest)
			}
		}
	}
	enter(folder)
	slices.Sort(paths)
	return paths
}

// RestartOf returns the entry of units.restart for a service. For an instance it may be that of its template.
func (m Manifest) RestartOf(service string) (Restart, bool) {
	for _, name := range []string{service, UnitFile(service)} {
		if i := slices.IndexFunc(m.Units.Restart, func(r Restart) bool { return r.Unit == name }); i >= 0 {
			return m.Units.Restart[i], true
		}
	}
	return Restart{}, false
}

// IsUnit reports whether a text is the name of a kind of unit that Sluice handles.
func IsUnit(name string) bool { return unitForm.MatchString(name) }
