package apply

import (
	"os"
	"strings"
	"testing"

	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

func TestLinesThatBothBuildsLogAreToldOnce(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	b.manager.OnStart = failing
	_ = b.apply()
	b.ended(two, outcome.RollbackFailed, reason.Gate)
	lines := string(must(os.ReadFile(b.state.Path(layout.LastLines))))
	if strings.Count(lines, "log of edge.service") != 1 {
		t.Error(lines)
	}
}
