package contract

import (
	"fmt"
	"strings"
	"testing"

	"sluice/test/golden"
)

// Only a manifest that says how a probe is watched needs boxes that read 1.2.
func TestWatchOfAProbe(t *testing.T) {
	const one, two = `{"unit": "api.service"}`, `{"unit": "api.service"}, {"unit": "pool@.service"}`
	for name, c := range map[string]struct {
		restart, probe string
		schema         string
		refused        bool
	}{
		"nothing new":          {one, `"tcp": "127.0.0.1:1"`, "1.0", false},
		"off":                  {one, `"tcp": "127.0.0.1:1", "watch": "off"`, "1.2", false},
		"the only service":     {one, `"tcp": "127.0.0.1:1", "watch": "restart"`, "1.2", false},
		"an instance":          {two, `"tcp": "127.0.0.1:1", "unit": "pool@a.service"`, "1.2", false},
		"which of two":         {two, `"tcp": "127.0.0.1:1", "watch": "restart"`, "", true},
		"nothing to restart":   {"", `"tcp": "127.0.0.1:1", "watch": "restart"`, "", true},
		"a stranger's service": {one, `"tcp": "127.0.0.1:1", "unit": "ssh.service"`, "", true},
		"a pattern":            {two, `"tcp": "127.0.0.1:1", "unit": "pool@*.service"`, "", true},
		"another word":         {one, `"tcp": "127.0.0.1:1", "watch": "on"`, "", true},
		"the store":            {one, `"store": "1m", "watch": "report"`, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := Spoken.DecodeRecipe(fmt.Appendf(nil, `{"component": "api", "version": "1",
				"units": {"restart": [%s]}, "gate": {"probes": [{%s}]}}`, c.restart, c.probe), "any")
			if err == nil {
				m, err = Spoken.DecodeManifest(m.Encode())
			}
			golden.Refusal(t, err, c.refused)
			if err == nil && m.Schema.String() != c.schema {
				t.Errorf("it is written as %s", m.Schema)
			}
		})
	}
}

// The longest report of a prober can be read again.
func TestAProbeReportFitsARecord(t *testing.T) {
	long := strings.Repeat("\x01", MaxReason) // six bytes each in JSON
	report := ProbeReport{Applied: at}
	for range MaxProbes {
		report.Probes = append(report.Probes, ProbeStatus{Probe: Probe{Exec: []string{long}}.Name(), State: ProbeFailing,
			Since: at, Text: ClipProbeError(long), PassedAt: at})
	}
	if err := Spoken.DecodeRecord(EncodeRecord(report), &ProbeReport{}); err != nil {
		t.Error(err)
	}
}
