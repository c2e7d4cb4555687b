package upkeep

import (
	"testing"

	"sluice/internal/contract"
	"sluice/test/golden"
)

// The prober can't read secrets, so it can't take them out of what a probe has got from its service.
func TestNoOutputOfAProbeIfTheBuildHasSecrets(t *testing.T) {
	b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
		files["check"] = "#!/bin/sh\necho 'no route to db://shop:marzipan@db'; exit 4\n"
		m.Gate.Probes = []contract.Probe{{Exec: []string{"check"}, Watch: contract.WatchReport}}
		m.Values = map[string]contract.Value{"DB": {Secret: true}}
	})
	b.pass(untilFault)
	golden.Wording(t, b.tells(contract.NodeDown).Text)
}
