package box

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// probeReport is where the prober tells of the component edge.
const probeReport = "/run/sluice-probe/edge.json"

// proberReports waits until a word stands so often in that report.
func (f *Fleet) proberReports(t *testing.T, word string, times int) {
	t.Helper()
	must[bool](t)(true, Until(t.Context(), fmt.Sprintf("%d times %s", times, word), RollTime, func() (bool, error) {
		report, err := f.Exec(t.Context(), "cat", probeReport)
		return err == nil && strings.Count(report, strconv.Quote(word)) == times, errors.Join(err, errors.New(report))
	}))
}

// A service hangs after its soak. The operator is told, root restarts it as the manifest asks, and a prober that is
// gone does not pass for health.
func TestAServiceHangsAfterItsSoak(t *testing.T) {
	f := enrolled(t, usualComponents)
	ctx := t.Context()
	run := func(script string) { t.Helper(); must[string](t)(f.Exec(ctx, "sh", "-ec", script)) }
	files := must[map[string]string](t)(Edge("1", "", Quick))
	files["bin/whoami"] = "#!/bin/sh\n[ \"$(id -u)\" != 0 ] && ! touch /run/edge/probed\n"
	files["manifest.json"] = strings.Replace(files["manifest.json"], `"status": 200}`,
		`"watch": "restart"}, {"tcp": "127.0.0.1:8080"}, {"exec": ["bin/whoami"], "watch": "report"}`, 1)
	promoted := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "edge", files))))
	must[contract.Result](t)(f.Ended(ctx, promoted, outcome.Applied))
	f.proberReports(t, "passed_at", 3)

	// On a held box nothing is restarted, so the test sees the fault however busy the machine is.
	hung := f.life(ctx, "edge.service")
	run("sluice hold edge; systemctl kill -s STOP edge.service")
	f.proberReports(t, "failing", 2)
	f.shows(t, "edge", "down", "hung: ", "http http://127.0.0.1:8080/: ", "tcp 127.0.0.1:8080: ")
	if f.life(ctx, "edge.service") != hung {
		t.Error("a service of a held component was restarted")
	}

	run("sluice resume edge")
	f.proberReports(t, "passing", 3)
	if f.life(ctx, "edge.service") == hung {
		t.Error("it answers without a restart")
	}
	f.shows(t, "edge", "current", "")

	run("systemctl stop sluice-upkeep.service " + layout.ProbeService)
	f.shows(t, "edge", "drifted", "unprobed")
	run("systemctl start " + layout.ProbeService)
	f.shows(t, "edge", "current", "")
}
