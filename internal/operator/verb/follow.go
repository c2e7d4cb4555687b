package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
)

// followEvery is how often the heartbeats are read while a promote is followed.
const followEvery = 2 * time.Second

// A Followed is a promote whose boxes the command waits for.
type Followed struct {
	repo.Head
	Parts     status.Parts // the components that it changes, if it promotes a setup
	HaltAfter int          // accepted boxes whose failure ends the waiting; 0: no limit
	MayHalt   bool         // then it is rolled back

	Tally  status.Tally // the newest
	Ending Ending       // "" until it is over
	Err    error        // why nobody can tell how it is, or why a halt has failed
	Back   repo.Head    // where a halt has gone

	Rollout *status.Rollout // the newest, if it has waves or is paused

	counted  bool // the boxes were, at least once
	fresh    bool // in the last poll
	repeats  bool // the release was current before this command, so it may be halted only if boxes have yet to take it
	finished bool // its rollout can be signed as complete
}

// An Ending says how following a promote has ended.
type Ending string

// The endings.
const (
	EndingDone       Ending = "done"        // every box runs it, or is held
	EndingFailed     Ending = "failed"      // some could not take it
	EndingHalted     Ending = "halted"      // so many that it was rolled back
	EndingHaltFailed Ending = "halt-failed" // that rollback has failed
	EndingLate       Ending = "late"        // some have not finished in time, or can't be heard
	EndingNoBoxes    Ending = "no-boxes"    // none follows the channel
	EndingSuperseded Ending = "superseded"  // another promote has taken its place
	EndingStopped    Ending = "stopped"     // the caller has stopped waiting
	EndingUnknown    Ending = "unknown"     // the store can't be read
)

// ErrSuperseded says that a promote is not the current one any more.
var ErrSuperseded = errors.New("can't tell how this one ended")

// An Observer hears how far the boxes are, after each poll. notice is what else there is to know, or "".
type Observer func(all []*Followed, notice string)

// Follow waits for the boxes of all that a plan has promoted, or has found promoted, as its guard says. Without a guard
// it returns nothing.
func (r Result) Follow(ctx context.Context, observe Observer) []*Followed {
	p := r.plan
	guard := r.plan.Rollout.Guard
	if !guard.Follows() {
		return nil
	}
	var all []*Followed
	for _, head := range slices.Concat(r.Promoted, p.resumes) {
		f := &Followed{Head: head, Parts: p.parts, HaltAfter: guard.HaltAfter, MayHalt: guard.HaltAfter > 0}
		if f.MayHalt {
			p.limitHalt(ctx, f)
		}
		all = append(all, f)
	}
	if len(all) > 0 {
		Follow(ctx, p.snapshot.Repo, all, p.Rollout, observe)
	}
	return all
}

// Follow polls until each promote has an Ending. If the store is away for a while, it waits.
func Follow(ctx context.Context, r *repo.Repo, all []*Followed, rollout Rollout, observe Observer) {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	deadline := time.AfterFunc(rollout.Guard.Timeout, cancel)
	defer deadline.Stop()
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	notice := ""
	r = r.WithNotice(func(text string) { notice = text }) // the observer may be drawing where it would go
	for _, f := range all {
		f.Err = cmp.Or(f.Err, errors.New("could not read the state of the boxes in time"))
	}
	for {
		Poll(limited, r, all)
		longest := time.Duration(-1)
		for _, f := range all {
			if f.Ending == EndingDone {
				f.complete(ctx, r)
			}
			if wait := f.untilLastTurn(time.Now()); rollout.Guard.Patient && wait >= 0 && limited.Err() == nil {
				longest = max(longest, wait)
			}
		}
		if longest >= 0 {
			deadline.Reset(longest + rollout.Guard.Timeout)
		}
		observe(all, notice)
		notice = ""
		for _, f := range all { // at once: others may take long
			if f.Ending == EndingFailed && f.MayHalt && f.failedEnough() {
				f.halt(ctx, r, rollout)
			}
		}
		if !slices.ContainsFunc(all, func(f *Followed) bool { return f.Ending == "" }) {
			return
		}
		select {
		case <-tick.C:
		case <-limited.Done():
			for _, f := range all {
				if f.giveUp(ctx.Err() != nil); f.Ending == EndingLate {
					f.complete(ctx, r)
				}
			}
			return
		}
	}
}

