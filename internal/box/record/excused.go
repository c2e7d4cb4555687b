package record

import (
	"os"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Excuses returns those of some probes from which the good build is excused: they failed before the roll too, and have
// not passed since.
func (s State) Excuses(applied contract.Applied, probes []contract.Probe) []contract.Probe {
	if len(probes) == 0 {
		return nil
	}
	if e := Optional[contract.Excused](s, layout.Excused); e != nil && e.Same(applied.Build) {
		return slices.DeleteFunc(slices.Clone(probes), func(p contract.Probe) bool {
			return !slices.Contains(e.Probes, p.String())
		})
	}
	// Release a235723 writes no such record, and its result does not name the probes in a form that programs read. So
	// each probe of a build that it left unproved is excused until it passes.
	if s.unproved(applied) {
		return probes
	}
	return nil
}

// Excused reports whether the good build is excused from a probe.
func (s State) Excused(applied contract.Applied, p contract.Probe) bool {
	return len(s.Excuses(applied, []contract.Probe{p})) > 0
}

// unproved reports whether the roll to the good build has ended with that reason.
func (s State) unproved(applied contract.Applied) bool {
	last := Optional[contract.Result](s, layout.Result)
	if last == nil {
		return false
	}
	for _, ended := range append([]contract.Ended{last.Ended()}, last.Before...) {
		if ended.Version != applied.Version || ended.Outcome != outcome.Applied {
			continue
		}
		if ended.Tuple.Equal(last.Tuple) { // whose reason is not cut short
			ended.Reason = last.Reason
		}
		return ended.Reason.List().Has(reason.Unproved)
	}
	return false
}

// SaveExcused records from which probes a build is excused.
func (s State) SaveExcused(b contract.Build, probes []string) error {
	return s.Save(layout.Excused, contract.Excused{Schema: contract.One, Build: b, Probes: append([]string{}, probes...)})
}

// DropExcused removes that record. Without one, as in most rolls, it flushes nothing.
func (s State) DropExcused() error {
	if _, err := os.Lstat(s.Path(layout.Excused)); os.IsNotExist(err) {
		return nil
	}
	return s.Disk.Remove(s.Path(layout.Excused))
}
