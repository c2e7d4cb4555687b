package hand

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/box/enroll"
	"sluice/internal/layout"
	"sluice/internal/status"
)

// A script accepts a box by what the box itself says, and may run again.
func TestAScriptAcceptsABox(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.step("fetch once", 0, "")
	var view enroll.BoxView
	w.decode(&view, "box", "-json", "-root", string(w.root))
	if exit, out := run(t, "sluice", "trust", "accept", "box-1", "-fingerprint", ""); exit != 2 {
		t.Errorf("no fingerprint: exit status %d: %s", exit, out)
	}
	w.shell("if sluice trust accept box-1; then exit 1; fi", "XDG_CONFIG_HOME="+homes(t),
		"SLUICE_FINGERPRINT="+view.Fingerprint)
	w.ends("trust accept box-1 -plan -fingerprint "+view.Fingerprint, 0)
	for _, changes := range []int{1, 0} {
		var result struct {
			NewBoxes []struct{ Accepted bool } `json:"new_boxes"`
		}
		exit, said := w.decode(&result, "trust", "accept", "box-1", "-json", "-fingerprint",
			strings.ToUpper(view.Fingerprint))
		if exit != 0 || len(result.NewBoxes) != changes || w.rows()[0].New {
			t.Errorf("exit status %d, %+v: %s", exit, result, said)
		}
	}
}

// The enrolment key is replaced by the words of the guide.
func TestTheDeploymentFileHasLeaked(t *testing.T) {
	t.Parallel()
	w := newWorld(t) // for its bundles
	home, do := w.operator()
	operator, colleague := filepath.Join(home, ".config"), filepath.Join(w.dir, "colleague")
	ends := func(at string, want int, line string) string {
		t.Helper()
		exit, out := runAt(t, at, "sluice", strings.Fields(strings.ReplaceAll(line, "./", w.dir+"/"))...)
		if exit != want {
			t.Fatalf("%s: exit status %d, want %d: %s", line, exit, want, out)
		}
		return out
	}
	do(`cp deployment.json old.json; sluice enroll old.json -root $PWD/second -label box-2
		fetch once -root $PWD/second
		sluice trust accept box-2 -fingerprint $(sluice box -json -root $PWD/second | grep -Po 'fingerprint": *"\K\w+')
		sluice trust rekey; sluice trust sign trust.json -yes`)
	ends(colleague, 0, "join ./old.json")
	if plan := ends(operator, 0, "trust publish ./trust.json -plan"); !strings.Contains(plan, "box-1") ||
		strings.Contains(plan, "box-2") {
		t.Errorf("the plan does not name the new box alone: %s", plan)
	}
	ends(operator, 0, "init -o ./before.json")

	do(guide(t, "lost-key.md", "The deployment file has leaked"))
	do("sluice update -file edge-2.tar.zst -waves none -spread 0s -yes")
	w.roll()
	w.step("fetch once", 0, "")
	if w.running() != "2" {
		t.Errorf("runs %s: %+v", w.running(), w.result())
	}
	for _, line := range []string{"status -json", "status -json -deployment ./old.json"} {
		if out := ends(colleague, 0, line); !strings.Contains(out, "box-1") || !strings.Contains(out, "box-2") ||
			strings.Contains(out, `"`+string(status.Unreadable)+`"`) {
			t.Errorf("%s: %s", line, out)
		}
	}

	for _, file := range []string{"./old.json", "./before.json"} {
		tells(t, ends(operator, 78, "enroll "+file+" -root ./third -label box-3"))
	}
	if _, err := os.Lstat(layout.Root(filepath.Join(w.dir, "third")).Path(layout.Etc, "")); err == nil {
		t.Error("the old file has changed the machine")
	}
	ends(operator, 0, "enroll ./old.json -root ./own-box")
	ends(operator, 78, "enroll ./old.json -root ./own-box -label renamed")
	ends(operator, 0, "enroll ./deployment.json -root ./third -label box-3")

	tells(t, ends(colleague, 78, "init -o ./deployment.json"))
	if out := ends(colleague, 0, "init -json"); !strings.Contains(out, `"can_enroll": false`) {
		t.Error(out)
	}
	ends(colleague, 0, "join ./deployment.json")
	tells(t, ends(colleague, 78, "join ./old.json"))
	ends(colleague, 0, "init -o ./theirs.json")
	ends(operator, 0, "enroll ./theirs.json -root ./fourth -label box-4")
}
