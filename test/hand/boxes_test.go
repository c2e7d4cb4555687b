package hand

import (
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// A name belongs to the box that an operator has accepted: neither another machine with the
// deployment file gets it, nor whoever writes to the store too. `sluice forget` sets it free.
func TestANameBelongsToOneBox(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.step("fetch once", 0, "")
	status := func(says ...string) {
		t.Helper()
		out := w.ok("sluice", "status")
		for _, s := range says {
			if !strings.Contains(out, s) {
				t.Errorf("status does not say %q: %s", s, out)
			}
		}
	}
	status("nobody has accepted yet: 1")
	if exit, out := run(t, "sluice", "trust", "accept"); exit != 2 || !strings.Contains(out, "only a person can tell") {
		t.Errorf("a timer accepts boxes: exit status %d: %s", exit, out)
	}
	accept := func() {
		t.Helper()
		p := terminal(t, homes(t), "sluice", "trust", "accept")
		p.reads("do you know each of these boxes?")
		p.types("y\n")
		if exit, out := p.ends(); exit != 0 || !strings.Contains(out, "Boxes accepted: 1") {
			t.Errorf("exit status %d: %s", exit, out)
		}
	}
	accept()

	// One that says it is of another kind now is not accepted among others: it would get the secrets of that.
	w.ok("sluice", "set", "-channel", "vault", "-new", "edge=stable", "-yes")
	own := filepath.Join(homes(t), "sluice", w.name, "deployment.json")
	out := w.ok("sluice", "enroll", own, "-root", string(w.root), "-label", "box-1", "-channel", "vault")
	if strings.Contains(out, "remove it") {
		t.Errorf("the operator is told to remove what he needs: %s", out)
	}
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
	status("unreadable", "the key of box box-1 has not signed it")

	w.ok("sluice", "forget", "box-1", "-yes")
	if exit, out := run(t, "sluice", "forget", "box-1", "-yes"); exit != 2 || !strings.Contains(out, "there is no box") {
		t.Errorf("forgotten twice: exit status %d: %s", exit, out)
	}
	w.ok("sluice", enroll...)
	accept()
	other.step("fetch once", 0, "")
	status("current")
	w.step("fetch once", 0, "") // the machine that was forgotten is still there
	status("unreadable", "the key of box box-1 has not signed it")
}
