package hand

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/test/tree"
)

// An operator looks back, goes back, and gives everybody what canary has.
func TestLookingBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	shows := func(args string) {
		t.Helper()
		tells(t, w.ok("sluice", strings.Fields(args+" -deployment "+w.name)...))
	}
	leaves := func(args, version string) {
		t.Helper()
		shows(args)
		if w.promoted() != version {
			t.Errorf("after sluice %s, stable has %s", args, w.promoted())
		}
	}
	for _, v := range []string{"1", "2"} {
		w.promote(w.bundle(v, script(v)))
		w.roll()
	}
	w.step("fetch once", 0, "")
	leaves("rollback edge -to 1 -yes", "1")
	for _, args := range []string{"history edge", "history -box box-1"} {
		out := w.ok("sluice", strings.Fields(args+" -deployment "+w.name)...)
		tells(t, regexp.MustCompile(`(?m)^\S.*?  +`).ReplaceAllString(out, "")) // the first column has ages
	}

	w.promote(w.bundle("3", script("3")), "-channel", "canary")
	leaves("update edge -from canary -min-age 72h -yes", "1")
	leaves("update edge -from canary -yes", "3")
	leaves("update edge -from canary -yes", "3")
	w.roll()
	w.holds("3")

	// 2 is in no pointer any more, and this machine has seen so for long.
	long := contract.At(time.Now().AddDate(0, 0, -91))
	w.must(os.WriteFile(filepath.Join(homes(t), "sluice", w.name, "unnamed.json"), contract.Ages{Schema: contract.One,
		At: contract.At(time.Now()), Since: map[string]contract.Time{"edge/1": long, "edge/2": long}}.Encode(), 0o600))
	shows("refresh")
	shows("refresh")

	other := newWorldAt(t, tree.InMemory(t))
	both := w.ok("sluice", "history", "-deployment", "all")
	for _, name := range []string{w.name, other.name} {
		if !strings.Contains(both, " "+name+":") {
			t.Errorf("%s is not in %s", name, both)
		}
	}
	if status, out := run(t, "sluice", "init", "-deployment", "all", "-store", w.store.String()); status != 2 {
		t.Errorf("a deployment has the name all: %d: %s", status, out)
	}
}
