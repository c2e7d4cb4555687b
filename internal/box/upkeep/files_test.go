package upkeep

import (
	"os"
	"testing"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/layout"
)

// The repairs that a hold has kept waiting begin when it ends, and not at upkeep's next look.
func TestTheEndOfAHoldWakesUpkeep(t *testing.T) {
	for _, hold := range []layout.Place{layout.Hold, layout.HoldOf} {
		b := newProbedBox(t, nil)
		b.write(b.state.Path(hold), "")
		files, err := newFiles()
		b.must(err)
		t.Cleanup(files.close)
		files.follow(b.state.Root, b.state.Name, node.Build{Set: b.state.Set(b.applied.Version)})
		b.must(os.Remove(b.state.Path(hold)))
		select {
		case <-files.wake:
		case <-time.After(5 * time.Minute): // nothing else wakes it here
			t.Fatalf("%s is removed, and upkeep sleeps on", hold)
		}
	}
}
