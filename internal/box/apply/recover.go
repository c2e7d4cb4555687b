package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Recover finishes or undoes an open roll; without one it does nothing. At
// boot nothing is stopped, judged or waited for. It waits for the component's
// lock until ctx ends.
func (a *Applier) Recover(ctx context.Context, boot bool) error {
	if !a.State.Open() {
		a.Log.Info("nothing to recover", "component", a.State.Name)
		return nil
	}
	lock, err := durable.Acquire(ctx, a.State.Path(layout.Lock))
	if err != nil {
		return err
	}
	defer lock.Release()
	if !a.State.Open() {
		return nil // whoever held the lock has done it
	}
	return a.recover(ctx, lock, boot)
}

// recover is what Recover does with the component's lock held. That a build
// was put back is no error of recovery.
func (a *Applier) recover(ctx context.Context, _ *durable.Lock, boot bool) error {
	r := &roll{Applier: a, started: time.Now(), recovering: true, boot: boot}
	err := r.reopen()
	if err != nil {
		return err
	}
	switch Recovery(r.journal.Phase) {
	case Forward:
		return r.finishForward(ctx)
	case Record:
		err = r.recordBack(outcome.RolledBack)
	case Remove:
		if r.journal.Phase == Removed {
			return r.forget(ctx)
		}
		return r.takeAway(ctx)
	default:
		if r.journal.Reason == "" {
			r.journal.Reason = reason.Of(reason.Interrupted, "the roll was cut in phase %s", r.journal.Phase).Text()
		}
		err = r.revert(ctx)
	}
	var ended *outcome.Error
	if errors.As(err, &ended) && ended.Outcome == outcome.RolledBack {
		return nil
	}
	return err
}

// reopen reads the journal and both builds, and counts the try before it acts.
func (r *roll) reopen() error {
	if conf, err := config.LoadComponent(r.State.Root, r.State.Name); err == nil {
		r.conf = conf
	}
	journal, _, err := record.Load[contract.Journal](r.State, layout.Journal)
	var damaged *record.DamagedError
	if errors.As(err, &damaged) {
		// A copy is kept. The journal itself stays until another takes its place: a death
		// in between must not leave a roll that nobody knows of.
		if err = r.State.Keep(damaged, r.report); err == nil {
			journal, err = r.unknown()
			r.restoreDataOf(&journal)
		}
	}
	if err != nil {
		return err
	}
	r.journal, r.revalues = journal, false
	// A removal ends whatever is promoted now, and also if nobody can read that.
	if Recovery(r.journal.Phase) == Remove {
		r.follows, err = record.Components(r.State.Root)
	} else {
		r.follows, err = config.Components(r.State.Root)
	}
	if err != nil {
		return err
	}
	r.journal.Tries++
	r.journal.Worker = record.Worker()
	if err := r.State.SaveJournal(r.journal); err != nil {
		if damaged != nil {
			return err
		}
		r.report(fmt.Errorf("%w, ignoring: the earlier phase leads to the same recovery", err))
	}
	if r.journal.Phase == Removed { // its set may be gone
		return nil
	}
	if Recovery(r.journal.Phase) == Back {
		if err := r.findDependants(); err != nil {
			return err
		}
	}
	r.target = r.read(&r.journal.Target)
	if r.journal.Good == nil {
		return nil
	}
	r.revalues = r.journal.Target.SameFiles(*r.journal.Good) && !r.journal.Target.Same(*r.journal.Good)
	r.good = r.read(r.journal.Good)
	if r.good.None() && Recovery(r.journal.Phase) == Back {
		// stage makes it again, out of the store, while the journal is open.
		err := fmt.Errorf("the good set %s of %s can't be read, so nothing can be restored until it has been fetched again",
			r.journal.Good.Version, r.State.Name)
		return errors.Join(err, r.State.NoteDamage(r.journal.Good.Version, err, contract.At(r.Now())))
	}
	return nil
}

// unknown stands in for a journal that could not be read: it is treated as
// converging, to what was staged last.
func (r *roll) unknown() (contract.Journal, error) {
	good, err := r.Applier.good()
	if err != nil {
		return contract.Journal{}, err
	}
	if good == nil { // the first roll: what it took over from, if anything
		if m, digest, err := record.Manifest(r.State.Set(contract.BeforeSluice)); err == nil {
			good = &contract.Build{Tuple: contract.Tuple{Channel: r.conf.Channel, Version: m.Version}, ManifestSHA256: digest}
		}
	}
	staged, ok, err := record.Load[contract.Staged](r.State, layout.StagedRecord)
	if err != nil {
		r.report(err)
	}
	if !ok { // what is switched to, then
		if m, digest, err := record.Manifest(r.State.Path(layout.Current)); err == nil {
			staged.Build = contract.Build{Tuple: contract.Tuple{Channel: r.conf.Channel, Version: m.Version},
				ManifestSHA256: digest}
		}
	}
	// What reads values starts again, unless it is known to have those of the good build.
	if values := r.State.Environment(); good == nil || values != good.Values {
		staged.Values = values
	}
	return contract.Journal{Schema: contract.One, ID: "unknown", Component: r.State.Name, Phase: Converging,
		Target: staged.Build, Good: good,
		WasActive: []string{}, Reason: reason.Of(reason.Interrupted, "the journal could not be read").Text(),
		StartedAt: contract.At(r.Now()), Worker: record.Worker()}, nil
}

// read reads a set for what it names. Its files are checked where they are
// used.
func (r *roll) read(b *contract.Build) node.Build {
	set := r.State.Set(b.Version)
	m, digest, err := record.Manifest(set)
	if err != nil || digest != b.ManifestSHA256 {
		r.report(fmt.Errorf("set %q is damaged (%v): files that only it lists are left in place", set, err))
		return node.Build{}
	}
	return r.built(m, b)
}

// finishForward arms and records a build that had proved itself.
func (r *roll) finishForward(ctx context.Context) error {
	if r.target.None() {
		return fmt.Errorf("the set %s of %s has passed its gate and can't be read now: see `sluice box`",
			r.journal.Target.Version, r.State.Name)
	}
	k := r.maker()
	k.Still = true
	move := k.Graph(r.target, r.good)
	walk := graph.Walk{Before: r.note}
	remarks, err := r.armed(ctx, append(move.Change(ctx, walk), move.Finish(ctx, walk)...))
	if err != nil {
		return err
	}
	return r.recordApplied(ctx, remarks)
}
