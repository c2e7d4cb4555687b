// Package stage is root's gate to the unprivileged side. It takes one hinted
// input, gets the pointer by its own doing, checks everything again on a copy
// that only root can reach, and runs nothing.
//
// It is triggered by the marker requested; it reads the hint, the pointer and
// the verified tree through intake; it writes sets/<version>, seen.json,
// versions.json, staged.json and result.json, removes the tree, and raises staged, early enough
// for apply to start meanwhile. It has neither a network nor a way to the service manager.
package stage

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// A Stager stages what a hint asks for.
type Stager struct {
	State  record.State
	Log    *slog.Logger
	Status func(format string, args ...any)
	DryRun bool // everything in a scratch folder; no state moves
	Marked bool // a marker started this run, and not a person: whoever raised it may be an attacker
	// Plan, for a dry run, is shown what would be applied.
	Plan func(m contract.Manifest) error
	// Ask has the answer of the store put into a folder, where no service
	// manager has sluice-pointer@ do it: by hand, on another tree.
	Ask func(ctx context.Context, folder string) error
	// Now and Built say what expires: the box's clock, and the date of this build.
	Now   func() time.Time
	Built time.Time

	started time.Time
	conf    config.Component
}

// patience is how long a run may wait for the lock, and still use the pointer that was asked for before.
var patience = record.Fresh

// Run is one run of the service. It waits for the component's lock until ctx
// ends.
func (s *Stager) Run(ctx context.Context) error {
	s.started = time.Now()
	if s.Marked {
		if err := s.await(); err != nil {
			return err
		}
	}
	lock, busy := durable.Acquire(ctx, s.State.Path(layout.Lock))
	defer lock.Release()
	// A roll may have held the lock for minutes, and the operator may have taken back the next promote meanwhile. The
	// marker is still there, so the service manager starts stage again, with a new pointer.
	if busy == nil && s.Marked && time.Since(s.started) > patience {
		return nil
	}
	// Also if the lock can't be had, say on a disk that can only be read: stage would start again every second.
	// fetch asks again within a minute.
	if !s.DryRun {
		if _, err := intake.Take(s.State.Root, layout.DataOf, layout.Requested, string(s.State.Name)); err != nil {
			return err
		}
	}
	if busy != nil {
		return outcome.Defer(reason.IO, "%w", busy)
	}
	staged, err := s.locked(ctx)
	err = blame(err)
	if staged {
		err = errors.Join(err, s.wake())
	}
	return err
}

// verifyTime is how long a run waits for a verify that has woken it early. One that takes longer wakes stage again.
var verifyTime = time.Second

// await waits until verify has written what it asks for. It holds no lock: whoever captured verify could have it wait
// again and again.
func (s *Stager) await() error {
	verified, err := intake.OpenFolder(s.State.Path(layout.Verified))
	if err != nil {
		return err
	}
	defer verified.Close()
	marks, err := verified.Sub(layout.RequestMark.Below(layout.Verified))
	if err != nil {
		return err
	}
	defer marks.Close()
	working := filepath.Base(string(layout.Verifying))
	for end := time.Now().Add(verifyTime); marks.Has(working) && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	return nil
}

// wake has apply started, which waits for the lock that this run holds. Its start takes as long as copying many files,
// so it is woken before there is something for it to do.
func (s *Stager) wake() error {
	if s.DryRun {
		return nil
	}
	return intake.Raise(s.State.Path(layout.Staged))
}

// blame makes an end of what the disk did wrong, wherever that was.
func blame(err error) error {
	var e *outcome.Error
	if err == nil || errors.As(err, &e) || reason.OfDisk(err, "") == "" {
		return err
	}
	return onDisk(err)
}

