package decide

import (
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/golden"
)

func TestSuperseded(t *testing.T) {
	drift := func(second int, ref string, state contract.NodeState) *contract.Drift {
		return &contract.Drift{At: at(second), Refs: []contract.DriftRef{
			{Ref: "file:/etc/a", State: contract.NodeDrifted}, {Ref: ref, State: state, Text: "x"}}}
	}
	for name, c := range map[string]struct {
		outcome outcome.Outcome
		drift   *contract.Drift
		want    reason.Text
	}{
		"nothing is wrong":       {outcome.Applied, nil, "off: b"},
		"a service loops":        {outcome.Applied, drift(6, "service:a", contract.NodeLooping), "looping: a: x; off: b"},
		"a service hangs":        {outcome.Noted, drift(4, "probe:tcp", contract.NodeDown), "hung: tcp: x; off: b"},
		"its owner stopped it":   {outcome.Applied, drift(6, "service:a", contract.NodeChanged), "off: b"},
		"the build before is it": {outcome.Applied, drift(4, "service:a", contract.NodeDown), "off: b"},
		"it never ran":           {outcome.RolledBack, drift(6, "service:a", contract.NodeDown), "off: b"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Superseded(contract.Result{Outcome: c.outcome, Reason: "off: b", At: at(5)},
				Aftermath{Drift: c.drift}); got.Reason != c.want {
				t.Errorf("got %q, want %q", got.Reason, c.want)
			}
		})
	}
}

func TestASupersededSetup(t *testing.T) {
	setup := contract.Result{Outcome: outcome.Applied, At: at(5), TookMS: 2000}
	for name, c := range map[string]struct {
		unfit contract.Result
		want  reason.Code
	}{
		"its values failed": {contract.Result{Outcome: outcome.RolledBack, Reason: "gate: x", At: at(6)},
			reason.Values},
		"while it rolled":         {contract.Result{Outcome: outcome.Refused, Reason: "values: y", At: at(4)}, reason.Values},
		"those of the one before": {contract.Result{Outcome: outcome.RolledBack, Reason: "gate: x", At: at(2)}, ""},
		"they only wait":          {contract.Result{Outcome: outcome.Deferred, Reason: "window: z", At: at(6)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := Superseded(setup, Aftermath{Unfit: map[contract.Component]contract.Result{"web": c.unfit}})
			if got.Reason.Code() != c.want {
				t.Errorf("got %q, want %q", got.Reason, c.want)
			}
			golden.Verbatim(t, got.Reason)
		})
	}
}
