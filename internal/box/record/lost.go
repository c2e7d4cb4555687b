package record

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"sluice/internal/layout"
)

// Incomplete reports whether root's folder of a component that the box follows has lost something that only heal makes
// again: a folder, or one of applied.json and the link good, each of which is made from the other.
func (s State) Incomplete() bool {
	missing := func(p layout.Place) bool {
		_, err := os.Stat(s.Path(p))
		return errors.Is(err, fs.ErrNotExist)
	}
	if missing(layout.Applied) != missing(layout.Good) && !s.Open() {
		return true
	}
	return slices.ContainsFunc(layout.Folders(), func(row layout.Row) bool {
		return strings.HasPrefix(string(row.Place), string(layout.OptOf)) && missing(row.Place)
	})
}
