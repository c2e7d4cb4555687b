package hand

import (
	"testing"

	"sluice/internal/outcome"
)

// A guard that is taken up again for a setup follows the components that it changes, as the first one did.
func TestGuardAgainForASetup(t *testing.T) {
	t.Parallel()
	w, _, canary := worldWithCanary(t)
	w.ok("sluice", "set", "edge=canary", "-yes")
	w.reportEdge("1", canary, outcome.RolledBack)
	setup := w.setupPointer().Payload.Current.Version
	tells(t, lastLine(w.ends("rollback box -halt-after 1", 1)))
	if w.setupPointer().Payload.Current.Version == setup {
		t.Error("the setup was not rolled back")
	}
}
