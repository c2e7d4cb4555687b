package apply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"sluice/internal/box/decide"
	"sluice/internal/box/graph"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// back puts the good build back, and records why the new one was left.
func (r *roll) back(ctx context.Context, why error) error {
	if ctx.Err() != nil {
		// Told to stop, at shutdown or by hand. The journal says what to do.
		return fmt.Errorf("stopped in the middle of a roll, recover will restore the good build: %w", ctx.Err())
	}
	r.journal.Reason = contract.Clip(outcome.ReasonOf(why, reason.Converge).Text())
	r.hear(why)
	return r.revert(ctx)
}

// revert converges to the good build. Its gate may fail once.
func (r *roll) revert(ctx context.Context) error {
	// The room that was kept for this.
	if err := r.State.Disk.Remove(r.State.Path(layout.Reserve)); err != nil {
		r.report(fmt.Errorf("%w, ignoring", err))
	}
	failedBefore := len(r.revived()) > 0
	r.reviveFailed(ctx) // also what the new build has taken down without restarting it
	if err := r.enter(Reverting); err != nil {
		r.report(fmt.Errorf("%w, ignoring: the earlier phase also leads to a rollback", err))
	}
	r.Log.Warn("going back", "component", r.State.Name, "from", r.journal.Target.Version, "reason", r.journal.Reason)
	k := r.maker()
	k.Back = true
	move := k.Graph(r.good, r.target)
	walk := graph.Walk{Before: r.note}
	reports := r.undo(ctx, move, walk)
	for _, at := range slices.Sorted(maps.Keys(k.Left)) {
		r.also("%s", k.Left[at])
	}
	var gateErr error
	if graph.Err(reports) == nil {
		if gateErr = r.judgeGood(ctx, k); errors.Is(gateErr, systemd.ErrAway) {
			return fmt.Errorf("going back from %s: %w: the journal stays", r.journal.Target.Version, gateErr)
		}
	}
	// That the good build does not pass either keeps nothing from being armed.
	reports = append(reports, move.Finish(ctx, walk)...)
	if ctx.Err() != nil {
		return fmt.Errorf("stopped during the rollback, recover will continue it: %w", ctx.Err())
	}
	if err := graph.Err(reports); err != nil {
		return fmt.Errorf("going back from %s: %w: the journal stays, run `%s`", r.journal.Target.Version, err,
			r.State.RecoverCommand())
	}
	if err := k.Settle(); err != nil {
		return fmt.Errorf("going back from %s: %w: the journal stays", r.journal.Target.Version, err)
	}
	if err := r.goodIsApplied(); err != nil {
		return err
	}
	if code := outcome.CodeOf(gateErr); code == reason.Interrupted || code == reason.Dependency {
		// The good build is there. That it is not up is neither build's fault.
		r.also("the health of the good build could not be checked: %s", gateErr)
		gateErr = nil
	}
	if gateErr != nil {
		r.hear(gateErr)
		r.also("and the good build does not pass its gate either: %s", gateErr)
		// A release that was only interrupted may be what mends the good build: it keeps its next try.
		if !failedBefore || r.journal.Reason.Code().Blames() {
			return r.recordBack(outcome.RollbackFailed)
		}
	}
	r.acquit(ctx)
	r.journal.Phase, r.journal.Node = Reverted, attemptNode(decide.Attempt(r.last(), r.journal.Target.Tuple,
		outcome.RolledBack))
	if err := r.State.SaveJournal(r.journal); err != nil {
		return err
	}
	return r.recordBack(outcome.RolledBack)
}

// undo changes the box to what was good, and returns what has to have succeeded. The good build ran
// with what its fragments once made. That they fail now is told, and no reason to leave its services
// down.
func (r *roll) undo(ctx context.Context, move *graph.Dag, walk graph.Walk) []graph.Report {
	reports := move.Change(ctx, walk)
	failed := func(r graph.Report) bool { return node.Fragment(r.Ref) && r.Err != nil }
	if err := graph.Err(slices.DeleteFunc(slices.Clone(reports), func(r graph.Report) bool {
		return !failed(r)
	})); err != nil {
		r.also("going back: %s", err)
	}
	return slices.DeleteFunc(reports, failed)
}

// also adds to the reason what came on the way back.
func (r *roll) also(format string, args ...any) {
	r.journal.Reason = contract.Clip(r.journal.Reason.Amend(format, args...))
}

// judgeGood judges the build that was put back, which may fail once.
func (r *roll) judgeGood(ctx context.Context, k node.Maker) error {
	if r.good.None() || r.boot { // what is to be judged has not been started yet
		return nil
	}
	err := r.judge(ctx, r.good, r.target, k.Jobs)
	if err == nil || ctx.Err() != nil || errors.Is(err, systemd.ErrAway) {
		return err
	}
	var failed failedProbe
	if errors.As(err, &failed) && failed.of == r.State.Name { // what was not restarted may hang since the new build
		if _, err := r.reviveHung(ctx, failed.probe); err != nil {
			return err
		}
		k.Revive = r.revived()
	}
	if err := k.Restart(ctx, r.good, append(k.Restarts(r.good, r.target), k.Leaning()...)); err != nil {
		return err
	}
	return r.judge(ctx, r.good, r.target, k.Jobs)
}

// goodIsApplied makes the records say what the journal says is good. They differ only after a
// self-update that did not prove itself in use.
func (r *roll) goodIsApplied() error {
	if r.journal.Good == nil || r.journal.Good.Version == contract.BeforeSluice {
		return nil // nothing was ever good here
	}
	b := *r.journal.Good
	if a := record.Optional[contract.Applied](r.State, layout.Applied); a == nil || !a.Same(b) {
		if err := r.State.Save(layout.Applied, contract.Applied{Schema: contract.One, Build: b,
			At: contract.At(r.Now())}); err != nil {
			return err
		}
	}
	return r.State.Disk.Symlink(filepath.Join("sets", string(b.Version)), r.State.Path(layout.Good))
}

// old is the build that runs after going back; the zero value for none.
func (r *roll) old() contract.Build {
	if r.journal.Good == nil {
		return contract.Build{}
	}
	return *r.journal.Good
}

// recordBack says why the new build was left.
func (r *roll) recordBack(o outcome.Outcome) error {
	if err := r.conclude(o, r.journal.Reason, -1); err != nil {
		return err
	}
	why := r.journal.Reason.First()
	if r.revalues {
		why = reason.Of(reason.Values, "it has its old values back: %s", r.journal.Reason)
	}
	return errors.Join(&outcome.Error{Outcome: o, Code: why.Code, Err: errors.New(why.Detail)}, r.close(r.old()))
}
