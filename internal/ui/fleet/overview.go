package fleet

import (
	"slices"

	"sluice/internal/contract"
)

// An Overview answers whether all is well.
type Overview struct {
	Health   Health        `json:"health"`
	Headline string        `json:"headline"`
	ReadAt   contract.Time `json:"read_at"`
	Stale    string        `json:"stale,omitzero"` // why the store can't be read any more
	Boxes    Counts        `json:"boxes"`
	Troubles []Cause       `json:"troubles"`
	Channels []Channel     `json:"channels"`
	Advice   []string      `json:"advice"`
}

// Counts says how many boxes there are. Each counts once, for the worst of its components.
type Counts struct {
	All      int `json:"all"`
	Well     int `json:"well"`
	Updating int `json:"updating"`
	Waiting  int `json:"waiting"`
	Held     int `json:"held"`
	Trouble  int `json:"trouble"`
	New      int `json:"new"` // of all: those that nobody has accepted
}

// Overview returns what a reader sees first.
func (r *Reading) Overview(reader contract.Token) Overview {
	o := Overview{ReadAt: contract.At(r.At), Stale: r.stale, Boxes: r.Counts, Troubles: []Cause{}, Channels: r.Channels,
		Advice: append([]string{}, r.advice...)}
	o.Health, o.Headline = r.Summary()
	for _, cause := range r.causes {
		o.Troubles = append(o.Troubles, r.withLog(cause, reader))
	}
	return o
}

// Unreadable is the headline of a deployment whose store does not answer.
const Unreadable = "The store can't be read"

// Summary says whether all is well, in a word and in a few.
func (r *Reading) Summary() (Health, string) {
	first := func(health Health) (Channel, bool) {
		i := slices.IndexFunc(r.Channels, func(c Channel) bool { return c.Health == health })
		if i < 0 {
			return Channel{}, false
		}
		return r.Channels[i], true
	}
	n := r.Counts
	troubled, anyTroubled := first(Trouble)
	moving, anyMoving := first(Updating)
	waiting, anyWaiting := first(Waiting)
	switch {
	case r.stale != "":
		return Trouble, Unreadable
	case n.Trouble == 1:
		return Trouble, "1 box needs you"
	case n.Trouble > 1:
		return Trouble, Boxes(n.Trouble) + " need you"
	case anyTroubled:
		return Trouble, "The rollout of " + troubled.Name() + " needs you"
	case r.incomplete:
		return Trouble, "Not all releases can be read"
	case r.expires: // as for `sluice status -check`: after that, boxes take no update
		return Trouble, "A signature needs renewing"
	case n.All == 0:
		return Empty, "No boxes yet"
	case anyMoving:
		return Updating, "Rolling out " + moving.Name()
	case anyWaiting && waiting.Paused():
		return Waiting, "The rollout of " + waiting.Name() + " is paused"
	case n.Updating+n.Waiting > 0:
		return Waiting, Boxes(n.Updating+n.Waiting) + " yet to update"
	case n.Held > 0:
		return Held, Boxes(n.Held) + " on hold"
	case n.All == 1:
		return Well, "Your box is well"
	}
	return Well, "All " + Boxes(n.All) + " are well"
}

// Of returns how many boxes have a health.
func (c Counts) Of(health Health) int { return *c.of(health) }

func (c *Counts) of(health Health) *int {
	return []*int{&c.Trouble, &c.Updating, &c.Waiting, &c.Held, &c.Well}[health.rank()]
}
