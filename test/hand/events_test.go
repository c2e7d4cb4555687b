package hand

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/outcome"
)

// A release that a box refuses and that is rolled back between two looks is told, from what the box really reports.
func TestAFailureBetweenTwoLooksIsTold(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	look := func() string {
		t.Helper()
		file := filepath.Join(t.TempDir(), "events")
		c := command(t, homes(t), "sluice", "status", "-exec", "cat >>"+file)
		c.Env = append(c.Env, "XDG_CACHE_HOME="+filepath.Join(w.dir, "cache"))
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		events, _ := os.ReadFile(file)
		return string(events)
	}
	w.promote(w.bundle("1", script("1")))
	w.roll()
	w.step("fetch once", 0, "")
	if events := look(); events != "" {
		t.Fatal(events)
	}

	w.promote(w.unchecked("2", script("another version")))
	for _, program := range []string{"fetch once", "verify", "stage"} {
		w.step(program, 0, "")
	}
	w.step("apply", outcome.ExitFailed, "")
	w.ok("sluice", "rollback", "edge", "-yes")
	w.pipeline()
	w.step("fetch once", 0, "")

	events := look()
	told := regexp.MustCompile(`"text": "edge 2 on channel stable failed on box-1, and was rolled back to 1: ` +
		`version-lie: `)
	if !told.MatchString(events) || strings.Count(events, `"event": "failed"`) != 1 {
		t.Error(events)
	}
	if events := look(); events != "" {
		t.Errorf("told again: %s", events)
	}
}
