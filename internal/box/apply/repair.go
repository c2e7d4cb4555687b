package apply

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/graph"
	"sluice/internal/box/intake"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Repair looks whether all that the good build made of the box is still there, puts back what is
// missing or dead, and tells in drift.json of what is not as it should be. What the owner of the
// box has changed stays, unless force is set: then he has asked for it.
//
// It writes no journal: each step leads to the good build, and the next look finds what a cut
// left. It waits for no lock: whoever holds one is at work.
func (a *Applier) Repair(ctx context.Context, force bool) error {
	// A marker that stays must not keep root from looking. But the run fails: otherwise its path unit would start it
	// again at once, without end, and nobody would hear of it.
	marked, markerErr := intake.Take(a.State.Root, layout.UpkeepRun, layout.LookMark, string(a.State.Name))
	if force || errors.Is(markerErr, fs.ErrNotExist) {
		markerErr = nil
	}
	// Only at upkeep's word: heal starts a repair in turn, also if it could mend nothing.
	if marked && a.State.Incomplete() {
		if err := a.askForHeal(ctx); err != nil || !exists(a.State.Path(layout.OptOf)) {
			return err
		}
	}
	if marked && a.State.RemovalDue(a.Now()) {
		a.wake(a.State)
	}
	before := processorTime()
	worked, err := a.look(ctx, force)
	if a.Auto && !worked {
		_ = pause(ctx, restAfter(processorTime()-before), nil)
	}
	return errors.Join(err, markerErr)
}

// look is Repair without a rest. It reports whether it has tried to put something back, or has found new trouble.
func (a *Applier) look(ctx context.Context, force bool) (worked bool, _ error) {
	var wait time.Duration
	switch {
	case force: // a person waits for another look
		wait = LockWait
	case a.Auto: // its marker is taken, and heal asks for it while it still has the lock
		wait = healWait
	}
	locks, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	lock, err := durable.Acquire(locks, a.State.Path(layout.Lock))
	if errors.Is(err, durable.ErrBusy) && !force {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer lock.Release()
	applied, ok, err := record.LoadOrQuarantine[contract.Applied](a.State, layout.Applied, a.report)
	if err != nil || !ok {
		return false, err
	}
	if force && config.Held(a.State.Root, a.State.Name, a.Now()) {
		return false, outcome.Defer(reason.Held, "%s is not repaired: run 'sluice resume' first", a.State.Name)
	}
	if a.State.Open() {
		if force {
			err = outcome.Defer(reason.Interrupted, "a roll of %s is open: wait until it has ended", a.State.Name)
		}
		return false, err
	}
	worked, err = a.keep(ctx, applied, force)
	return worked, errors.Join(err, a.unpackaged())
}

func (a *Applier) keep(ctx context.Context, applied contract.Applied, force bool) (bool, error) {
	set := a.State.Set(applied.Version)
	m, damage := record.CheckSet(set, applied.ManifestSHA256)
	if damage != nil {
		a.report(fmt.Errorf("the good set is damaged, and fetch will download %s again: %w", applied.Version, damage))
	}
	if m.Component != a.State.Name { // it can't be read, or is not the signed one
		err := a.State.NoteDrift(applied, damage, nil, contract.At(a.Now()))
		if force { // who has asked for it wants to know
			err = errors.Join(err, damage)
		}
		return false, err
	}
	if a.State.Shifting(m) != "" && !force { // that roll judges this one, too
		return false, nil
	}
	names, err := config.Components(a.State.Root)
	if err != nil {
		return false, err
	}
	if a.Box, err = config.LoadBox(a.State.Root); err != nil {
		return false, err
	}
	was, repaired := a.State.Kept(applied), false
	k := graph.Keeping{Now: contract.At(a.Now()), Pause: decide.Backoff, Force: force}
	if !config.Held(a.State.Root, a.State.Name, a.Now()) {
		k.Up = func(ctx context.Context, nodes []graph.Node) error {
			if damage != nil && nodes[0].Runs {
				return fmt.Errorf("%w: its set is damaged", graph.ErrNotNow)
			}
			repaired = true
			var failed []string
			for _, n := range nodes {
				a.Log.Warn("putting back", "component", a.State.Name, "ref", n.Ref)
				if n.Runs && len(failed) < maxLogged && n.Check(ctx).Answer != graph.Success {
					failed = append(failed, string(n.Ref))
				}
			}
			a.tellLogs(ctx, applied, failed) // before the next life logs more
			return graph.Raise(ctx, nodes)
		}
	}
	good, err := node.New(a.State, m, applied.Build)
	if err != nil { // a node tells of it
		a.report(err)
	}
	if err := a.endExcuses(ctx, good, applied); err != nil {
		a.report(err)
	}
	maker := node.Maker{State: a.State, Manager: a.Manager, Components: names, Undo: force, AskProbe: a.confirm}
	kept := maker.Kept(ctx, good, applied)
	refs, _ := kept.Keep(ctx, k, was)
	var failing []string
	for _, r := range contract.WorstFirst(refs) {
		if r.State.Failed() {
			failing = append(failing, r.Ref)
		}
		if r.State != contract.NodeUp && r.State != was[graph.Ref(r.Ref)].State {
			a.Log.Warn("drifted from the good build", "component", a.State.Name, "ref", r.Ref, "state", r.State, "text",
				r.Text)
		}
	}
	// Also when one is well again: the log of what was put back must not take the place of what still fails.
	worked := repaired || slices.ContainsFunc(refs, func(r contract.DriftRef) bool {
		return r.State != was[graph.Ref(r.Ref)].State
	})
	if worked {
		a.tellLogs(ctx, applied, failing)
	}
	if err := a.State.NoteDrift(applied, damage, refs, contract.At(a.Now())); err != nil || !force {
		return worked, err
	}
	var left []error
	for _, r := range refs { // who has asked for it wants to know
		if r.State != contract.NodeUp && r.State != contract.NodeUnknown {
			left = append(left, fmt.Errorf("%s is still %s: %s", r.Ref, r.State, r.Text))
		}
	}
	return worked, errors.Join(append(left, damage)...)
}
