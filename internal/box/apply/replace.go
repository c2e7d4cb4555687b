package apply

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"sluice/internal/box/intake"
	"sluice/internal/box/node"
	"sluice/internal/box/probe"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// One setup may take a component away and add one in its place, with the same unit, file or port. Each has its own
// apply, and nothing orders the two. So the new one waits for the old one, whose removal wakes it.

// A leaver is a component that is still on the box, and is to go.
type leaver struct {
	record.State
	build node.Build
}

// findLeavers returns the other components that are to go, or whose removal has begun.
func (r *roll) findLeavers() ([]leaver, error) {
	others, err := r.State.Others()
	var leavers []leaver
	for _, other := range others {
		if other.Removed() {
			continue
		}
		var good contract.Build
		journal := record.Optional[contract.Journal](other, layout.Journal)
		applied := record.Optional[contract.Applied](other, layout.Applied)
		switch {
		case journal != nil && Recovery(journal.Phase) == Remove:
			good = journal.Target
		case !config.Gone(other.Root, other.Name):
			continue
		case applied != nil:
			good = applied.Build
		case journal != nil: // its first install ends before it goes
			good = journal.Target
		default:
			continue
		}
		m, _, err := record.Manifest(other.Set(good.Version))
		if err != nil { // nobody can tell what it has on the box, so it stays
			continue
		}
		build, _ := node.New(other, m, good) // without its values, the ports that they name are not known
		leavers = append(leavers, leaver{other, build})
	}
	return leavers, err
}

// awaitPorts defers a roll while a component that is to go may listen where the target is to: the target would not come
// up, or the other would answer its probes.
func (r *roll) awaitPorts(leavers []leaver) error {
	if r.State.Name == layout.Pipeline || r.State.Name == layout.Box { // what repairs a box waits for nothing on it
		return nil
	}
	for _, other := range leavers {
		for _, port := range probedPorts(r.target) {
			if slices.Contains(probedPorts(other.build), port) && !slices.Contains(probedPorts(r.good), port) {
				return r.replacing(other, "port "+port)
			}
		}
		// Not every port has a probe. But a first install waits on suspicion only for a removal that nothing holds up.
		if r.good.None() && len(other.build.Manifest.UnitFiles()) > 0 && r.holdsUp(other) == nil {
			return r.replacing(other, "its services")
		}
	}
	return nil
}

// probedPorts returns the ports that the probes of a build connect to.
func probedPorts(b node.Build) []string {
	var ports []string
	for _, p := range b.Manifest.Gate.Probes {
		if port := probe.Port(p); port != "" {
			ports = append(ports, port)
		}
	}
	return ports
}

// holdsUp returns why the removal of a component can't begin now; nil if it can, or has begun.
func (r *roll) holdsUp(other leaver) error {
	if other.Open() {
		return nil
	}
	if by, _ := other.NeededBy(); by != "" && !config.Gone(other.Root, by) {
		return fmt.Errorf("%s needs it", by)
	}
	return config.MayRoll(other.Root, other.Name, false, r.Now())
}

// replacing returns the error with which a roll waits for a component that has something which it wants. That one is
// woken: if it has waited for a window or a hold, heal would think of it only within the hour.
func (r *roll) replacing(other leaver, what string) error {
	if why := r.holdsUp(other); why != nil {
		return outcome.Defer(reason.Replacing, "%s must be removed first, with %s, and can't be yet: %s",
			other.Name, what, why)
	}
	if !other.Open() {
		r.wake(other.State)
	}
	return outcome.Defer(reason.Replacing, "%s is removed first, with %s", other.Name, what)
}

// wakeOthers has apply look at every other component of the operator's. It wakes also those that have no result which
// says that they wait: they may be about to write it.
func (a *Applier) wakeOthers() {
	others, err := a.State.Others()
	if err != nil {
		a.report(fmt.Errorf("%w, ignoring: heal wakes the other components", err))
	}
	for _, other := range others {
		if other.Name != layout.Pipeline && other.Name != layout.Box && !other.Removed() {
			a.wake(other)
		}
	}
}

func (a *Applier) wake(other record.State) {
	// Without a folder for its marker, it has nothing staged either.
	if err := intake.Raise(other.Path(layout.Staged)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.report(fmt.Errorf("waking %s: %w, ignoring: heal will do it later", other.Name, err))
	}
}
