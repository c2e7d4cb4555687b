package fetch

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// However many components and refs a box has, the operator hears of the one that is down.
func TestTheWorstFits(t *testing.T) {
	for _, components := range []int{3, contract.MaxComponents, contract.MaxComponents + 9} {
		t.Run(fmt.Sprint(components), func(t *testing.T) {
			beat := contract.Heartbeat{Schema: contract.One, Deployment: contract.NewDeploymentID(), Label: "box-1",
				Platform: contract.Here(), Speaks: contract.Spoken,
				Components: map[contract.Component]contract.ComponentStatus{layout.Pipeline: {}}}
			drift := func(last contract.NodeState) *contract.Drift {
				d := &contract.Drift{Schema: contract.One}
				for i := range 40 {
					d.Refs = append(d.Refs, contract.DriftRef{Ref: fmt.Sprint("file:", i), State: contract.NodeChanged,
						Text: strings.Repeat("x", contract.MaxReason)})
				}
				d.Refs = append(d.Refs, contract.DriftRef{Ref: "service:z.service", State: last, Text: "it ended"})
				return d
			}
			for i := range components - 2 {
				beat.Components[contract.Component(fmt.Sprint("c", i))] = contract.ComponentStatus{Drift: drift(contract.NodeUp),
					Journal: &contract.JournalBrief{Phase: "converging", Node: strings.Repeat("service:a.service ", 200)}}
			}
			beat.Components["z"] = contract.ComponentStatus{Drift: drift(contract.NodeDown)}
			got, err := contract.Spoken.DecodeHeartbeat(fit(beat))
			if err != nil {
				t.Fatal(err)
			}
			if _, told := got.Components[layout.Pipeline]; !told {
				t.Error("Sluice's own component is left out")
			}
			if d := got.Components["z"].Drift; d == nil || !slices.ContainsFunc(d.Refs, func(r contract.DriftRef) bool {
				return r.State == contract.NodeDown && r.Text == "it ended"
			}) {
				t.Errorf("it tells %+v", d)
			}
		})
	}
}
