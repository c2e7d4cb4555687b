package upkeep

import (
	"strings"
	"testing"

	"sluice/internal/contract"
)

// The prober can't read secrets, so it can't take them out of what a probe has got from its service.
func TestNoOutputOfAProbeIfTheBuildHasSecrets(t *testing.T) {
	b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
		files["check"] = "#!/bin/sh\necho 'no route to db://shop:marzipan@db'; exit 4\n"
		m.Gate.Probes = []contract.Probe{{Exec: []string{"check"}, Watch: contract.WatchReport}}
		m.Values = map[string]contract.Value{"DB": {Secret: true}}
	})
	b.pass(untilFault)
	if ref := b.tells(contract.NodeDown); !strings.HasSuffix(ref.Text, "exit status 4") {
		t.Errorf("%+v", ref)
	}
}