// locked reports whether there is something for apply to do.
func (s *Stager) locked(ctx context.Context) (bool, error) {
	// A roll that is open can't go back to a damaged set: that is mended first.
	open, drift := s.State.Open(), record.Optional[contract.Drift](s.State, layout.Drift)
	recovery := outcome.Defer(reason.Interrupted, "a roll of %s is open: apply recovers it first", s.State.Name)
	if open && (drift == nil || !drift.SetDamaged) {
		return true, recovery
	}
	var err error
	if s.conf, err = config.LoadComponent(s.State.Root, s.State.Name); err != nil {
		return false, err
	}
	data, err := intake.OpenFolder(s.State.Path(layout.Verified))
	if err != nil {
		return false, err
	}
	defer data.Close()
	hint, err := s.hint(data)
	if errors.Is(err, fs.ErrNotExist) {
		s.Log.Info("nothing to stage", "component", s.State.Name, "why", "verify has asked for nothing yet")
		return false, nil
	}
	if err != nil {
		return false, err
	}
	p, set, err := s.pointer(ctx)
	if err != nil {
		return false, err
	}
	in, err := s.known(p, set)
	if err != nil {
		return false, err
	}
	action, why := decide.Request(in, hint)
	switch action {
	case decide.Wait:
		return false, outcome.Defer(reason.Store, "%s", why)
	case decide.Ignore:
		return false, outcome.Refuse(reason.Replay, "%s", why)
	case decide.Mend:
		return open, s.mend(data, in.Applied.Build)
	}
	if open {
		return true, recovery
	}
	// Also of what has ended, or expired: nothing older is taken in its place.
	if err := s.see(p, *in.Seen); err != nil {
		return false, err
	}
	staged := false
	switch action {
	case decide.Nothing:
		s.Log.Info("nothing to stage", "component", s.State.Name, "version", p.Payload.Current.Version, "why", why)
		return false, nil
	case decide.Noop:
		if err := s.whole(in.Applied.Build); err != nil {
			return false, err // drift.json tells of it: of this promote there is nothing to say yet
		}
		err = errNoted
		if s.needsApply(p, in) && s.expired(set, p, in.Seen) == nil {
			err = s.saveStaged(p, in.Applied.ManifestSHA256)
			staged = err == nil
		}
	default:
		if wait := decide.Rest(in.Result, p.Tuple(), time.Now()); wait > 0 && s.Marked {
			s.Log.Info("asked again too soon", "component", s.State.Name, "version", p.Payload.Current.Version, "wait", wait)
			return false, nil
		}
		// Only of what is to be installed. How a promote has ended is not forgotten
		// because its pointer expires.
		if err = s.expired(set, p, in.Seen); err == nil {
			staged, err = s.accept(data, p, in)
		}
	}
	if brought(staged, err) && !s.DryRun {
		proved, perr := s.prove()
		staged, err = staged || proved, errors.Join(err, perr)
	}
	return staged, s.record(p, err)
}

// known is what root knows for its decision, with the watermarks that count under the
// trust document that vouched for p.
func (s *Stager) known(p trust.Pointer, set trust.Set) (decide.In, error) {
	in, err := s.State.Known(s.report)
	in.Pointer, in.Channel, in.Config = &p.Pointer, p.Channel, s.conf.Digest
	if err != nil {
		return in, err
	}
	if in.Seen != nil {
		in.Seen = s.atLeast(set.Counting(s.State.Name, in.Seen))
		return in, nil
	}
	var promotes []contract.Tuple
	if in.Applied != nil {
		promotes = append(promotes, in.Applied.Tuple)
	}
	if in.Result != nil {
		promotes = append(promotes, in.Result.Tuple)
	}
	staged, err := record.Intact[contract.Staged](s.State, layout.StagedRecord)
	if err != nil {
		return in, err
	}
	if staged != nil {
		promotes = append(promotes, staged.Tuple)
	}
	floor := decide.Floor(set.Number, promotes...)
	in.Seen = s.atLeast(set.Counting(s.State.Name, &floor))
	if s.DryRun || len(floor.Channels) == 0 {
		return in, nil
	}
	return in, s.State.Save(layout.Seen, floor) // so that it counts until the trust moves, and no longer
}

// atLeast raises the watermark of the channel to what the operator knew when he let boxes follow it: the
// store could otherwise show an old release to a box that is new there.
func (s *Stager) atLeast(seen *contract.Seen) *contract.Seen {
	if s.conf.Floor.After(decide.Watermark(seen, s.conf.Channel).Time) {
		seen.Channels[s.conf.Channel] = contract.Water{PromotedAt: s.conf.Floor,
			Vouched: contract.Vouched{KeyIDs: []string{}}}
	}
	return seen
}

// brought reports whether this promote was brought to its end here: root has
// what it needs to decide, and did. Not: what the unprivileged side handed over
// was wrong.
func brought(staged bool, err error) bool {
	var e *outcome.Error
	if !errors.As(err, &e) {
		return staged
	}
	switch e.Code {
	case reason.Needs, reason.UpgradeNeeded, reason.NoSpace, reason.Expired:
		return true
	}
	return e.Outcome == outcome.Noted || e.Outcome == outcome.Refused
}

// expired says that nothing is installed from this pointer any more.
func (s *Stager) expired(set trust.Set, p trust.Pointer, seen *contract.Seen) error {
	now := decide.Now(s.Now(), s.Built, append(set.Times(s.State.Name, seen), p.PromotedAt, p.Payload.RefreshedAt)...)
	if err := set.Expired(now); err != nil {
		return err
	}
	return p.Expired(now)
}

