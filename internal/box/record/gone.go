package record

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// outlives is what stays of a component that was removed: no old promote and no version with other
// bytes comes in later, and its owner learns where its data is. The journal goes last. What somebody has
// changed here stays, too.
var outlives = []layout.Place{layout.Lock, layout.Seen, layout.Versions, layout.Trust, layout.Result, layout.Journal}

// Clear removes root's state of a component, except what outlives it.
func (s State) Clear() error {
	var names []string
	for _, p := range outlives {
		names = append(names, filepath.Base(string(p)))
	}
	return s.Disk.Only(s.Path(layout.OptOf), append(names, s.Edits()...)...)
}

// Edits returns the names of the folders that keep what somebody has changed in a set.
func (s State) Edits() []string {
	folders, _ := filepath.Glob(s.Path(layout.Edited) + "*")
	for i, folder := range folders {
		folders[i] = filepath.Base(folder)
	}
	return folders
}

// Removed reports whether the component was removed. As long as a box follows one, heal makes this
// folder again.
func (s State) Removed() bool {
	_, err := os.Lstat(s.Path(layout.Sets))
	return errors.Is(err, fs.ErrNotExist)
}

// RemovalDue reports whether the component is to go, and nothing keeps apply from beginning with that.
func (s State) RemovalDue(now time.Time) bool {
	if !config.Gone(s.Root, s.Name) || s.Removed() || s.Open() || config.MayRoll(s.Root, s.Name, false, now) != nil {
		return false
	}
	by, err := s.NeededBy()
	return err == nil && by == ""
}

// Gone returns the components that this box has state of, and does not want any more.
func Gone(root layout.Root) ([]contract.Component, error) {
	names, err := Components(root)
	if errors.Is(err, fs.ErrNotExist) { // it is no box yet
		return nil, nil
	}
	var out []contract.Component
	for _, name := range names {
		if config.Gone(root, name) {
			out = append(out, name)
		}
	}
	return out, err
}
