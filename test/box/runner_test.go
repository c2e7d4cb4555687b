package box

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A CI runner is a service that reads what its jobs print. They inherit its variables.
func TestUnderACIRunner(t *testing.T) {
	f := enrolled(t, usualComponents)
	ctx := t.Context()
	const job = `exec >/srv/job.log 2>&1
		touch "$RUNTIME_DIRECTORY/runner.pid"
		` + Operator + `/sluice enroll /nowhere.json
		/opt/sluice/sluice/current/bin/fetch pointer -component sluice
		ls "$RUNTIME_DIRECTORY"`
	must[bool](t)(true, f.Write("/srv/job", job, 0o644))
	must[string](t)(f.Exec(ctx, "systemd-run", "--wait", "-p", "RuntimeDirectory=runner", "sh", "/srv/job"))
	log := string(must[[]byte](t)(os.ReadFile(filepath.Join(f.Root, "srv/job.log"))))
	for what, want := range map[string]string{"the error": "/nowhere.json", "the pointer": `"payload"`,
		"the runner's own file": "runner.pid"} {
		if !strings.Contains(log, want) {
			t.Errorf("the job's log lacks %s:\n%s", what, log)
		}
	}
}
