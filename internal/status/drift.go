package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A drift is what a heartbeat says is not as the good build made it.
type drift struct {
	state   State // of the worst; "" if there is nothing
	nodes   []contract.DriftRef
	reasons reason.List // one for each code, the worst first

	// By the clock of the box.
	downSince     contract.Time // when the last service failed
	startingSince contract.Time // when the first began to start
}

// driftStates has the state of a component for each code of a node, the worst first.
var driftStates = []struct {
	code  reason.Code
	state State
}{
	{reason.Down, Down}, {reason.Looping, Looping}, {reason.Hung, Down}, {reason.Drifted, Drifted},
	{reason.Unprobed, Drifted}, {reason.Starting, Waiting}, {reason.Changed, Changed},
}

// maxNamed is how many nodes one reason names.
const maxNamed = 3

func driftOf(c contract.ComponentStatus) (d drift) {
	if c.Drift == nil || len(c.Drift.Refs) == 0 {
		return d
	}
	// A box of the second release goes on telling of the build before, until it has looked at the new one.
	if r := c.Result; r != nil && r.Outcome == outcome.Applied && !c.Drift.Applied.IsZero() &&
		c.Drift.Applied.Before(r.Began().Time) && c.Drift.At.Before(r.At.Time) {
		return d
	}
	d.nodes = c.Drift.Refs
	for _, kind := range driftStates {
		var named []string
		for _, ref := range c.Drift.Refs {
			if ref.Code() != kind.code {
				continue
			}
			if finding := ref.Name() + ": " + ref.Text; !slices.Contains(named, finding) { // a unit is several nodes
				named = append(named, finding)
			}
			if (kind.state == Down || kind.state == Looping) && ref.Since.After(d.downSince.Time) {
				d.downSince = ref.Since
			}
			if kind.code == reason.Starting && (d.startingSince.IsZero() || ref.Since.Before(d.startingSince.Time)) {
				d.startingSince = ref.Since
			}
		}
		if len(named) == 0 {
			continue
		}
		if more := len(named) - maxNamed; more > 0 {
			named = append(named[:maxNamed], fmt.Sprintf("and %d more", more))
		}
		d.state = cmp.Or(d.state, kind.state)
		d.reasons = append(d.reasons, reason.Reason{Code: kind.code, Detail: strings.Join(named, "; ")})
	}
	return d
}
