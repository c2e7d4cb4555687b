package record

import (
	"sluice/internal/box/decide"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// Aftermath returns what is wrong with the good build now.
func (s State) Aftermath() decide.Aftermath {
	after := decide.Aftermath{Drift: s.DriftWithProbes()}
	if s.Name != layout.Box {
		return after
	}
	after.Unfit = map[contract.Component]contract.Result{}
	names, _ := config.Components(s.Root) // the roll reports that
	for _, name := range names {
		if r := Optional[contract.Result](State{Root: s.Root, Name: name}, layout.Result); r != nil && r.Unfit != nil {
			after.Unfit[name] = *r.Unfit
		}
	}
	return after
}
