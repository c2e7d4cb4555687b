package box

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// relay has three services. front reloads a folder, queue reads values, and report is bound to queue.
func relay(version string, changed map[string]string) map[string]string {
	service := func(name, lines string) string {
		return lines + "Type=exec\nExecStart=/bin/sleep infinity\nExecStartPost=/bin/sh -c 'echo restart " + name +
			" >>/run/relay'\n[Install]\nWantedBy=multi-user.target\n"
	}
	files := map[string]string{
		"units/front.service":  service("front", "[Service]\nExecReload=/bin/sh -c 'echo reload front >>/run/relay'\n"),
		"units/queue.service":  service("queue", "[Service]\nEnvironmentFile=/opt/sluice/relay/environment\n"),
		"units/report.service": service("report", "[Unit]\nPartOf=queue.service\n[Service]\n"),
		"etc/front.conf":       "1", "etc/routes/a": "1", "etc/queue.conf": "1", "etc/report.conf": "1",
		"manifest.json": fmt.Sprintf(`{"component": "relay", "version": %q, "values": {"SIZE": {"default": "1"}},
"units": {"enable": ["front.service", "queue.service", "report.service"], "restart": [
  {"unit": "front.service", "inputs": ["etc/front.conf"], "reload": ["etc/routes"]},
  {"unit": "queue.service", "inputs": ["etc/queue.conf"]}, {"unit": "report.service", "inputs": ["etc/report.conf"]}]},
"gate": {"pass_within": "5m", "soak": "100ms"}}`, version),
	}
	maps.Copy(files, changed)
	return files
}

// What -plan says will restart and reload is what the service manager then does.
func TestPlanComesTrue(t *testing.T) {
	f := enrolled(t, "relay=stable")
	ctx := t.Context()
	step := func(want string, args ...string) {
		t.Helper()
		args = append(args, "-store", f.Store, "-key", Operator+"/key.key")
		out := must[string](t)(f.Sluice(ctx, append(args, "-plan", "-json")...))
		var plan struct {
			Effects []struct{ Restarts, Reloads, Starts []string }
		}
		if err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &plan); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		var planned []string
		for _, e := range plan.Effects {
			for _, unit := range slices.Concat(e.Restarts, e.Starts) {
				planned = append(planned, "restart "+strings.TrimSuffix(unit, ".service"))
			}
			for _, unit := range e.Reloads {
				planned = append(planned, "reload "+strings.TrimSuffix(unit, ".service"))
			}
		}
		must[string](t)(f.Exec(ctx, "sh", "-c", ": >/run/relay"))
		must[string](t)(f.Sluice(ctx, append(args, "-yes", "-wait", "-timeout", RollTime.String())...))
		done := strings.Split(strings.TrimSpace(must[string](t)(f.Exec(ctx, "sort", "/run/relay"))), "\n")
		slices.Sort(planned)
		if !slices.Equal(planned, done) || strings.Join(done, ", ") != want {
			t.Errorf("%s: planned %q, done %q, want %q", args, planned, done, want)
		}
	}
	update := func(version string, changed map[string]string) []string {
		return []string{"update", "-file", must[string](t)(f.Bundle(ctx, "relay-"+version, relay(version, changed)))}
	}
	f.shows(t, "relay", "waiting", "")
	step("restart front, restart queue, restart report", update("1", nil)...)
	step("reload front", update("2", map[string]string{"etc/routes/b": "1"})...)
	// The window is shut, unless this runs in that very minute.
	step("restart queue, restart report", "set", "relay.SIZE=2", "SLUICE_WINDOW=Sun 04:17 1m", "-now")
	step("reload front", "rollback", "relay", "-now")
}
