package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/box/enroll"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

// commit decides the conversion: from here on, no crash and no failure leads back to the old pipeline.
func (c *conversion) commit() error {
	c.journal.Committed = true
	err := c.save()
	if err == nil {
		err = c.cleanUp()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConverting, err)
	}
	return nil
}

// cleanUp ends a committed conversion. It may be repeated.
func (c *conversion) cleanUp() error {
	if err := c.moveBack(string(layout.Hold)); err != nil { // first: a box that its owner has held stays so throughout
		return err
	}
	if err := errors.Join(c.unpin(), c.unhold(c.unfollowed()...)); err != nil {
		return err
	}
	for _, path := range c.journal.Moved {
		if slices.Contains(c.journal.Edited, path) && exists(c.aside(path)) {
			c.Log.Warn(fmt.Sprintf("%q was changed on this box; what it was is kept as %q", path, c.aside(path)))
			continue
		}
		if err := c.Disk.RemoveTree(c.aside(path)); err != nil {
			return err
		}
	}
	c.warn()
	c.Log.Info("this box is converted to today's format")
	return c.Disk.Remove(c.Root.Join(journalPath))
}

// unfollowed names and returns the installed components that the box does not follow. The old pipeline left those
// running, and today's would remove them.
func (c *conversion) unfollowed() []contract.Component {
	var names []contract.Component
	for _, name := range c.journal.Components {
		if config.Gone(c.Root, name) && exists(c.state(name).Path(layout.Good)) {
			names = append(names, name)
			c.Log.Warn(fmt.Sprintf("this box follows no channel of %s, which keeps running and stays held. To keep it, give "+
				"it a channel before you run 'sluice resume': otherwise that removes it", name))
		}
	}
	return names
}

// unpin removes each <component>.conf that the old enroll wrote, if the setup says the same. Today such a file means
// that the box's owner overrules the operator, and 'sluice set' would never reach this box.
func (c *conversion) unpin() error {
	box, err := config.LoadBox(c.Root)
	if err != nil {
		return err
	}
	data, err := durable.ReadFile(filepath.Join(c.state(layout.Box).Path(layout.Good), contract.SetupName),
		contract.MaxSetup)
	if err != nil {
		return err
	}
	setup, err := contract.SectionOf(data, contract.Label(box.Label))
	if err != nil {
		return err
	}
	for name, channel := range setup.Components() {
		path := c.state(name).Path(layout.ComponentConf)
		text, err := durable.ReadFile(path, contract.MaxRecord)
		if err == nil && strings.TrimSpace(string(text)) == config.Key("channel")+"="+string(channel) {
			err = c.Disk.Remove(path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// warn tells the box's owner what the conversion has left as it was.
func (c *conversion) warn() {
	for _, name := range enroll.Unmanaged(c.Root) {
		c.Log.Warn(fmt.Sprintf("component %s keeps running, and gets no more updates: its name is reserved. See "+
			"'Upgrading' in the guide", name))
	}
	// The first release had no package, so people copied its command there.
	const command = "/usr/local/bin/sluice"
	there, err := os.Lstat(c.Root.Join(command))
	if self, selfErr := os.Stat("/proc/self/exe"); err == nil && selfErr == nil && there.Mode().IsRegular() &&
		!os.SameFile(there, self) {
		c.Log.Warn(fmt.Sprintf("%s may be the old command, which misreads this box. To replace it: ln -sf "+
			"%s/bin/sluice %[1]s", command, onBox(layout.Current, layout.Pipeline)))
	}
}
