package probe

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sluice/internal/contract"
)

// Which services may be the ones that answer a probe, and whether it could wake them.
func TestTargets(t *testing.T) {
	set := t.TempDir()
	var m contract.Manifest
	if err := os.Mkdir(filepath.Join(set, "units"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"shop.service":    "[Service]\nExecStart=/bin/shop\n",
		"shop.socket":     "[Socket]\nListenStream=80\n",
		"thumbs.service":  "[Service]\nExecStart=/bin/thumbs\n",
		"pictures.socket": "[Socket]\nListenStream=/run/thumbs\nListenStream=[::1]:7001\nService=thumbs.service\n",
		"echo.socket":     "[Socket]\nListenStream=127.0.0.1:7\nAccept=Yes\n",
		"schema.service":  "[Service]\nType=oneshot\n",
		"compose.service": "[Service]\nType=oneshot\nRemainAfterExit=on\n",
	} {
		if err := os.WriteFile(filepath.Join(set, "units", name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		m.Files = append(m.Files, contract.File{Path: "units/" + name})
	}
	m.Units.Enable = []string{"shop.service", "shop.socket", "pictures.socket", "echo.socket"}
	m.Units.Restart = []contract.Restart{{Unit: "shop.service"}, {Unit: "thumbs.service"}, {Unit: "schema.service"},
		{Unit: "compose.service"}}
	all := []string{"shop.service", "thumbs.service", "compose.service"}
	for name, c := range map[string]struct {
		probe           contract.Probe
		services        []string // nil: it is not watched
		wakes, onDemand bool
	}{
		"the socket of an enabled service": {contract.Probe{HTTP: "http://127.0.0.1/"}, all[:1], true, false},
		"a socket that names its service":  {contract.Probe{TCP: "[::1]:7001"}, all[1:2], true, true},
		"a service for each connection":    {contract.Probe{TCP: "127.0.0.1:7"}, []string{"echo@.service"}, true, true},
		"a port of no socket":              {contract.Probe{TCP: "127.0.0.1:9"}, all, true, false},
		"it names its service":             {contract.Probe{TCP: "127.0.0.1:9", Unit: all[2]}, all[2:], false, false},
		"turned off":                       {probe: contract.Probe{TCP: "127.0.0.1:9", Watch: contract.WatchOff}},
		"exec":                             {probe: contract.Probe{Exec: []string{"bin/ask"}}},
		"exec, if asked for": {contract.Probe{Exec: []string{"x"}, Watch: contract.WatchReport},
			all, true, false},
		"store": {probe: contract.Probe{Store: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			m.Gate.Probes = []contract.Probe{c.probe}
			var got Target
			if targets := Targets(m, set); len(targets) > 0 {
				got = targets[0]
			}
			if !slices.Equal(got.Services, c.services) || got.Wakes != c.wakes || got.OnDemand != c.onDemand {
				t.Errorf("%+v", got)
			}
		})
	}
}
