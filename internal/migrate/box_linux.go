package migrate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"sluice/internal/box/apply"
	"sluice/internal/box/enroll"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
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
	first, err := e.FirstTrust()
	if err != nil {
		return err
	}
	if err := checkSuccessor(oldTrust(e.Root), first); err != nil {
		return err
	}
	if c.journal.Settings, err = enroll.ReadSettings(e.Root); err != nil {
		return err
	}
	quiet := *e
	quiet.Log = slog.New(slog.DiscardHandler) // the caller's run says all of it
	err = quiet.RunWith(ctx, enroll.Hooks{
		Admitted:  func() error { return c.retire(ctx, first) },
		Following: c.hold,
	})
	if err == nil {
		return c.commit()
	}
	if undoErr := c.undo(context.WithoutCancel(ctx)); undoErr != nil {
		return errors.Join(err, fmt.Errorf("%w: putting the old pipeline back: %w", ErrConverting, undoErr))
	}
	quiet.Retract(context.WithoutCancel(ctx))
	if ctx.Err() != nil { // what the steps say of being stopped is untrue by now
		err = nil
	}
	return errors.Join(err, errors.New("this box is as it was"))
}

// checkSuccessor returns an error if the trust of a deployment file can't have come of the trust that a box has.
// That stops a mistake, and no attacker on the box: whoever enrolls it chooses whom it trusts. A box may have none
// left, after an enroll of release a235723.
func checkSuccessor(own []trust.Set, next trust.Set) error {
	related := len(own) == 0
	for _, set := range own {
		for id := range set.Document.Payload.Keys {
			related = related || next.Document.Payload.Keys[id] != nil
		}
	}
	if !related {
		return outcome.Config("this is a box of the first format, and it trusts none of the keys in this file. Enroll it " +
			"with the file that 'sluice migrate' wrote for its own deployment. If all keys were replaced while the box was " +
			"off, let it reach its old store first. Nothing was changed")
	}
	// A box never goes back. Whoever writes to the old store could have removed the document that revokes a key.
	for _, set := range own {
		if set.Document.PromotedAt.After(next.Document.PromotedAt.Time) {
			return outcome.Config("this box has accepted trust document %d of %s, and the keys in this file are older: one "+
				"of them may be revoked. Check that the file is of this box's deployment, and that the old store had that "+
				"document when it was migrated. Nothing was changed", set.Number, set.Document.PromotedAt)
		}
	}
	return nil
}

// A conversion is one run of ConvertBox.
type conversion struct {
	*enroll.Enroller
	journal journal
}

func (c *conversion) state(name contract.Component) record.State {
	return record.State{Root: c.Root, Disk: c.Disk, Name: name}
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

// unhold ends what hold has begun, except for some components. The first format has no holds of single components,
// so all are ours.
func (c *conversion) unhold(except ...contract.Component) error {
	holds, err := filepath.Glob(c.Root.Path(layout.HoldOf, "*"))
	for _, path := range holds {
		if !slices.ContainsFunc(except, func(name contract.Component) bool {
			return path == c.state(name).Path(layout.HoldOf)
		}) {
			err = errors.Join(err, c.Disk.Remove(path))
		}
	}
	return err
}

// ownComponent reports whether a component is Sluice's own, and so is installed anew.
func ownComponent(name contract.Component) bool { return name == layout.Pipeline || name == layout.Box }

// onBox returns the path of a component's place as the box itself sees it.
func onBox(place layout.Place, name contract.Component) string {
	return layout.Root("/").Path(place, string(name))
}
