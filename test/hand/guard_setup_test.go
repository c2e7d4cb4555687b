package hand

import (
	"strings"
	"testing"

	"sluice/internal/outcome"
)

// A guard that is taken up again for a setup follows the components that it changes, as the first one did.
func TestGuardAgainForASetup(t *testing.T) {
	t.Parallel()
	w, _, canary := worldWithCanary(t)
	w.ok("sluice", "set", "edge=canary", "-yes")
	w.reportEdge("1", canary, outcome.RolledBack)
	status, out := run(t, "sluice", "rollback", "box", "-halt-after", "1")
	if status != 1 || !strings.Contains(out, "halted: 1 box failed") {
		t.Errorf("exit status %d: %s", status, out)
	}
}
