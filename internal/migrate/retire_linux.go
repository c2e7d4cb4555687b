package migrate

import (
	"context"
	"math"

	"sluice/internal/box/apply"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// retire takes the old pipeline off the box, and gives the records of all other components today's format.
func (c *conversion) retire(ctx context.Context, first trust.Set) error {
	names, err := record.Components(c.Root)
	if err != nil {
		return err
	}
	c.Status("waiting until no roll is open")
	locks, cancel := context.WithTimeout(ctx, apply.LockWait)
	defer cancel()
	for _, name := range names {
		lock, err := durable.Acquire(locks, c.state(name).Path(layout.Lock))
		if err != nil {
			return outcome.Defer(reason.Interrupted, "%s is being updated: run this again when that has ended: %w", name, err)
		}
		defer lock.Release()
		if err := c.check(name); err != nil {
			return err
		}
	}
	if err := c.begin(ctx, names); err != nil {
		return err
	}
	c.Status("stopping the old pipeline")
	if err := c.stop(ctx, c.journal.Units); err != nil {
		return err
	}
	for _, path := range c.journal.Moved {
		if err := c.Disk.Rename(c.Root.Join(path), c.aside(path)); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := c.convertRecords(name, first); err != nil {
			return err
		}
	}
	return c.Manager.Reload(ctx)
}

// check returns an error if a component can't be converted as it is. The caller holds its lock.
func (c *conversion) check(name contract.Component) error {
	state := c.state(name)
	if state.Open() {
		return outcome.Defer(reason.Interrupted, "a roll of %s was interrupted: run '%s', and then this again", name,
			state.RecoverCommand())
	}
	if _, _, err := record.Manifest(state.Path(layout.Good)); err != nil && exists(state.Path(layout.Good)) {
		return outcome.Config("the good build of %s can't be read: %w. Promote another one to the old store first", name,
			err)
	}
	return nil
}

// begin writes the journal, which names all that the conversion will change (I1).
func (c *conversion) begin(ctx context.Context, names []contract.Component) error {
	j := &c.journal
	pipeline := c.installedPipeline()
	var err error
	if j.Active, err = c.active(ctx, pipeline.units); err != nil {
		return err
	}
	j.Components, j.Units, j.Edited = names, pipeline.units, pipeline.edited
	// The pipeline's folder comes first: undo tells by it whose units are installed.
	paths := append([]string{onBox(layout.OptOf, layout.Pipeline), onBox(layout.OptOf, layout.Box)}, pipeline.paths...)
	// A marker that upkeep leaves would start a repair in the next try, before there is a program for it.
	paths = append(paths, string(layout.Hold), string(layout.UpkeepRun))
	for _, name := range names {
		paths = append(paths, onBox(layout.DataOf, name)) // downloads, which can be had again
		if ownComponent(name) {
			continue
		}
		for _, place := range []layout.Place{layout.Trust, layout.Seen, layout.StagedRecord, layout.Result, layout.Drift,
			layout.LogOf} {
			paths = append(paths, onBox(place, name))
		}
	}
	for _, path := range paths {
		if exists(c.Root.Join(path)) {
			j.Moved = append(j.Moved, path)
		} else {
			j.Absent = append(j.Absent, path)
		}
	}
	return c.save()
}

// convertRecords writes the records of a component that still hold, from those that were moved aside. What was staged
// is staged again once today's trust has vouched for it.
func (c *conversion) convertRecords(name contract.Component, first trust.Set) error {
	if ownComponent(name) {
		return nil
	}
	var result contract.Result
	if c.readAside(layout.Result, name, &result) { // so that a release which failed here is not tried again
		if err := c.state(name).Save(layout.Result, result); err != nil {
			return err
		}
	}
	var seen contract.Seen
	if !c.readAside(layout.Seen, name, &seen) {
		return nil
	}
	// As after any change of keys: a stolen one may have left a watermark from the future. The numbers of the two chains
	// can't be compared, so the new document stands for one that is later than all.
	later := first
	later.Number = math.MaxInt
	for channel, water := range seen.Channels {
		if !later.Counts(contract.Target{Component: name, Channel: channel}, water.Vouched) {
			delete(seen.Channels, channel)
			continue
		}
		water.Trust = first.Number
		seen.Channels[channel] = water
	}
	return c.state(name).Save(layout.Seen, seen)
}

// readAside reads a record that was moved aside. A box can do without one that is missing or damaged.
func (c *conversion) readAside(place layout.Place, name contract.Component, v any) bool {
	data, err := durable.ReadFile(c.aside(onBox(place, name)), contract.MaxRecord)
	return err == nil && contract.Spoken.DecodeRecord(data, v) == nil
}
