package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/apply"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/enroll"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/record"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// IsOldBox reports whether a machine is a box of the first format.
func IsOldBox(root layout.Root) bool {
	pipeline := record.State{Root: root, Name: layout.Pipeline}
	if manifest, _, err := record.Manifest(pipeline.Path(layout.Good)); err == nil && IsOldPipeline(manifest) {
		return true
	}
	return len(oldTrust(root)) > 0
}

// oldTrust returns the newest trust document of each component that has one of the first format.
func oldTrust(root layout.Root) []trust.Set {
	var sets []trust.Set
	names, _ := record.Components(root) // a machine without the folder is no box
	for _, name := range names {
		number, _ := record.State{Root: root, Name: name}.TrustNumber()
		data, _ := durable.ReadFile(root.TrustFile(string(name), number), contract.MaxEnvelope)
		if _, set, err := decodeStoredTrust(data); err == nil {
			sets = append(sets, set)
		}
	}
	return sets
}

// conversionLock keeps a second enroll from undoing what the first one is doing.
const conversionLock = "/run/sluice-conversion.lock"

// ConvertBox brings a box of the first format into the deployment of an Enroller. It does nothing on any other
// machine. The caller runs the Enroller afterwards, as on any box.
//
// It stops the old pipeline, moves what only that can read aside, and lets the Enroller install today's pipeline as if
// it were the first. So there is no trial that could bring the old one back. The sets of all other components, their
// units and their services are not touched, and they are held until the box has reported. If anything fails before
// that, all is moved back and the old pipeline runs again.
func ConvertBox(ctx context.Context, e *enroll.Enroller) error {
	if !IsOldBox(e.Root) && !Converting(e.Root) {
		return nil
	}
	if e.Root.Live() && os.Geteuid() != 0 {
		return outcome.Config("enrolling a box changes all of it: run it as root")
	}
	if err := e.Disk.Mkdir(e.Root.Join(filepath.Dir(conversionLock)), 0o755); err != nil {
		return err
	}
	locks, cancel := context.WithTimeout(ctx, apply.LockWait)
	defer cancel()
	lock, err := durable.Acquire(locks, e.Root.Join(conversionLock))
	if err != nil {
		return fmt.Errorf("another 'sluice enroll' is converting this box: %w", err)
	}
	defer lock.Release()
	c := &conversion{Enroller: e}
	if committed, err := c.recover(ctx); committed || err != nil || !IsOldBox(e.Root) {
		return err
	}
	if c.journal.Settings, err = enroll.ReadSettings(e.Root); err != nil {
		return err
	}
	quiet := *e
	quiet.Log = slog.New(slog.DiscardHandler) // the caller's run says all of it
	err = quiet.RunWith(ctx, enroll.Hooks{
		Admitted:  func(s store.Store) error { return c.retire(ctx, s) },
		Following: c.hold,
	})
	if err == nil {
		return c.commit()
	}
	if undoErr := c.undo(context.WithoutCancel(ctx)); undoErr != nil {
		return errors.Join(err, fmt.Errorf("%w: putting the old pipeline back: %w", ErrConverting, undoErr))
	}
	return errors.Join(err, errors.New("this box is as it was, and follows its old store"))
}

// A conversion is one run of ConvertBox.
type conversion struct {
	*enroll.Enroller
	journal journal
}

func (c *conversion) state(name contract.Component) record.State {
	return record.State{Root: c.Root, Disk: c.Disk, Name: name}
}