// Poll takes a snapshot, and finds out how far the boxes have come with the promotes that have not ended.
func Poll(ctx context.Context, r *repo.Repo, all []*Followed) {
	s, err := r.Snapshot(ctx)
	var rows []status.Row
	if err == nil {
		rows, err = s.Rows(ctx)
		trusted := status.Trusted(rows) // a made-up box would never take a promote
		rows = slices.DeleteFunc(rows, func(r status.Row) bool { return !trusted(r) })
	}
	for _, f := range all {
		if f.Ending != "" {
			continue
		}
		current := f.Head
		err := err
		if err == nil {
			current, err = s.Head(ctx, f.Target())
		}
		f.fresh = false
		var rollout *status.Rollout
		if err == nil && status.HasRollout(current.Pointer) {
			rollout = new(status.Rollout)
			*rollout, err = s.Rollout(ctx, current.Pointer, rows)
		}
		switch {
		case err == nil:
			f.count(r, current, rollout, rows)
		case ctx.Err() != nil: // the last tally stands
		case errors.Is(err, store.ErrTransient), f.counted && mayPass(err):
			r.Notice(fmt.Sprintf("%s, trying again", err))
		default:
			f.Ending = EndingUnknown
			f.Err = err
		}
	}
}

// mayPass reports whether a store that could be read may get over an error. A folder that is not mounted is missing or
// empty, credentials are renewed, and a replica catches up. Only a forged document stays as it is.
func mayPass(err error) bool { return !outcome.IsRefused(err) || outcome.CodeOf(err) == reason.Replay }

// count takes in what the store shows now.
func (f *Followed) count(r *repo.Repo, current repo.Head, rollout *status.Rollout, rows []status.Row) {
	if !current.PromotedAt.Equal(f.PromotedAt.Time) {
		f.Ending = EndingSuperseded
		f.Err = fmt.Errorf("%s on %s is now %s, by another promote: %w", f.Component, f.Channel,
			current.Payload.Current.Version, ErrSuperseded)
		return
	}
	f.Head = current // it may have been paused, or refreshed
	f.Rollout = rollout
	f.finished = rollout != nil && finished(f.Pointer, *rollout, rows)
	f.Tally = status.TallyOf(rows, f.Pointer, f.Parts)
	f.Err = nil
	if !f.counted && f.repeats && f.MayHalt && f.Tally.Done == len(f.Tally.Rows) {
		f.disarm(r)
	}
	f.counted = true
	f.fresh = true
	rolls := slices.ContainsFunc(f.Tally.Rows, func(r *status.Row) bool { return r.State == status.Rolling })
	switch {
	case f.Stopped() && (f.MayHalt || !rolls):
		f.Ending = EndingFailed
	case f.Tally.Left == 0 || f.failedEnough():
		f.Ending = endingOf(f.Tally)
	}
}

// Stopped reports whether so many witnesses have failed that no more boxes begin.
func (f *Followed) Stopped() bool {
	return f.Rollout != nil && f.Rollout.State == status.RolloutStopped
}

// untilLastTurn returns how long it is at least until the last box may begin; negative if that time has passed, or if
// nobody should wait for it.
func (f *Followed) untilLastTurn(now time.Time) time.Duration {
	guards := f.HaltAfter > 0
	switch {
	case f.Ending != "", !f.fresh: // a store that stays away must not keep the command for ever
		return -1
	case f.Rollout == nil && guards:
		return status.LastTurn(&f.Pointer).Sub(now)
	case f.Rollout == nil:
		return -1
	case f.Rollout.State == status.RolloutOpen:
		return f.Rollout.Since.Add(time.Duration(f.Payload.Spread)).Sub(now)
	case f.Rollout.State == status.RolloutRunning || guards:
		return 0
	}
	return -1
}

// complete signs a finished rollout as complete, so that a box which comes later needs no witness.
func (f *Followed) complete(ctx context.Context, r *repo.Repo) {
	if !f.finished {
		return
	}
	f.finished = false
	if _, err := r.Revise(ctx, f.Head, repo.Revision{Open: true}); err != nil {
		r.Notice(fmt.Sprintf("warning: the rollout is not signed as complete, which 'sluice refresh' can do: %s", err))
	}
}

// giveUp ends a promote that nobody waits for any longer.
func (f *Followed) giveUp(stopped bool) {
	switch {
	case f.Ending != "":
	case stopped:
		f.Ending = EndingStopped
	case f.Err != nil:
		f.Ending = EndingUnknown
	default:
		f.Ending = endingOf(f.Tally)
	}
}

func endingOf(t status.Tally) Ending {
	switch {
	case len(t.Rows) == 0:
		return EndingNoBoxes
	case t.Failed > 0:
		return EndingFailed
	case t.Lost+t.Left > 0:
		return EndingLate
	}
	return EndingDone
}

// Settled reports whether every box has finished with the promote, so that none can fail any more.
func (f *Followed) Settled() bool {
	return f.Err == nil && len(f.Tally.Rows) > 0 && f.Tally.Left+f.Tally.Lost == 0
}
