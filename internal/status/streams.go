package status

import (
	"cmp"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// A Stream is a component on one channel, and the boxes that follow it there.
type Stream struct {
	contract.Target
	Release  contract.Version // that is promoted
	Since    time.Time
	Tally    Tally
	Left     time.Duration // about how long its roll will still need; 0 if nobody can tell
	Versions []Version     // that boxes run: first the release, then those of the most boxes
}

// A Version is one that boxes run.
type Version struct {
	Name  string // "" for those that run none yet
	Boxes int
	Past  []int // how many ran it, at moments of the same distance; the last is now
}

// Moves reports whether boxes install the release, or are about to.
func (s Stream) Moves() bool {
	return slices.ContainsFunc(s.Tally.Rows, func(r *Row) bool {
		health := r.Verdict().Health
		return health == Updating || health == Pending
	})
}

// moments is for how many moments of the past boxes are counted.
const moments = 60

// Streams looks back at most so many days, and no further than the boxes tell of.
const maxDays = 30

// Streams puts together the boxes that follow the same pointer, and returns how many days back their past goes.
func Streams(rows []Row, now time.Time) (_ []Stream, days int) {
	found := map[contract.Target]*contract.Pointer{}
	oldest := now
	for _, r := range rows {
		if r.Pointer != nil {
			found[r.Pointer.Target()] = r.Pointer
		}
		for _, e := range r.Endings {
			if EndedWell(e) && e.At.Before(oldest) && !e.At.IsZero() {
				oldest = e.At.Time
			}
		}
	}
	const day = 24 * time.Hour
	days = min(int(now.Sub(oldest)/day)+1, maxDays)
	out := []Stream{}
	for t, p := range found {
		s := Stream{Target: t, Release: p.Payload.Current.Version, Since: p.PromotedAt.Time, Tally: TallyOf(rows, *p, nil)}
		s.Left = s.Tally.Remaining(*p, now)
		if t.Component != layout.Box { // whose versions mean nothing to a reader
			s.Versions = versions(s.Tally.Rows, string(s.Release), now, time.Duration(days)*day)
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b Stream) int {
		own := func(s Stream) int { // last: what the product brings by itself
			return slices.Index([]contract.Component{layout.Pipeline, layout.Box}, s.Component)
		}
		return cmp.Or(cmp.Compare(own(a), own(b)), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Channel, b.Channel))
	})
	return out, days
}

// versions counts what boxes run, and ran.
func versions(rows []*Row, release string, now time.Time, span time.Duration) []Version {
	found := map[string]*Version{}
	var times [moments]time.Time
	for at := range times {
		times[at] = now.Add(-span * time.Duration(moments-1-at) / (moments - 1))
	}
	count := func(name string, from, until int) { // a box ran it at these moments
		if from == until {
			return
		}
		v := found[name]
		if v == nil {
			v = &Version{Name: name, Past: make([]int, moments)}
			found[name] = v
		}
		for at := from; at < until; at++ {
			v.Past[at]++
		}
		v.Boxes = v.Past[moments-1]
	}
	for _, r := range rows {
		until := moments - 1
		told := false
		count(r.Running, until, moments)
		for _, e := range r.Endings { // the newest is first
			if EndedWell(e) {
				from, _ := slices.BinarySearchFunc(times[:until], e.At.Time, time.Time.Compare)
				count(string(e.Version), from, until)
				until = from
				told = true
			}
		}
		if !told && r.Running != "" { // it came with its box
			count(r.Running, 0, until)
		}
	}
	out := []Version{}
	for _, v := range found {
		out = append(out, *v)
	}
	slices.SortFunc(out, func(a, b Version) int {
		if (a.Name == release) != (b.Name == release) {
			return map[bool]int{true: -1, false: 1}[a.Name == release]
		}
		return cmp.Or(cmp.Compare(b.Boxes, a.Boxes), cmp.Compare(a.Name, b.Name))
	})
	return out
}
