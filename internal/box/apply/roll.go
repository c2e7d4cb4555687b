package apply

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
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
	"sluice/internal/systemd"
)

// A roll is one open transaction.
type roll struct {
	*Applier
	journal contract.Journal
	target  node.Build
	good    node.Build           // the zero value on a first install
	recalls []contract.Copy      // what the target has its own data back from
	follows []contract.Component // that the box follows
	// Components that need this one, and are judged with it.
	dependants []dependant
	started    time.Time
	down       *downtime
	unarmed    []string // units of the target that could not be enabled
	lines      []string // what units that failed have logged last

	excuses map[string]excuse // by probe: those of the journal that this life has found, and the good build had not had

	onlyRestarts bool // the target is the good build: see endRepromote
	recovering   bool // an earlier life opened the journal
	boot         bool
}

// roll applies a staged build. The caller holds the component's lock.
func (a *Applier) roll(ctx context.Context, lock *durable.Lock, b contract.Build) error {
	r := &roll{Applier: a, started: time.Now()}
	return r.run(ctx, lock, b)
}

func (r *roll) run(ctx context.Context, _ *durable.Lock, b contract.Build) error {
	r.aftermath = new(r.State.Aftermath())
	err := r.prepare(ctx, b)
	if err == nil {
		err = r.begin(ctx, b)
	}
	if err != nil && ctx.Err() != nil { // told to stop: nothing has changed, and neither build nor disk is to blame
		err = outcome.Defer(reason.Interrupted, "stopped before anything was changed")
	}
	if errors.Is(err, errAllUp) {
		return r.finish(b, outcome.Noted, "", "", r.started, -1)
	}
	if err != nil {
		return r.ends(b, err, r.started)
	}
	remarks, err := r.forward(ctx)
	switch {
	case err == nil:
		return r.recordApplied(ctx, remarks)
	case errors.Is(err, errDecided):
		return err
	case r.onlyRestarts && r.journal.Phase == Gating && ctx.Err() == nil:
		return r.giveUp(err)
	}
	return r.back(ctx, err)
}

// prepare proves what can be proved before anything is touched.
func (r *roll) prepare(ctx context.Context, b contract.Build) error {
	r.Status("%s %s: checking", r.State.Name, b.Version)
	var err error
	if r.follows, err = config.Components(r.State.Root); err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	values := b.Values
	if r.target, err = r.load(&b, record.CheckStaged); err != nil {
		return outcome.Defer(reason.DigestMismatch, "the staged set is damaged: %w", err)
	}
	if b.Values != values {
		return outcome.Defer(reason.Interrupted, "its values have changed again")
	}
	good, err := r.Applier.good()
	if err != nil {
		return outcome.Defer(reason.BadGoodSet, "%w", err)
	}
	if good != nil {
		if r.good, err = r.load(good, r.checkGood); err != nil {
			if nerr := r.State.NoteDamage(good.Version, err, contract.At(r.Now())); nerr != nil {
				r.report(nerr)
			}
			return outcome.Defer(reason.BadGoodSet,
				"not updating, because the current build is damaged and rollback would be impossible: %w", err)
		}
		r.journal.Good = good
	}
	if err := systemd.CheckVersion(ctx, r.Manager, r.target.Manifest, r.target.Set); err != nil {
		return err
	}
	if good != nil && slices.Contains(r.withData, good.Version) {
		return r.findData(ctx)
	}
	return r.keepData(ctx)
}

// begin opens the journal. From then on the build's paths are claimed: host.lock
// keeps another component from claiming one of them at the same moment.
func (r *roll) begin(ctx context.Context, b contract.Build) error {
	if err := r.findDependants(); err != nil {
		return err
	}
	if err := r.examine(ctx); err != nil { // before the lock, since it takes its time
		return outcome.Defer(codeOf(err, reason.IO), "%w", err)
	}
	if r.onlyRestarts && len(r.revived()) == 0 {
		return errAllUp
	}
	lock, err := durable.Acquire(ctx, r.State.Path(layout.HostLock))
	if err != nil {
		return err
	}
	defer lock.Release()
	if err := r.alone(); err != nil {
		return err
	}
	if err := r.refuseForeign(ctx); err != nil {
		return err
	}
	if err := r.adopt(ctx); err != nil {
		return err
	}
	err = r.keepWayBack()
	if err == nil {
		err = r.open(ctx, b)
	}
	if err != nil {
		return outcome.Defer(codeOf(err, reason.IO), "%w", errors.Join(err, r.dropWayBack()))
	}
	return nil
}

