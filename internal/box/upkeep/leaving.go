package upkeep

import (
	"slices"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/record"
	"sluice/internal/contract"
)

// removalGrace is how long a removal may be due before root is told: a new setup has it begun by itself.
const removalGrace = 10 * time.Second

// A removal is one that may begin, and has not.
type removal struct {
	askAt time.Time // zero: none is due
	asks  int
}

// leaving returns the components that wait for their removal. They serve until then, which a window or a hold may put
// off for days.
func (k *Keeper) leaving() []contract.Component {
	names, err := record.Gone(k.Root)
	if err != nil {
		k.Log.Warn(err.Error())
	}
	return slices.DeleteFunc(names, func(name contract.Component) bool {
		state := record.State{Root: k.Root, Name: name}
		return state.Removed() || state.Open()
	})
}

// tellRemoval has root look when a window has opened, or a hold has ended, for which a removal has waited. fetch does
// not ask for a component that the box does not follow, and heal comes so seldom that it could miss the window.
func (k *Keeper) tellRemoval(state record.State, now time.Time) (calm bool) {
	r := &k.of(state.Name).removal
	switch {
	case !state.RemovalDue(now):
		*r = removal{}
		return true
	case r.askAt.IsZero():
		r.askAt = now.Add(removalGrace)
	case now.After(r.askAt):
		r.asks++
		r.askAt = now.Add(removalGrace + decide.Backoff(r.asks))
		k.askRoot(state)
	}
	return r.asks > 0
}
