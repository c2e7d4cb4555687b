package contract

import (
	"fmt"
	"strings"
	"testing"
)

// Only a manifest that says how a probe is watched needs boxes that read 1.2.
func TestWatchOfAProbe(t *testing.T) {
	const one, two = `{"unit": "api.service"}`, `{"unit": "api.service"}, {"unit": "pool@.service"}`
	for name, c := range map[string]struct {
		restart, probe string
		schema, says   string
	}{
		"nothing new":          {one, `"tcp": "127.0.0.1:1"`, "1.0", ""},
		"off":                  {one, `"tcp": "127.0.0.1:1", "watch": "off"`, "1.2", ""},
		"the only service":     {one, `"tcp": "127.0.0.1:1", "watch": "restart"`, "1.2", ""},
		"an instance":          {two, `"tcp": "127.0.0.1:1", "unit": "pool@a.service"`, "1.2", ""},
		"which of two":         {two, `"tcp": "127.0.0.1:1", "watch": "restart"`, "", "say with unit which one"},
		"nothing to restart":   {"", `"tcp": "127.0.0.1:1", "watch": "restart"`, "", "has 0 services"},
		"a stranger's service": {one, `"tcp": "127.0.0.1:1", "unit": "ssh.service"`, "", "no service of units.restart"},
		"a pattern":            {two, `"tcp": "127.0.0.1:1", "unit": "pool@*.service"`, "", "no service of units.restart"},
		"another word":         {one, `"tcp": "127.0.0.1:1", "watch": "on"`, "", "off, report or restart"},
		"the store":            {one, `"store": "1m", "watch": "report"`, "", "only asked in a roll"},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := Spoken.DecodeRecipe(fmt.Appendf(nil, `{"component": "api", "version": "1",
				"units": {"restart": [%s]}, "gate": {"probes": [{%s}]}}`, c.restart, c.probe), "any")
			if err == nil {
				m, err = Spoken.DecodeManifest(m.Encode())
			}
			if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
				t.Fatalf("%v, want %q", err, c.says)
			}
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