// reserveSize is more than the journal, the records and the link of going back
// need together.
const reserveSize = 64 << 10

// keepWayBack puts on the disk what is needed to go back, before anything
// changes: a disk that fills up in the middle still goes back.
func (r *roll) keepWayBack() error {
	return r.maker().KeepWayBack(r.good, r.target, reserveSize)
}

// dropWayBack flushes nothing: heal removes what a power cut brings back.
func (r *roll) dropWayBack() error {
	k, disk := r.maker(), *r.State.Disk
	disk.Scratch = true
	k.State.Disk = &disk
	return errors.Join(k.DropWayBack(r.good.Manifest), disk.Remove(r.State.Path(layout.Reserve)),
		disk.Remove(r.State.Path(layout.Step)), disk.Remove(r.State.Path(layout.SpareJournal)))
}

// open writes the journal: from here on there is something to finish or undo.
func (r *roll) open(ctx context.Context, b contract.Build) error {
	r.journal = contract.Journal{Schema: contract.One, ID: rand.Text(), Component: r.State.Name, Target: b,
		Good: r.journal.Good, Failing: r.journal.Failing, Data: r.journal.Data, Returns: r.journal.Returns,
		WasActive: []string{}, StartedAt: contract.At(r.Now()),
		Worker: record.Worker()}
	if err := r.lookBefore(ctx); err != nil {
		return err
	}
	return r.enter(Opening)
}

// enter writes a phase down, durably, before it begins.
func (r *roll) enter(p contract.Phase) error {
	r.journal.Phase, r.journal.Node = p, ""
	r.Log.Debug("phase", "component", r.State.Name, "phase", p)
	return r.State.SaveJournal(r.journal)
}

// maker makes the graphs of this transaction.
func (r *roll) maker() node.Maker {
	k := node.Maker{State: r.State, Manager: r.Manager, Components: r.follows, Boot: r.boot,
		WasActive: r.journal.WasActive, Off: r.journal.Off, Revive: r.revived(), Jobs: map[string]string{},
		Left: map[string]string{}}
	if r.hasDataNode() {
		k.Data = r.moveData
	}
	for _, d := range r.dependants {
		k.Dependants = append(k.Dependants, d.build)
	}
	return k
}

// note is told of every change before it is made.
func (r *roll) note(label string) {
	first, more, _ := strings.Cut(label, " ")
	if first = strings.Replace(first, ":", " ", 1); more != "" { // a batch
		first = fmt.Sprintf("%s and %d more", first, len(strings.Fields(more)))
	}
	r.Status("%s: %s", r.State.Name, first)
	_ = r.State.SaveStep(r.journal, label) // the disk may be full: the change will say so, or can do without
}

// forward brings the box to the target: change, judge, COMMIT, arm. What fails
// before the commit goes back. What fails after it is a reason that is recorded
// with the build.
func (r *roll) forward(ctx context.Context) (remarks reason.Text, err error) {
	if err := r.testExcuses(ctx); err != nil {
		return "", outcome.Rollback(codeOf(err, reason.Interrupted), "restarting the good build: %w", err)
	}
	if err := r.enter(Converging); err != nil {
		return "", outcome.Rollback(codeOf(err, reason.IO), "%w", err)
	}
	k := r.maker()
	move := k.Graph(r.target, r.good)
	r.down = watchDowntime(r.target.Manifest.Gate.Probes)
	defer r.down.stop()
	if err := graph.Err(move.Change(ctx, graph.Walk{Before: r.note, FirstFailure: true})); err != nil {
		return "", outcome.Rollback(codeOf(err, reason.Converge), "%w", err)
	}
	if err := r.enter(Gating); err != nil {
		return "", outcome.Rollback(codeOf(err, reason.IO), "%w", err)
	}
	if err := r.judge(ctx, r.target, r.good, k.Jobs); err != nil {
		return "", err
	}
	if err := r.selfTest(ctx); err != nil {
		return "", err
	}
	r.journal.Failing = slices.DeleteFunc(r.journal.Failing, isRevived)
	// COMMIT: from here on every crash ends on the new build.
	if err := r.enter(Gated); err != nil {
		// Whether it is on the disk can't be told. Going back now would undo what
		// recovery, which can tell, may go forward with.
		return "", fmt.Errorf("%w: %w", err, errDecided)
	}
	return r.armed(ctx, move.Finish(ctx, graph.Walk{Before: r.note}))
}