// retire takes the old pipeline off the box, and gives the records of all other components today's format.
func (c *conversion) retire(ctx context.Context, s store.Store) error {
	first, err := c.firstTrust(ctx, s)
	if err != nil {
		return err
	}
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
			return outcome.Defer(outcome.Interrupted, "%s is being updated: run this again when that has ended: %w", name, err)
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

// firstTrust returns the keys that the migration has carried over. It returns an error if this box knows none of
// them. That stops a mistake, and no attacker: whoever enrolls a box chooses whom it trusts.
func (c *conversion) firstTrust(ctx context.Context, s store.Store) (trust.Set, error) {
	data, err := store.TrustDocument(ctx, s, 1)
	if err != nil {
		return trust.Set{}, err
	}
	first, err := trust.First(data)
	if err != nil {
		return first, fmt.Errorf("%q of %s: %w", contract.TrustKey(1), s, err)
	}
	own := oldTrust(c.Root)
	for _, set := range own {
		for id := range set.Document.Payload.Keys {
			if first.Document.Payload.Keys[id] != nil {
				return first, nil
			}
		}
	}
	if len(own) == 0 { // an enroll of release a235723 has replaced it
		return first, nil
	}
	return first, outcome.Config("this is a box of the first format, and it trusts none of the keys of %s. Enroll it "+
		"with the file that 'sluice migrate' wrote for its own deployment. If all keys were replaced while the box was "+
		"off, let it reach its old store first", s)
}

// check returns an error if a component can't be converted as it is. The caller holds its lock.
func (c *conversion) check(name contract.Component) error {
	state := c.state(name)
	if state.Open() {
		return outcome.Defer(outcome.Interrupted, "a roll of %s was interrupted: run '%s', and then this again", name,
			state.RecoverCommand())
	}
	if _, _, err := record.Manifest(state.Path(layout.Good)); err != nil && exists(state.Path(layout.Good)) {
		return outcome.Config("the good build of %s can't be read: %w. Promote another one to the old store first", name,
			err)
	}
	return nil
}

// ownComponent reports whether a component is Sluice's own, and so is installed anew.
func ownComponent(name contract.Component) bool { return name == layout.Pipeline || name == layout.Box }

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
	trusted := first.Document.Payload.Families[contract.PointerLadder].Keys
	for channel, water := range seen.Channels {
		water.Trust = first.Number
		seen.Channels[channel] = water
		// As after any change of keys: a stolen one may have left a watermark from the future.
		if slices.ContainsFunc(water.KeyIDs, func(id string) bool { return !slices.Contains(trusted, id) }) {
			delete(seen.Channels, channel)
		}
	}
	return c.state(name).Save(layout.Seen, seen)
}

// readAside reads a record that was moved aside. A box can do without one that is missing or damaged.
func (c *conversion) readAside(place layout.Place, name contract.Component, v any) bool {
	data, err := durable.ReadFile(c.aside(onBox(place, name)), contract.MaxRecord)
	return err == nil && contract.Spoken.DecodeRecord(data, v) == nil
}

// hold keeps today's pipeline from changing any component before the commit: undo could not take that back.
func (c *conversion) hold(names []contract.Component) error {
	for _, name := range slices.DeleteFunc(slices.Concat(names, c.journal.Components), ownComponent) {
		if err := c.Disk.WriteFile(c.state(name).Path(layout.HoldOf), nil, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// release ends what hold has begun. The first format has no holds of single components, so all are ours.
func (c *conversion) release() error {
	holds, err := filepath.Glob(c.Root.Path(layout.HoldOf, "*"))
	for _, path := range holds {
		err = errors.Join(err, c.Disk.Remove(path))
	}
	return err
}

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
	if err := errors.Join(c.unpin(), c.release()); err != nil {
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
	c.warnOfReserved()
	c.Log.Info("this box is converted to today's format")
	return c.Disk.Remove(c.Root.Join(journalPath))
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

// warnOfReserved names the components that today's programs pass over.
func (c *conversion) warnOfReserved() {
	sets, _ := filepath.Glob(c.Root.Path(layout.Good, "*"))
	for _, good := range sets {
		name := filepath.Base(filepath.Dir(good))
		if _, err := contract.Parse[contract.Component](name); err != nil && !strings.HasPrefix(name, ".") {
			c.Log.Warn(fmt.Sprintf("component %s keeps running, and gets no more updates: %s", name, err))
		}
	}
}

// onBox returns the path of a component's place as the box itself sees it.
func onBox(place layout.Place, name contract.Component) string {
	return layout.Root("/").Path(place, string(name))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
