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
	shows := func(args, pattern string) {
		t.Helper()
		out := w.ok("sluice", strings.Fields(args+" -deployment "+w.name)...)
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("sluice %s: %s", args, out)
		}
	}
	for _, v := range []string{"1", "2"} {
		w.promote(w.bundle(v, script(v)))
		w.roll()
	}
	w.step("fetch once", 0, "")
	shows("rollback edge -to 1 -yes", "edge is 1 on stable")
	shows("history edge", `(?s)stable +1 +\S+@\S+ +1 took it +\d+ B\n.* 1 → 2 +\S+ +1 took it +\d+ B\n.*  back to 1 `)
	shows("history -box box-1", `(?s) edge +stable +1 +applied +\d+ B\n.* edge +stable +2 +applied +\d+ B\n`)

	w.promote(w.bundle("3", script("3")), "-channel", "canary")
	shows("update edge -from canary -min-age 72h -yes", "^edge is 3 on canary only since")
	shows("update edge -from canary -yes", "edge is 3 on stable")
	shows("update edge -from canary -yes", "^edge is 3 on stable already")
	w.roll()
	w.holds("3")

	// 2 is in no pointer any more, and this machine has seen so for long.
	long := contract.At(time.Now().AddDate(0, 0, -91))
	w.must(os.WriteFile(filepath.Join(homes(t), "sluice", w.name, "unnamed.json"), contract.Ages{Schema: contract.One,
		At: contract.At(time.Now()), Since: map[string]contract.Time{"edge/1": long, "edge/2": long}}.Encode(), 0o600))
	shows("refresh", "^no pointer expires.*\nremoved edge 2 from the store: no pointer has named it for 90 days\n$")
	shows("refresh", "^no pointer expires: there is nothing to renew\n$")

	other := newWorldAt(t, tree.InMemory(t))
	both := w.ok("sluice", "history", "-deployment", "all")
	for _, name := range []string{w.name, other.name} {
		if !strings.Contains(both, "Deployment "+name+":") {
			t.Errorf("%s is not in %s", name, both)
		}
	}
	if status, out := run(t, "sluice", "init", "-deployment", "all", "-store", w.store.String()); status != 2 {
		t.Errorf("a deployment has the name all: %d: %s", status, out)
	}
}