// errDecided goes with what failed when it was no more for this run to choose
// between forward and back.
var errDecided = errors.New("the journal is kept, and recovery will continue from it")

// armed says what became of arming, which goes back no more: what failed is a
// reason to be recorded with the build that stays. But a disk or a manager that
// was not up to it is no end: the journal stays, and recovery goes forward again.
func (r *roll) armed(ctx context.Context, reports []graph.Report) (remarks reason.Text, _ error) {
	err := graph.Err(reports)
	if ctx.Err() != nil || codeOf(err, reason.Arm) != reason.Arm {
		return "", fmt.Errorf("arming: %w: %w", errors.Join(ctx.Err(), err), errDecided)
	}
	for _, report := range reports {
		if unit, ok := strings.CutPrefix(string(report.Ref), "enabled:"); ok && report.Err != nil {
			r.unarmed = append(r.unarmed, unit)
		}
	}
	return r.aside(err), nil
}

// codeOf is the code of an error: a full or broken disk says nothing about
// the build.
func codeOf(err error, otherwise reason.Code) reason.Code {
	var w worldly
	switch {
	case errors.As(err, &w):
		return w.code
	case errors.Is(err, systemd.ErrAway):
		return reason.Interrupted
	}
	return reason.OfDisk(err, otherwise)
}

// recordApplied is the order that makes a build good (I1): the authority, the
// link that follows it, what is told, what is in nobody's way any more, and the
// journal last.
func (r *roll) recordApplied(ctx context.Context, remarks reason.Text) error {
	b := r.journal.Target
	if err := r.maker().Settle(); err != nil {
		return err
	}
	if err := r.recordExcused(); err != nil {
		return err
	}
	// Before good moves: from then on root's programs are the new ones.
	if err := r.beginTrial(ctx); err != nil {
		return err
	}
	if err := r.State.Save(layout.Applied, contract.Applied{Schema: contract.One, Build: b,
		At: contract.At(r.Now()), Unarmed: r.unarmed}); err != nil {
		return err
	}
	if err := r.State.Disk.Symlink(filepath.Join("sets", string(b.Version)), r.State.Path(layout.Good)); err != nil {
		return err
	}
	if r.State.Name == layout.Box {
		remarks = remarks.With(r.follow(ctx))
	}
	down := time.Duration(-1)
	if r.down != nil {
		down = r.down.took()
	}
	if err := r.conclude(outcome.Applied, remarks, down); err != nil {
		return err
	}
	return r.close(b)
}

// attemptNode is what the journal names in phase reverted: the result that is
// about to be written. No clock tells whether it has been.
func attemptNode(n int) string { return fmt.Sprintf("result:attempt-%d", n) }

// last is how the target ended here before.
func (r *roll) last() *contract.Result {
	last := record.Optional[contract.Result](r.State, layout.Result)
	if last == nil || !r.revalues {
		return last
	}
	if last.Unfit == nil || last.Unfit.Values != r.journal.Target.Values {
		return nil
	}
	return last.Unfit
}

// conclude writes the result, unless this same transaction has written it in
// an earlier life: it is one attempt.
func (r *roll) conclude(o outcome.Outcome, why reason.Text, down time.Duration) error {
	if r.journal.Target.Version == "" { // with the journal it was lost what was rolled to
		return nil
	}
	last := r.last()
	if r.recovering && last != nil && last.Tuple.Equal(r.journal.Target.Tuple) && last.Outcome == o &&
		(r.journal.Phase != Reverted || r.journal.Node == attemptNode(last.Attempt)) {
		return nil
	}
	return r.finish(r.journal.Target, o, why, strings.Join(r.lines, "; "), r.started, down)
}

// close prunes, and removes the journal: there is nothing left to finish.
func (r *roll) close(now contract.Build) error {
	trial := record.Optional[contract.Trial](r.State, layout.Trial)
	// it did not prove itself
	if trial != nil && trial.Version == r.journal.Target.Version && trial.Version != now.Version {
		if err := r.State.EndTrial(); err != nil {
			return err
		}
	}
	if err := r.State.Prune(); err != nil {
		r.Log.Warn(fmt.Sprintf("pruning sets: %s, ignoring", err), "component", r.State.Name)
	}
	if err := r.dropWayBack(); err != nil {
		r.Log.Warn(fmt.Sprintf("removing the files kept for a rollback: %s, ignoring", err), "component", r.State.Name)
	}
	return r.State.Disk.Remove(r.State.Path(layout.Journal))
}
