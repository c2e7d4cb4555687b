package stage

import (
	"os"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// A promote of the release that runs is noted here, unless apply has something to do for it.
func TestRepromote(t *testing.T) {
	down := contract.DriftRef{Ref: "service:edge.service", State: contract.NodeDown}
	for name, c := range map[string]struct {
		component contract.Component
		drift     contract.DriftRef
		urgent    bool
		values    bool // others are promoted
		apply     bool
	}{
		"all is well":        {component: "edge", urgent: true},
		"a service is down":  {component: "edge", drift: down, apply: true},
		"one of Sluice's is": {component: layout.Pipeline, drift: down},
		"one hangs": {component: "edge", drift: contract.DriftRef{Ref: "probe:x", State: down.State},
			apply: true},
		"one was stopped":       {component: "edge", drift: contract.DriftRef{Ref: down.Ref, State: contract.NodeChanged}},
		"values wait":           {component: "edge", values: true},
		"values can't wait now": {component: "edge", values: true, urgent: true, apply: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, c.component)
			applied := contract.Applied{Build: b.promote("1", nil), At: contract.At(time.Now())}
			b.must(b.stage(nil))
			if c.values {
				applied.Values = contract.Sum([]byte("older"))
			}
			b.must(b.state.Save(layout.Applied, applied))
			if c.drift.Ref != "" {
				b.must(b.state.NoteDrift(applied, nil, []contract.DriftRef{c.drift}, applied.At))
			}
			b.must(os.Remove(b.state.Path(layout.Staged)))
			b.urgent = c.urgent
			again := b.promote("1", nil)
			b.must(b.stage(nil))
			result, staged := record.Optional[contract.Result](b.state, layout.Result), b.state.Repromoted()
			noted := result != nil && result.Outcome == outcome.Noted && result.Tuple.Equal(again.Tuple)
			_, asleep := os.Lstat(b.state.Path(layout.Staged))
			if noted == c.apply || (asleep == nil) != c.apply || (staged != nil && staged.Urgent == c.urgent) != c.apply {
				t.Errorf("the result is %+v, for apply is %+v, and its marker: %v", result, staged, asleep)
			}
		})
	}
}
