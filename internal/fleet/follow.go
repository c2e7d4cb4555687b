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
	"sluice/internal/decide"
	"sluice/internal/outcome"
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
		slots = append(slots, Slot{label, contract.At(at.Add(decide.Offset(p.Spread, label, p.Component, contract.At(at))))})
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
	Failed int   // refused it, or put the old build back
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

// underway are what a box waits for that takes a promote as it should.
var underway = []string{CodeUnseen, CodeSpread, CodeBundle, CodeAsked}

// Stopped reports whether a box waits for something else than its turn.
func (r Row) Stopped() bool {
	return r.again || r.State == Waiting && !slices.Contains(underway, r.Code())
}

// usualRoll is about how long a box needs from when it begins: to download, install, and pass the soak.
const usualRoll = time.Duration(contract.DefaultSoak) + 15*time.Second

// Begins returns when a box acts on a promote, if it hears of it at once.
func (r Row) Begins(p contract.Pointer) time.Time {
	return p.PromotedAt.Add(decide.Offset(time.Duration(p.Payload.Spread), contract.Label(r.Label), p.Component,
		p.PromotedAt))
}

// InOrder returns the rows as a person who waits wants them: what needs him first, and then by when they begin.
func (t Tally) InOrder(p contract.Pointer) []Row {
	rows := slices.Clone(t.Rows)
	slices.SortStableFunc(rows, func(a, b Row) int {
		switch {
		case a.Stopped() == b.Stopped():
			return a.Begins(p).Compare(b.Begins(p))
		case a.Stopped():
			return -1
		}
		return 1
	})
	return ByMatter(rows)
}

// Remaining returns about how long the boxes will still need; 0 if nobody can tell.
func (t Tally) Remaining(p contract.Pointer, now time.Time) time.Duration {
	var last time.Time
	for _, r := range t.Rows {
		if at := r.Begins(p); (r.State == Rolling || r.State == Waiting) && at.After(last) {
			last = at
		}
	}
	return max(0, last.Add(usualRoll).Sub(now))
}

// followEvery is how often Follow reads the heartbeats.
const followEvery = 2 * time.Second

// An end is how far a component of a box has come with what was promoted.
type end int

// The ends; the worst is last.
const (
	done    end = iota // it has it
	waits              // its owner has stopped updates, and decides when that ends
	left               // it has not finished, and may
	refuses            // it refused it, or put the old build back
)

// end returns how far a row has come with a version.
func (r Row) end(current string) end {
	switch r.State {
	case Current, Changed:
		return done
	case Down, Looping, Drifted: // since then
		if r.Running == current {
			return done
		}
	case RolledBack, RollbackFailed, Refused:
		if !r.again {
			return refuses
		}
	case Held:
		return waits
	}
	return left
}

// setUp returns how far a component has come with a new setup that its box knows since a time, by the clock of
// the box. If only its values change, a release that fails is no matter: what runs in its place has them, too.
func (r Row) setUp(since contract.Time, values bool) end {
	e := r.end(r.Target)
	if values && e == refuses && r.Running != "" {
		switch {
		case r.untried && r.held:
			return waits
		case r.untried:
			return left
		}
		e = done
	}
	if e != done || r.unfit == nil {
		if r.State == Waiting && r.Code() == CodeNoPointer {
			return done // there is nothing to wait for
		}
		return e
	}
	switch word := r.unfit.Word(); {
	case word == outcome.Held:
		return waits
	case r.unfit.Outcome == outcome.Deferred && (r.unfit.At.Before(since.Time) || word != outcome.Values &&
		word != outcome.Needs): // that was about the values before, or it is tried again
		return left
	}
	return refuses
}

// tallyOf counts how far the boxes of a channel have come with its current promote. rows are those of all
// boxes. If that is a new setup, a box has come as far as the last of the components that roll because of it: its
// row stands for the box.
func tallyOf(rows []Row, p contract.Pointer, rolls Parts) (n Tally) {
	rolling := map[string][]Row{} // by box
	for _, r := range rows {
		if _, rolls := rolls[contract.Component(r.Component)]; rolls {
			rolling[r.Label] = append(rolling[r.Label], r)
		}
	}
	n.Rows = roomFor(rows, p.Target())
	for _, r := range rows {
		if r.Component == "" {
			n.Lost++
		}
		if !r.of(p.Target()) {
			continue
		}
		worst := r.end(string(p.Payload.Current.Version))
		if worst == done {
			var since contract.Time
			if len(r.endings) > 0 {
				since = r.endings[0].At
			}
			for _, other := range rolling[r.Label] {
				if e := other.setUp(since, rolls[contract.Component(other.Component)] == ItsValues); e > worst {
					worst, r = e, other
				}
			}
		}
		n.Rows = append(n.Rows, r)
		switch worst {
		case done:
			n.Done++
		case waits:
			n.Held++
		case left:
			n.Left++
		case refuses:
			n.Failed++
			if !r.New && !r.blameless && r.accepted.Before(p.PromotedAt.Time) {
				n.Proven++
			}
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
}

// Follow waits until every box has finished the promotes. One is over earlier if haltAfter accepted boxes
// have failed (0: no limit), or if there is another promote. It calls tell after each look, and stops when
// ctx ends. If the store can't be reached for a while, it waits; if it never could be read, that is an
// error.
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
		f.Over, f.Err = true, outcome.Refuse(outcome.StaleHint, "%s on %s is now %s, by another promote: can't tell how "+
			"this one ended", f.Component, f.Channel, current.Payload.Current.Version)
	case err == nil:
		counts := counting(rows) // a stranger would never take it
		rows = slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !counts(r) })
		f.Tally, f.Err = tallyOf(rows, f.Pointer, f.Rolls), nil
		f.Over = f.Tally.Left == 0 || haltAfter > 0 && f.Tally.Proven >= haltAfter
	case ctx.Err() != nil: // he has heard the last tally
	case errors.Is(err, store.ErrTransient):
		o.Tell(fmt.Sprintf("%s, trying again", err))
	default:
		f.Over, f.Err = true, err
	}
}
