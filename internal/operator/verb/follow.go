package verb

import (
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

	counted bool // the boxes were, at least once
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
		// Boxes can't send a channel back any further than to what the promote has replaced: a compromised one says that
		// it failed, whatever was promoted.
		repeated := p.repeats || head.Payload.Audit[0].From == string(head.Payload.Current.Version) ||
			slices.ContainsFunc(p.Skips, func(s Skip) bool { return s.Head.Target() == head.Target() })
		f := &Followed{Head: head, Parts: p.parts, HaltAfter: guard.HaltAfter, MayHalt: guard.HaltAfter > 0 && !repeated}
		if guard.HaltAfter > 0 && repeated {
			p.snapshot.Notice(fmt.Sprintf("warning: %s was promoted before, so -halt-after only tells of failures, and "+
				"rolls nothing back", status.ReleaseName(head.Pointer)))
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
	limited, cancel := context.WithTimeout(ctx, rollout.Guard.Timeout)
	defer cancel()
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	notice := ""
	r = r.WithNotice(func(text string) { notice = text }) // the observer may be drawing where it would go
	for _, f := range all {
		f.Err = errors.New("could not read the state of the boxes in time")
	}
	for {
		Poll(limited, r, all)
		observe(all, notice)
		notice = ""
		for _, f := range all { // at once: others may take long
			if f.Ending == EndingFailed && f.MayHalt && f.Tally.Proven >= f.HaltAfter {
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
				f.giveUp(ctx.Err() != nil)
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
		switch {
		case err == nil:
			f.count(current, rows)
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
func (f *Followed) count(current repo.Head, rows []status.Row) {
	if !current.PromotedAt.Equal(f.PromotedAt.Time) {
		f.Ending = EndingSuperseded
		f.Err = fmt.Errorf("%s on %s is now %s, by another promote: %w", f.Component, f.Channel,
			current.Payload.Current.Version, ErrSuperseded)
		return
	}
	f.Tally = status.TallyOf(rows, f.Pointer, f.Parts)
	f.Err = nil
	f.counted = true
	if f.Tally.Left == 0 || f.HaltAfter > 0 && f.Tally.Proven >= f.HaltAfter {
		f.Ending = endingOf(f.Tally)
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

// halt rolls a promote back.
func (f *Followed) halt(ctx context.Context, r *repo.Repo, rollout Rollout) {
	f.Back, f.Err = r.Rollback(ctx, f.Head,
		repo.Rollback{To: status.Back(f.Pointer, f.Tally.Rows), Urgent: rollout.Urgent, Strand: rollout.Strand})
	f.Ending = EndingHalted
	if f.Err != nil {
		f.Ending = EndingHaltFailed
	}
}

// Settled reports whether every box has finished with the promote, so that none can fail any more.
func (f *Followed) Settled() bool {
	return f.Err == nil && len(f.Tally.Rows) > 0 && f.Tally.Left+f.Tally.Lost == 0
}
