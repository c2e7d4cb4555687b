package apply

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/intake"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/internal/trust"
)

// LockWait is how long a run that a path unit started waits for the
// component's lock; then it raises its marker again and leaves.
const LockWait = time.Minute

// An Applier applies, or recovers, one component.
type Applier struct {
	State   record.State
	Manager systemd.Manager
	Box     config.Box
	Log     *slog.Logger
	Status  func(format string, args ...any)
	Now     func() time.Time // what records are stamped with; no deadline reads it
	Again   bool             // by hand: try a promote that has ended here
	Urgent  bool             // by hand: whatever the box's window
	Auto    bool             // nobody asked for this run by hand
	Leaving bool             // the whole box leaves its deployment: what needs a component goes, too
	Purge   bool             // with a component go the folders that its units declare

	conf      config.Component
	aftermath *decide.Aftermath  // of the good build, when this run began to roll
	revalues  bool               // this run gives the good build other values: how that ends is no promote's end
	withData  []contract.Version // what is staged goes back from these with its data
	read      struct {           // the good set that was read before this run had the lock
		manifest contract.Digest
		begun    time.Time
	}
}

// Run is one run of the service: it applies what stage has staged. It waits
// for the component's lock until locks ends.
func (a *Applier) Run(ctx, locks context.Context) error {
	lock, err := a.acquire(locks)
	defer lock.Release()
	if errors.Is(err, durable.ErrBusy) { // heal may have started this run without a marker
		return errors.Join(outcome.Defer(reason.Interrupted, "%w", err), intake.Raise(a.State.Path(layout.Staged)))
	}
	// Not before this run has the lock: stage raises the marker early, and holds the lock until all is there.
	_, terr := intake.Take(a.State.Root, layout.OptOf, layout.Staged, string(a.State.Name))
	if err = errors.Join(err, terr); err != nil {
		return err
	}
	if a.Box, err = config.LoadBox(a.State.Root); err != nil {
		return err
	}
	if a.State.Open() {
		a.Log.Warn("a roll is open: recovering it first", "component", a.State.Name)
		if err := a.recover(ctx, lock, false); err != nil {
			return err
		}
	}
	if config.Gone(a.State.Root, a.State.Name) {
		if err := config.MayRoll(a.State.Root, a.State.Name, a.Urgent, a.Now()); err != nil {
			return err // heal has it tried again
		}
		return a.remove(ctx, lock)
	}
	if a.conf, err = config.LoadComponent(a.State.Root, a.State.Name); err != nil {
		return err
	}
	if err := a.endTrial(ctx); err != nil {
		return err
	}
	err = errors.Join(a.rollNext(ctx, lock), a.endRepromote(ctx, lock))
	// heal may have judged a setup that came meanwhile by records which this run has replaced since.
	if conf, confErr := config.LoadComponent(a.State.Root, a.State.Name); confErr == nil && conf.Digest != a.conf.Digest {
		a.wake(a.State)
	}
	return err
}

