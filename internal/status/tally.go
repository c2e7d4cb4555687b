package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
)

// A Tally counts how far the boxes of a channel have come with its promote.
type Tally struct {
	Rows   []*Row // of the channel
	Done   int    // run the new build
	Failed int    // refused it, put the old build back, or run it and are down
	Down   int    // of those that failed: they run it
	Proven int    // of those that failed by the release: accepted before it, so that nobody made them up for it
	Held   int    // wait until their owners allow updates again
	Left   int    // have not finished, and may
	Lost   int    // heartbeats that can't be read; their boxes may follow another channel
}

// Copies returns the rows. It is never nil.
func (t Tally) Copies() []Row {
	rows := make([]Row, len(t.Rows))
	for i, r := range t.Rows {
		rows[i] = *r
	}
	return rows
}

// String says how many boxes are updated, and counts the others by the state that
// `sluice status` shows.
func (t Tally) String() string {
	others := map[State]int{}
	for _, r := range t.Rows {
		switch {
		case r.State != Current:
			others[r.State]++
		case r.RejectedValues != nil:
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
	rows := t.Copies()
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
	if HasRollout(p) || slices.ContainsFunc(t.Rows, func(r *Row) bool { return r.Code().AwaitsOthers() }) {
		return 0
	}
	var last time.Time
	for _, r := range t.Rows {
		// A window may open tomorrow, and a secret may never be set.
		if r.State != Rolling && r.State != Waiting || r.Blocked() {
			continue
		}
		if at := r.Begins(p); at.After(last) {
			last = at
		}
	}
	return max(0, last.Add(usualRoll).Sub(now))
}

// TallyOf counts how far the boxes of a channel have come with its current promote: see verdicts.
func TallyOf(rows []Row, p contract.Pointer, changes Parts) (n Tally) {
	for i := range rows {
		if rows[i].Component == "" {
			n.Lost++
		}
	}
	for r, verdict := range Verdicts(rows, p, changes) {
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
		if verdict.Blames && !r.New && r.AcceptedAt.Before(p.PromotedAt.Time) {
			n.Proven++
		}
	}
	return n
}
