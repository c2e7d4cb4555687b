package hand

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/status"
)

// A name belongs to the box that an operator has accepted: neither another machine with the
// deployment file gets it, nor whoever writes to the store too. `sluice forget` sets it free.
func TestANameBelongsToOneBox(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.step("fetch once", 0, "")
	shows := func(state status.State, isNew bool) status.Row {
		t.Helper()
		rows := w.rows()
		at := slices.IndexFunc(rows, func(r status.Row) bool { return r.State == state && r.New == isNew })
		if at < 0 {
			t.Fatalf("no row is %s: %+v", state, rows)
		}
		return rows[at]
	}
	shows(status.Current, true)
	tells(t, besideTable(w.ok("sluice", "status")))
	tells(t, w.ends("trust accept", 2)) // no timer accepts boxes
	tells(t, w.accepts())

	// One that says it is of another kind now is not accepted among others: it would get the secrets of that.
	w.ok("sluice", "set", "-channel", "vault", "-new", "edge=stable", "-yes")
	own := filepath.Join(homes(t), "sluice", w.name, "deployment.json")
	// The operator needs this file, and is not told to remove it.
	advice := w.ok("sluice", "enroll", own, "-root", string(w.root), "-label", "box-1", "-channel", "vault")
	tells(t, advice)
	w.step("fetch once", 0, "")
	if exit, out := run(t, "sluice", "trust", "accept"); exit != 0 || !strings.Contains(out, "trust accept box-1'") {
		t.Errorf("another kind: exit status %d: %s", exit, out)
	}

	other := *w
	other.root = layout.Root(filepath.Join(w.dir, "other"))
	enroll := []string{"enroll", filepath.Join(w.dir, "deployment.json"), "-root", string(other.root), "-label", "box-1"}
	if exit, out := run(t, "sluice", enroll...); exit != 78 || !strings.Contains(out, "sluice forget box-1") {
		t.Errorf("another machine gets the name: exit status %d: %s", exit, out)
	}
	w.report(contract.Heartbeat{Label: "box-1"})
	tells(t, string(shows(status.Unreadable, false).Reason))

	w.ok("sluice", "forget", "box-1", "-yes")
	tells(t, w.ends("forget box-1 -yes", 2))
	w.ok("sluice", enroll...)
	w.accepts()
	other.step("fetch once", 0, "")
	shows(status.Current, false)
	w.step("fetch once", 0, "") // the machine that was forgotten is still there
	tells(t, string(shows(status.Unreadable, false).Reason))
}
