package hand

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// prototype is the first world of this run, as it was when it had just been made. Making one takes five commands and
// dozens of runs of systemd's tools, so other tests begin with a copy.
var prototype struct {
	once       sync.Once
	name       string // of its deployment; "" if it could not be made
	origin     string // the folder that its files name
	tree, home string // the copies of that folder, and of its operator's home
}

// mayBeCopy reports whether a world will be the first in its operator's home. All copies are the same deployment, so
// a home can hold only one. Subtests share the home of their test.
func (w *world) mayBeCopy() bool {
	_, err := os.Stat(homes(w.t))
	return os.IsNotExist(err) && !strings.Contains(w.t.Name(), "/")
}

// beginAsCopy does what begin does, by copying the prototype.
func (w *world) beginAsCopy() {
	w.t.Helper()
	prototype.once.Do(func() {
		w.begin()
		prototype.tree = filepath.Join(bin, "prototype")
		prototype.home = filepath.Join(bin, "prototype-home")
		copyTree(w.t, prototype.tree, w.dir)
		copyTree(w.t, prototype.home, homes(w.t))
		prototype.origin = w.dir
		prototype.name = w.name
	})
	switch {
	case prototype.name == "":
		w.t.Fatal("the first world could not be made: see the test that failed first")
	case prototype.origin == w.dir:
		return
	}
	for to, from := range map[string]string{w.dir: prototype.tree, homes(w.t): prototype.home} {
		copyTree(w.t, to, from+"/.")
		w.must(replaceInFiles(to, prototype.origin, w.dir))
	}
	w.name = prototype.name
	w.bucket = filepath.Join(w.dir, "bucket")
	w.open("file://" + w.bucket)
}

func replaceInFiles(dir, old, replacement string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(data, []byte(old)) {
			return err
		}
		return os.WriteFile(path, bytes.ReplaceAll(data, []byte(old), []byte(replacement)), 0) // it keeps its mode
	})
}