// rollNext rolls to what is staged. If that is not wanted, or fails, it gives the good build its new values.
func (a *Applier) rollNext(ctx context.Context, lock *durable.Lock) error {
	var errs []error
	for _, next := range []func() (contract.Build, string, error){a.staged, a.revalued} {
		b, why, err := next()
		switch {
		case err != nil:
			err = a.ends(b, err, time.Now())
		case why != "":
			a.Log.Info("nothing to apply", "component", a.State.Name, "version", b.Version, "why", why)
		default:
			if err = a.roll(ctx, lock, b); err == nil || a.State.Open() {
				return errors.Join(append(errs, err)...)
			}
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// tick is how much older than it is a change of a file may look: the kernel dates it by its last tick.
const tick = 10 * time.Millisecond

// readAhead is how many bytes of a good set apply reads before it has the lock. A bigger set takes longer than what it
// waits for, and would be read twice.
const readAhead = 256 << 20

// acquire waits for the component's lock. Usually stage has it, and copies a release. Meanwhile this run reads the good
// set, for which the roll would wait otherwise.
func (a *Applier) acquire(locks context.Context) (*durable.Lock, error) {
	at := a.State.Path(layout.Lock)
	if a.Auto {
		now, cancel := context.WithCancel(locks)
		cancel()
		if lock, err := durable.Acquire(now, at); !errors.Is(err, durable.ErrBusy) {
			return lock, err
		}
		a.readGood()
	}
	return durable.Acquire(locks, at)
}

func (a *Applier) readGood() {
	good := record.Optional[contract.Applied](a.State, layout.Applied)
	if good == nil {
		return
	}
	set, begun := a.State.Set(good.Version), time.Now().Add(-tick)
	if m, _, err := record.Manifest(set); err != nil || m.Size() > readAhead {
		return
	}
	if _, err := record.CheckSet(set, good.ManifestSHA256); err == nil {
		a.read.manifest, a.read.begun = good.ManifestSHA256, begun
	}
}

// checkGood checks the good set, and reads all of it: the disk may have lost some since it was staged, and the box may
// have to go back to it.
func (a *Applier) checkGood(set string, want contract.Digest) (contract.Manifest, error) {
	if want == a.read.manifest {
		return record.CheckSince(set, want, a.read.begun)
	}
	return record.CheckSet(set, want)
}

// staged returns what is staged, or why the box is not to roll to it.
func (a *Applier) staged() (b contract.Build, why string, _ error) {
	a.revalues, a.withData = false, nil
	staged, ok, err := record.LoadOrQuarantine[contract.Staged](a.State, layout.StagedRecord, a.report)
	if err != nil || !ok {
		return b, "nothing is staged", err
	}
	if why, err = a.outdated(&staged); why == "" && err == nil {
		// Last: a held box has checked all that can be checked.
		err = config.MayRoll(a.State.Root, a.State.Name, a.Urgent || staged.Urgent, a.Now())
	}
	a.withData = staged.WithData
	return staged.Build, why, err
}

// revalued returns the good build with the values that are promoted for it now, or why it is not to
// get them.
func (a *Applier) revalued() (b contract.Build, why string, _ error) {
	a.revalues, a.withData = true, nil
	in, err := a.State.Known(a.report)
	if err != nil || in.Applied == nil {
		return b, "nothing runs", err
	}
	in.Config, b = a.conf.Digest, in.Applied.Build
	if b.Values, err = a.values(b); err != nil {
		return b, "", err
	}
	if a.Again {
		in.Result = nil
	}
	action, why := decide.Revalue(in, b.Values)
	if action == decide.Update {
		return b, "", a.State.MayRevalue(a.Urgent, a.Now())
	}
	if in.Applied.Same(b) { // somebody has set the old ones again
		err = a.State.Revalued(contract.Result{Outcome: outcome.Applied}, "")
	}
	return b, why, err
}

// values returns the digest of the values that a build would have now. Of a damaged set the roll
// tells.
func (a *Applier) values(b contract.Build) (contract.Digest, error) {
	m, _, err := record.Manifest(a.State.Set(b.Version))
	if err != nil {
		return b.Values, nil
	}
	file, digest, err := m.Environment(a.conf.Values)
	if err == nil {
		err = node.CheckSecrets(a.State, file)
	}
	if err != nil {
		return "", err
	}
	return digest, nil
}

func (a *Applier) report(err error) { a.Log.Error(err.Error(), "component", a.State.Name) }

// outdated says why what is staged is not to be applied, or "". The trust may have moved
// since it was staged: what was signed with a stolen key ends here.
func (a *Applier) outdated(staged *contract.Staged) (string, error) {
	set, err := a.State.Trust()
	if err != nil {
		return "", err
	}
	in, err := a.State.Known(a.report)
	if err != nil {
		return "", err
	}
	in.Seen, in.Channel, in.Config = set.Counting(a.State.Name, in.Seen), a.conf.Channel, a.conf.Digest
	if a.Again || decide.Freed(in, a.State.LastRemoval(a.Now())) { // however it has ended
		in.Result = nil
	}
	var missing error
	staged.Values, missing = a.values(staged.Build)
	// First: what has been applied stays, whoever signed it.
	if action, why := decide.Promote(in, staged.Build); action != decide.Update {
		return why, nil
	}
	target := contract.Target{Component: a.State.Name, Channel: staged.Channel}
	if !set.Counts(target, staged.Vouched) {
		return "", outcome.Defer(reason.BadSignature, "the keys that signed the promote of %s are no longer trusted, "+
			"as of trust document %d", staged.Version, set.Number)
	}
	// It may have waited here for weeks.
	now := decide.Now(a.Now(), time.Time{}, set.Times(a.State.Name, in.Seen)...)
	return "", cmp.Or(set.Expired(now), trust.Expired(target, staged.ExpiresAt, now), missing)
}

// good returns the build to go back to: one that passed a gate on this box, and
// never another (I3); none on a first install. Without an
// applied.json that can be read, the good link decides.
func (a *Applier) good() (*contract.Build, error) {
	applied, ok, err := record.LoadOrQuarantine[contract.Applied](a.State, layout.Applied, a.report)
	if err != nil {
		return nil, err
	}
	if ok {
		return &applied.Build, nil
	}
	target, err := os.Readlink(a.State.Path(layout.Good))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	version := contract.Version(filepath.Base(target))
	if _, err := os.Lstat(a.State.Set(version)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil // the build is lost with its record: there is nothing to go back to
	}
	_, digest, err := record.Manifest(a.State.Set(version))
	if err != nil {
		return nil, err
	}
	b := contract.Build{Tuple: contract.Tuple{Channel: a.conf.Channel, Version: version}, ManifestSHA256: digest,
		Values: a.State.Environment()}
	return &b, a.State.Save(layout.Applied, contract.Applied{Schema: contract.One, Build: b, At: contract.At(a.Now())})
}

// load reads the set of a build, and checks it against its manifest: by checkGood, or record.CheckStaged.
func (a *Applier) load(b *contract.Build, check func(string, contract.Digest) (contract.Manifest, error)) (node.Build,
	error) {
	m, err := check(a.State.Set(b.Version), b.ManifestSHA256)
	if err != nil {
		return node.Build{}, err
	}
	return a.built(m, b), nil
}

// built returns a build whose manifest has been read. Values that are lost count as none: nobody
// could bring them back, and no roll must wait for that.
func (a *Applier) built(m contract.Manifest, b *contract.Build) node.Build {
	out, err := node.New(a.State, m, *b)
	if err != nil {
		a.report(err)
		b.Values = ""
		out, _ = node.New(a.State, m, *b)
	}
	return out
}

// finish writes result.json for a build, after everything else but the
// journal.
func (a *Applier) finish(b contract.Build, o outcome.Outcome, why reason.Text, lines string, started time.Time,
	down time.Duration) error {
	// Recovery goes on without a configuration, and a record needs a digest.
	conf := cmp.Or(a.conf.Digest, contract.Sum(nil))
	r := contract.Result{Tuple: b.Tuple, Values: b.Values, Outcome: o, Reason: why, Config: conf,
		At: contract.At(a.Now()), TookMS: time.Since(started).Milliseconds(), DownMS: down.Milliseconds()}
	if down < 0 {
		r.DownMS = -1
	}
	var err error
	switch {
	case a.revalues:
		err = a.State.Revalued(r, lines)
	case a.aftermath != nil:
		err = a.State.ConcludeAfter(*a.aftermath, r, lines)
	default:
		err = a.State.ConcludeAfter(a.State.Aftermath(), r, lines)
	}
	if err != nil {
		return err
	}
	a.Log.Info("ended", "component", a.State.Name, "version", b.Version, "outcome", o, "reason", why)
	a.Status("%s %s: %s", a.State.Name, b.Version, o)
	return nil
}

// ends records how a promote ended before anything was changed, and returns
// the error that says so.
func (a *Applier) ends(b contract.Build, err error, started time.Time) error {
	var e *outcome.Error
	if !errors.As(err, &e) {
		return err
	}
	return errors.Join(err, a.finish(b, e.Outcome, e.Reason().Text(), "", started, -1))
}
