package hand

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/operator/notify"
	"sluice/internal/outcome"
	"sluice/internal/reason"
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

	var failures []notify.Event
	for events := json.NewDecoder(strings.NewReader(look())); events.More(); {
		var event notify.Event
		w.must(events.Decode(&event))
		if event.Event == notify.EventFailed {
			failures = append(failures, event)
		}
	}
	if len(failures) != 1 || failures[0].Version != "2" || reason.Text(failures[0].Reason).Code() != reason.VersionLie {
		t.Fatalf("%+v", failures)
	}
	tells(t, failures[0].Text)
	if events := look(); events != "" {
		t.Errorf("told again: %s", events)
	}
}
