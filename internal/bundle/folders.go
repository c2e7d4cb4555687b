package bundle

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// expandFolders replaces each folder in inputs and reload by its files. So a bundle lists only files, which every
// release of Sluice can read. Since the lists of both builds count in a roll, a file that comes or goes is a change.
// dir is the folder of the build.
func expandFolders(dir string, m *contract.Manifest) error {
	index := m.Index()
	for i := range m.Units.Restart {
		service := &m.Units.Restart[i]
		inputs, err := resolve(dir, index, service.Inputs, nil, "is not a file or a folder of the bundle: correct the "+
			"name, or add it")
		if err != nil {
			return contract.Blame(err, "units", "restart", i, "inputs")
		}
		reload, err := resolve(dir, index, service.Reload, m.Needs, "is not a file or a folder of the bundle, nor a "+
			"component in needs: correct the name")
		if err != nil {
			return contract.Blame(err, "units", "restart", i, "reload")
		}
		service.Inputs = flatten(inputs, reload)
		service.Reload = flatten(reload, inputs)
		if len(inputs) > 0 && len(service.Inputs) == 0 { // an empty list would mean all files
			service.Inputs = []string{contract.UnitsFolder + contract.UnitFile(service.Unit)}
		}
	}
	return nil
}

// An entry is one name in inputs or reload.
type entry struct {
	name   string
	folder bool
	files  []string // of a folder
}

// covers reports whether an entry is a file, or a folder above it.
func (e entry) covers(file string) bool {
	return file == e.name || e.folder && strings.HasPrefix(file, e.name+"/")
}

// resolve finds out what each name is. A name of a component in needs means that component: with a slash at its end it
// is the folder. unknown is what the error says of a name that is nothing.
func resolve(dir string, index contract.Index, names []string, needs map[contract.Component]contract.OneOf,
	unknown string) ([]entry, error) {
	var entries []entry
	for i, name := range names {
		if _, needed := needs[contract.Component(name)]; needed || index.Has(name) {
			entries = append(entries, entry{name: name})
			continue
		}
		folder := strings.TrimSuffix(name, "/")
		if err := contract.CheckPath(folder); err != nil {
			return nil, contract.Blame(err, i)
		}
		// It may be empty, and then the manifest knows nothing of it.
		if hasFolder(dir, folder) {
			entries = append(entries, entry{name: folder, folder: true, files: index.Below(folder)})
			continue
		}
		if strings.ContainsAny(name, "*?") {
			return nil, contract.Blame(fmt.Errorf("%q is a pattern: name the folder, and all its files count", name), i)
		}
		return nil, contract.Blame(fmt.Errorf("%q %s", name, unknown), i)
	}
	return entries, nil
}

// hasFolder reports whether there is a folder below dir with exactly this spelling. A filesystem that ignores case, as
// that of macOS, would also find "Etc" for etc/, whose files the manifest does not have under that name.
func hasFolder(dir, folder string) bool {
	for name := range strings.SplitSeq(folder, "/") {
		entries, _ := os.ReadDir(dir)
		if !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == name }) {
			return false
		}
		dir = filepath.Join(dir, name)
	}
	info, err := os.Stat(dir)
	return err == nil && info.IsDir()
}

// flatten returns the files of one list. A file of a folder belongs to the entry, of either list, that names it
// most closely.
func flatten(list, other []entry) []string {
	var files []string
	both := slices.Concat(list, other)
	for _, e := range list {
		if !e.folder {
			files = append(files, e.name)
		}
		for _, file := range e.files {
			if !slices.ContainsFunc(both, func(o entry) bool { return len(o.name) > len(e.name) && o.covers(file) }) {
				files = append(files, file)
			}
		}
	}
	return files
}
