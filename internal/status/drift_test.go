package status

import (
	"testing"

	"sluice/internal/contract"
)

// A masked unit is a file, a service and an enablement that have changed.
func TestAFindingIsNamedOnce(t *testing.T) {
	var refs []contract.DriftRef
	for _, ref := range []string{"file:mail.service", "service:mail.service", "enabled:mail.service", "enabled:a.timer"} {
		refs = append(refs, contract.DriftRef{Ref: ref, State: contract.NodeChanged, Text: "masked"})
	}
	d := driftOf(contract.ComponentStatus{Drift: &contract.Drift{Refs: refs}})
	if got := d.reasons.Text(); got != "changed: mail.service: masked; a.timer: masked" {
		t.Error(got)
	}
}
