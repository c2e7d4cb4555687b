package record

import (
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// Others returns the state of all other components that root has any of.
func (s State) Others() ([]State, error) {
	names, err := Components(s.Root)
	var others []State
	for _, name := range slices.DeleteFunc(names, func(name contract.Component) bool { return name == s.Name }) {
		others = append(others, State{Root: s.Root, Disk: s.Disk, Name: name})
	}
	return others, err
}

// LastRemoval returns when another component last left the box; the zero time if none has. A time after now is of a
// clock that was wrong: it would be newer than each result to come, so it does not count.
func (s State) LastRemoval(now time.Time) contract.Time {
	var last contract.Time
	others, _ := s.Others() // without them there is no removal to tell of
	for _, other := range others {
		r := Optional[contract.Result](other, layout.Result)
		if r != nil && r.Outcome == outcome.Removed && r.At.After(last.Time) && !r.At.After(now) {
			last = r.At
		}
	}
	return last
}
