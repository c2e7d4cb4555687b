package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/internal/box/record"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// undo makes the box what it was before the conversion. It may be killed and repeated.
func (c *conversion) undo(ctx context.Context) error {
	if !Converting(c.Root) { // only the box's new keys were made
		_, err := c.journal.Settings.Restore(c.Root, c.Disk)
		return err
	}
	c.Status("putting the old pipeline back")
	if err := c.uninstallNewPipeline(ctx); err != nil {
		return err
	}
	for _, path := range c.journal.Moved {
		if err := c.moveBack(path); err != nil {
			return err
		}
	}
	if err := c.removeNew(); err != nil {
		return err
	}
	if _, err := c.journal.Settings.Restore(c.Root, c.Disk); err != nil {
		return err
	}
	if err := errors.Join(c.unhold(), c.Manager.Reload(ctx)); err != nil {
		return err
	}
	for _, name := range c.journal.Active {
		// It may have been failing before. If that kept the journal open, no later try could begin.
		if err := c.Manager.Start(ctx, name); err != nil {
			c.Log.Warn(fmt.Sprintf("%s, ignoring: see 'systemctl status %s'", err, name))
		}
	}
	return c.Disk.Remove(c.Root.Join(journalPath))
}

// uninstallNewPipeline stops the units of both pipelines, and removes the files of today's.
func (c *conversion) uninstallNewPipeline(ctx context.Context) error {
	folder := onBox(layout.OptOf, layout.Pipeline)
	installed := c.installedPipeline()
	// The old one too: after a power cut, a part of it may have been started.
	if err := c.stop(ctx, slices.Concat(installed.units, c.journal.Units, []string{systemd.RunPattern})); err != nil {
		return err
	}
	if slices.Contains(c.journal.Moved, folder) && !exists(c.aside(folder)) { // what is installed is the old one
		return nil
	}
	for _, path := range installed.paths {
		if err := c.Disk.Remove(c.Root.Join(path)); err != nil {
			return err
		}
	}
	return nil
}

// removeNew removes what was not there before the conversion.
func (c *conversion) removeNew() error {
	names, err := record.Components(c.Root)
	if err != nil {
		return err
	}
	paths := []string{string(layout.Copies)} // heal writes it, and the first format has none
	for _, name := range names {
		if !slices.Contains(c.journal.Components, name) {
			paths = append(paths, onBox(layout.DataOf, name), onBox(layout.OptOf, name))
		}
	}
	for _, path := range append(paths, c.journal.Absent...) {
		if err := c.Disk.RemoveTree(c.Root.Join(path)); err != nil {
			return err
		}
	}
	return nil
}
