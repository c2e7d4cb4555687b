package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/go-json-experiment/json"

	"sluice/internal/box/enroll"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// journalPath exists while a conversion is open. Only root may read it: the settings hold secrets.
const journalPath = string(layout.Opt) + "/.conversion.json"

// maxJournal is more than the settings and the paths of the most components that a box can have.
const maxJournal = 4 << 20 // bytes

// A journal names all that a conversion changes on a box. Paths are as the box sees them.
type journal struct {
	Committed  bool                 `json:"committed"`
	Settings   enroll.Settings      `json:"settings" max:"maxListed"`
	Components []contract.Component `json:"components" max:"maxListed"` // that the box had
	Units      []string             `json:"units" max:"maxFleet"`       // unit files of the old pipeline
	Active     []string             `json:"active" max:"maxFleet"`      // those of its units that undo starts again
	Moved      []string             `json:"moved" max:"maxFleet"`       // paths that go aside, in this order
	Absent     []string             `json:"absent" max:"maxFleet"`      // paths that were not there: undo removes them
	Edited     []string             `json:"edited" max:"maxFleet"`      // those of Moved that the owner has changed
}

// ErrConverting says that a conversion is open, and what the box's owner can do.
var ErrConverting = &outcome.ConfigError{Err: errors.New("the conversion of this box from the first format has not " +
	"ended, and nothing updates its services until you run 'sluice enroll FILE' again")}

// Converting reports whether the conversion of a box has begun, and has not ended.
func Converting(root layout.Root) bool { return exists(root.Join(journalPath)) }

func (c *conversion) save() error {
	data, err := json.Marshal(c.journal)
	if err != nil {
		return err
	}
	return c.Disk.WriteFile(c.Root.Join(journalPath), data, 0o600)
}

// recover ends a conversion that was killed: forward if it was committed, and back otherwise.
func (c *conversion) recover(ctx context.Context) (committed bool, _ error) {
	data, err := durable.ReadFile(c.Root.Join(journalPath), maxJournal)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = contract.DecodeKnown(data, &c.journal)
	}
	if err != nil {
		return false, fmt.Errorf("reading the journal of an interrupted conversion, %q: %w", journalPath, err)
	}
	if c.journal.Committed {
		return true, c.cleanUp()
	}
	c.Log.Warn("an earlier conversion was interrupted: undoing it first")
	err = c.undo(ctx)
	c.journal = journal{}
	return false, err
}

// aside returns where a path is kept until the commit. It is in the same folder, so that moving it needs no room.
// systemd and both pipelines pass over names that begin with a dot.
func (c *conversion) aside(path string) string {
	return c.Root.Join(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".first-format"))
}

// moveBack puts a path back that was moved aside, in the place of whatever is there now.
func (c *conversion) moveBack(path string) error {
	if !exists(c.aside(path)) {
		return nil
	}
	if err := c.Disk.RemoveTree(c.Root.Join(path)); err != nil {
		return err
	}
	return c.Disk.Rename(c.aside(path), c.Root.Join(path))
}
