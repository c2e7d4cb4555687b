package hand

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/enroll"
	"sluice/internal/config"
	"sluice/internal/layout"
	"sluice/internal/phrase"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// Owner and operator see until when a hold lasts. Once that has passed, it stops nothing.
func TestAHoldForSomeTime(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	on := " -root " + string(w.root)
	view := func() enroll.ComponentView {
		t.Helper()
		var view enroll.BoxView
		w.decode(&view, strings.Fields("box -json"+on)...)
		return view.Components["edge"]
	}
	row := func() status.Row {
		t.Helper()
		w.step("fetch once", 0, "")
		rows := w.rows()
		return rows[slices.IndexFunc(rows, func(r status.Row) bool { return r.Component == "edge" })]
	}
	tells(t, w.ends("hold -for 0"+on, 2))
	w.ends("hold -for -1h"+on, 2)
	if view().Held {
		t.Error("a hold that was refused is in force")
	}

	earliest := time.Now().Add(7 * phrase.Day)
	said := w.ends("hold edge -for 7d"+on, 0)
	edge := view()
	if !edge.Held || edge.HeldUntil.Before(earliest) || edge.HeldUntil.After(time.Now().Add(7*phrase.Day+time.Second)) {
		t.Fatalf("%+v", edge)
	}
	end := edge.HeldUntil.Format(time.DateTime)
	if r := row(); r.State != status.Current || !r.Reason.List().Has(reason.Postponed) {
		t.Errorf("with nothing to install: %+v", r)
	}
	for _, out := range []string{said, w.ends("box"+on, 0), w.ends("status", 0), w.ends("why box-1", 0)} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), end) {
			t.Errorf("%s is not in:\n%s", end, out)
		}
	}
	if out := w.ends("hold -for 1h"+on, 0); !strings.Contains(out, end) {
		t.Errorf("it does not say that edge is held for longer: %s", out)
	}

	w.promote(w.bundle("2", script("2")))
	if r := row(); r.State != status.Held || !strings.Contains(string(r.Reason), end) {
		t.Errorf("with a release to install: %+v", r)
	}
	w.step("verify", 0, "")
	w.step("stage", 0, "")
	w.step("apply", 69, "held: ")
	for _, place := range []layout.Place{layout.Hold, layout.HoldOf} { // a week later
		w.must(os.WriteFile(w.state().Path(place), config.Hold{Until: time.Now().Add(-time.Second)}.Encode(), 0o644))
	}
	w.step("apply", 0, "")
	if r := row(); w.running() != "2" || r.Reason.List().Has(reason.Held, reason.Postponed) || view().Held {
		t.Errorf("after its end: %+v", r)
	}
	if out := w.ends("resume"+on, 0); out != "" {
		t.Errorf("resume tells of a hold that has ended: %s", out)
	}

	w.shell("sluice hold"+on, "SLUICE_FOR=1h")
	if edge := view(); !edge.Held || !edge.HeldUntil.IsZero() {
		t.Errorf("a variable has ended a hold: %+v", edge)
	}
	w.must(os.WriteFile(filepath.Join(w.root.Path(layout.Etc, ""), "leave"), nil, 0o644))
	if exit, out := run(t, "sluice", strings.Fields("hold -for 1h"+on)...); exit == 0 {
		t.Errorf("the hold of a box that leaves has got an end: %s", out)
	}
	if text, err := os.ReadFile(w.state().Path(layout.Hold)); err != nil || len(text) > 0 {
		t.Errorf("%q, %v", text, err)
	}
}