// prove notes, if the pipeline that runs is on trial, that its own fetch, verify
// and stage have brought a request to its end. Apply has its part to show, and
// ends the trial: it is to be told.
func (s *Stager) prove() (tell bool, _ error) {
	trial, applied := record.Optional[contract.Trial](s.State, layout.Trial),
		record.Optional[contract.Applied](s.State, layout.Applied)
	if s.State.Name != layout.Pipeline || trial == nil || applied == nil || trial.Version != applied.Version {
		return false, nil
	}
	trial.Proved = true
	return true, s.State.Save(layout.Trial, *trial)
}

func (s *Stager) report(err error) { s.Log.Error(err.Error(), "component", s.State.Name) }

// hint reads the one file that root reads from the unprivileged side. If there is none, the error is
// fs.ErrNotExist. A bad one is only logged: it could be anybody's.
func (s *Stager) hint(data *intake.Folder) (contract.Hint, error) {
	uid, err := s.State.Root.UID(layout.UserVerify)
	if err != nil {
		return contract.Hint{}, err
	}
	raw, err := data.Read(layout.Hint.Below(layout.Verified), uid, contract.MaxHint)
	if errors.Is(err, fs.ErrNotExist) {
		return contract.Hint{}, err
	}
	if errors.Is(err, intake.ErrBusy) {
		return contract.Hint{}, outcome.Defer(reason.BadHint, "%w", err)
	}
	if err != nil {
		return contract.Hint{}, outcome.Refuse(reason.BadHint, "%w", err)
	}
	h, err := contract.Spoken.DecodeHint(raw)
	if err != nil {
		return h, outcome.Refuse(reason.BadHint, "%w", err)
	}
	return h, nil
}

// pointer gets the pointer by root's own doing: sluice-pointer@ has got it, as a
// third user, at most record.Fresh before this run began. By hand, on another tree, the same program runs as
// a child. It returns what vouched for it too.
func (s *Stager) pointer(ctx context.Context) (p trust.Pointer, set trust.Set, _ error) {
	folder, name := filepath.Dir(s.State.Path(layout.PointerRun)), string(s.State.Name)
	if s.Ask != nil {
		scratch, err := os.MkdirTemp("", "sluice-pointer-")
		if err != nil {
			return p, set, err
		}
		defer os.RemoveAll(scratch)
		if err := s.Ask(ctx, filepath.Join(scratch, name)); err != nil {
			return p, set, err
		}
		folder = scratch
	}
	in, err := s.State.Answers(folder)
	if err != nil {
		return p, set, err
	}
	defer in.Close()
	p, set, err = s.State.Answer(in, s.conf.Channel, func(next trust.Set, raw []byte) error {
		if s.DryRun {
			return nil
		}
		s.Log.Info("trust moves", "component", s.State.Name, "number", next.Number)
		return s.State.Disk.WriteFile(s.State.Root.TrustFile(string(s.State.Name), next.Number), raw, 0o644)
	})
	// An answer is never read twice.
	if rerr := in.Remove(record.AnswerName); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		return p, set, rerr
	}
	return p, set, err
}

// AskChild runs `fetch pointer`, which stands beside this program.
func (s *Stager) AskChild(ctx context.Context, folder string) error {
	if err := os.Mkdir(folder, 0o700); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(filepath.Dir(self), "fetch"), "pointer", "-root", string(s.State.Root),
		"-component", string(s.State.Name))
	// With an inherited INVOCATION_ID, fetch could take the folder for that of another service.
	cmd.Env = append(os.Environ(), "RUNTIME_DIRECTORY="+folder, "INVOCATION_ID=")
	if out, err := cmd.CombinedOutput(); err != nil {
		return outcome.Defer(reason.Store, "%s: %w", string(out[:min(len(out), contract.MaxReason)]), err)
	}
	return nil
}

// record writes result.json for a tuple that root has verified, if staging it
// ended here. A set that is staged has no result yet: apply writes it.
func (s *Stager) record(p trust.Pointer, err error) error {
	err = blame(err)
	var e *outcome.Error
	if !errors.As(err, &e) || s.DryRun {
		return err
	}
	why := e.Reason().Text()
	if e.Outcome == outcome.Noted {
		why, err = "", nil
	}
	r := contract.Result{Tuple: p.Tuple(), Outcome: e.Outcome, Reason: why, Config: s.conf.Digest,
		At: contract.At(time.Now()), TookMS: time.Since(s.started).Milliseconds(), DownMS: -1}
	s.Log.Info("ended", "component", s.State.Name, "version", r.Version, "outcome", r.Outcome, "reason", r.Reason)
	return errors.Join(err, s.State.Conclude(r, ""))
}
