package fetch

import (
	"fmt"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// However much a box has to say, its heartbeat can be read. What is long past goes first.
func TestHeartbeatsFit(t *testing.T) {
	for components, past := range map[int]int{1: contract.MaxBefore, contract.MaxComponents: 0} {
		t.Run(fmt.Sprint(components), func(t *testing.T) {
			r := contract.Result{Schema: contract.One, Tuple: contract.Tuple{Channel: "stable", Version: "1"},
				Outcome: outcome.RolledBack, Reason: reason.Text(strings.Repeat("x", contract.MaxReason)),
				Config: contract.Sum(nil)}
			for range contract.MaxBefore {
				r.Before = append(r.Before, r.Ended())
			}
			beat := contract.Heartbeat{Schema: contract.One, Deployment: contract.NewDeploymentID(), Label: "box-1",
				Platform: contract.Here(), Speaks: contract.Spoken, Components: map[contract.Component]contract.ComponentStatus{}}
			for i := range components {
				beat.Components[contract.Component(fmt.Sprint("c", i))] = contract.ComponentStatus{Channel: "stable", Result: &r}
			}
			got, err := contract.Spoken.DecodeHeartbeat(fit(beat))
			if err != nil {
				t.Fatal(err)
			}
			if said := got.Components["c0"].Result; len(said.Before) != past || said.Reason == "" {
				t.Errorf("it tells of %d earlier promotes, and %q", len(said.Before), said.Reason)
			}
			if len(r.Before) != contract.MaxBefore || len(r.Reason) != contract.MaxReason {
				t.Error("the box itself has forgotten it")
			}
		})
	}
}
