package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// A Slot is when a box acts on a promote.
type Slot struct {
	Label contract.Label `json:"label"`
	At    contract.Time  `json:"at"`
}

// Schedule returns when each box begins, if this is promoted at a given time. Every box computes the same for itself.
func (p Proposal) Schedule(at time.Time) []Slot {
	slots := make([]Slot, 0, p.Follow())
	for r := range p.Boxes() {
		label := contract.Label(r.Label)
		offset := contract.SpreadOffset(p.Spread, label, p.Component, contract.At(at))
		slots = append(slots, Slot{Label: label, At: contract.At(at.Add(offset))})
	}
	slices.SortFunc(slots, func(a, b Slot) int {
		return cmp.Or(a.At.Compare(b.At.Time), cmp.Compare(a.Label, b.Label))
	})
	return slots
}

// forgotten is how long a box may be silent before its platform no longer counts for
// NeededPlatforms.
const forgotten = 30 * 24 * time.Hour

// NeededPlatforms returns the platforms of the boxes that follow a component, or of all boxes
// if none does. It is empty if no box has reported yet.
func (o *Operator) NeededPlatforms(ctx context.Context, c contract.Component) ([]contract.Platform, error) {
	beats, err := o.deciding(ctx)
	if err != nil {
		return nil, err
	}
	var followers, all []contract.Platform
	for _, b := range beats {
		if age, _ := b.age(o.Now()); b.err != nil || age > forgotten {
			continue
		}
		all = append(all, b.Platform)
		if _, follows := b.Components[c]; follows {
			followers = append(followers, b.Platform)
		}
	}
	if len(followers) > 0 {
		all = followers
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// CanaryChannel is the channel on which releases are expected first.
const CanaryChannel contract.Channel = "canary"

// Had reports whether a version was ever promoted on a channel, as far as its pointer tells.
func (s Shown) Had(v contract.Version) bool {
	return slices.ContainsFunc(append([]contract.Release{s.Payload.Current}, s.Payload.History...),
		func(r contract.Release) bool { return r.Version == v })
}

// A Tally counts how far the boxes of a channel have come with its promote.
type Tally struct {
	Rows   []Row // of the channel
	Done   int   // run the new build
	Failed int   // refused it, put the old build back, or run it and are down
	Down   int   // of those that failed: they run it
	Proven int   // of those that failed by the release: accepted before it, so that nobody made them up for it
	Held   int   // wait until their owners allow updates again
	Left   int   // have not finished, and may
	Lost   int   // heartbeats that can't be read; their boxes may follow another channel
}

// String says how many boxes are updated, and counts the others by the state that
// `sluice status` shows.
func (t Tally) String() string {
	others := map[State]int{}
	for _, r := range t.Rows {
		switch {
		case r.State != Current:
			others[r.State]++
		case r.unfit != nil:
			others["with old values"]++
		}
	}
	text := fmt.Sprintf("%s of %s boxes updated", comma(t.Done), comma(len(t.Rows)))
	for _, s := range slices.Sorted(maps.Keys(others)) {
		text += fmt.Sprintf(", %s %s", comma(others[s]), s)
	}
	return text
}

// usualRoll is about how long a box needs from when it begins: to download, install, and pass the soak.
const usualRoll = time.Duration(contract.DefaultSoak) + 15*time.Second

// Begins returns when a box acts on a promote, if it hears of it at once.
func (r Row) Begins(p contract.Pointer) time.Time {
	return p.PromotedAt.Add(contract.SpreadOffset(time.Duration(p.Payload.Spread), contract.Label(r.Label), p.Component,
		p.PromotedAt))
}

// InOrder returns the rows as a person who waits wants them: what is blocked first, and then by when they begin.
func (t Tally) InOrder(p contract.Pointer) []Row {
	rows := slices.Clone(t.Rows)
	slices.SortStableFunc(rows, func(a, b Row) int {
		switch {
		case a.Blocked() == b.Blocked():
			return a.Begins(p).Compare(b.Begins(p))
		case a.Blocked():
			return -1
		}
		return 1
	})
	return ByHealth(rows)
}

// Remaining returns about how long the boxes that are not blocked will still need; 0 if nobody can tell.
func (t Tally) Remaining(p contract.Pointer, now time.Time) time.Duration {
	var last time.Time
	for _, r := range t.Rows {
		if r.Blocked() { // a window may open tomorrow, and a secret may never be set
			continue
		}
		if at := r.Begins(p); (r.State == Rolling || r.State == Waiting) && at.After(last) {
			last = at
		}
	}
	return max(0, last.Add(usualRoll).Sub(now))
}

// followEvery is how often Follow reads the heartbeats.
const followEvery = 2 * time.Second

// tallyOf counts how far the boxes of a channel have come with its current promote: see verdicts.
func tallyOf(rows []Row, p contract.Pointer, changes Parts) (n Tally) {
	for i := range rows {
		if rows[i].Component == "" {
			n.Lost++
		}
	}
	n.Rows = roomFor(rows, p.Target())
	for r, verdict := range verdicts(rows, p, changes) {
		n.Rows = append(n.Rows, r)
		switch verdict.Progress {
		case Done:
			n.Done++
		case Postponed:
			n.Held++
		case Unfinished:
			n.Left++
		case Failed:
			n.Failed++
			if r.down() {
				n.Down++
			}
		}
		if verdict.Blames && !r.New && r.accepted.Before(p.PromotedAt.Time) {
			n.Proven++
		}
	}
	return n
}

// A Followed is a promote whose boxes somebody waits for.
type Followed struct {
	Shown
	Rolls Parts // because of a new setup
	Tally Tally // the newest
	Over  bool  // all boxes have finished, too many have failed, or Err says why nobody can tell
	Err   error

	counted bool // the boxes were, at least once
}

// ErrSuperseded says that a promote is not the current one any more.
var ErrSuperseded = errors.New("can't tell how this one ended")

// Follow waits until every box has finished the promotes. One is over earlier if haltAfter accepted boxes
// have failed (0: no limit), or if there is another promote. It calls tell after each look, and stops when
// ctx ends. If the store is away for a while, it waits; if it never could be read, that is an error.
func (o *Operator) Follow(ctx context.Context, all []*Followed, haltAfter int, tell func()) {
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	for _, f := range all {
		f.Err = errors.New("could not read the state of the boxes in time")
	}
	for {
		rows, unread := o.Status(ctx)
		left := 0
		for _, f := range all {
			if !f.Over {
				o.look(ctx, f, rows, unread, haltAfter)
			}
			if !f.Over {
				left++
			}
		}
		tell()
		if left == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// look finds out how far the boxes have come with one promote.
func (o *Operator) look(ctx context.Context, f *Followed, rows []Row, unread error, haltAfter int) {
	current, err := o.Look(ctx, f.Target())
	switch err = cmp.Or(err, unread); {
	case err == nil && !current.PromotedAt.Equal(f.PromotedAt.Time):
		f.Over, f.Err = true, fmt.Errorf("%s on %s is now %s, by another promote: %w", f.Component, f.Channel,
			current.Payload.Current.Version, ErrSuperseded)
	case err == nil:
		counts := counting(rows) // a stranger would never take it
		rows = slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !counts(r) })
		f.Tally, f.Err = tallyOf(rows, f.Pointer, f.Rolls), nil
		f.counted = true
		f.Over = f.Tally.Left == 0 || haltAfter > 0 && f.Tally.Proven >= haltAfter
	case ctx.Err() != nil: // the last tally stands
	case errors.Is(err, store.ErrTransient), f.counted && mayPass(err):
		o.Tell(fmt.Sprintf("%s, trying again", err))
	default:
		f.Over, f.Err = true, err
	}
}

// mayPass reports whether a store that could be read may get over an error. A folder that is not mounted is missing or
// empty, credentials are renewed, and a replica catches up. Only a pointer that somebody has forged stays as it is.
func mayPass(err error) bool { return !refused(err) || outcome.CodeOf(err) == reason.Replay }
