package stage

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/test/cut"
	"sluice/test/fault"
)

// cutStep is how many operations it goes on from one that it cuts at.
const cutStep = 4

// The power is cut at durable operations between the store and apply, and once when all is done. A set that has
// its name then is whole, and the promote arrives.
func TestPowerCut(t *testing.T) {
	if testing.Short() {
		t.Skip("needs root and loop devices: `make test` has them")
	}
	s, key := newStore(t, 10)
	for _, kind := range cut.Kinds {
		t.Run(kind, func(t *testing.T) {
			disk := cut.New(t, kind, filepath.Join(t.TempDir(), "disk"))
			for n, done := 1, false; !done; n += cutStep {
				w := traveller{T: t, store: s}
				w.must(disk.Clear())
				w = newTravellerIn(t, filepath.Join(disk.Path, "box"), s, key)
				w.must(disk.Sync())
				points := &fault.Points{At: n, Seen: func(i int, _, _ string) {
					if i == n {
						w.must(disk.Cut())
					}
				}}
				_ = w.live(points)
				if done = points.Count() < n; done {
					w.must(disk.Cut())
				}
				w.must(disk.Revive())
				sets, err := os.ReadDir(w.state.Path(layout.Sets))
				w.must(err)
				for _, e := range sets {
					if strings.HasPrefix(e.Name(), ".") {
						continue
					}
					set := w.state.Set(contract.Version(e.Name()))
					_, digest, err := record.Manifest(set)
					if err == nil {
						_, err = record.CheckSet(set, digest)
					}
					if err != nil {
						t.Errorf("cut at %d: %v", n, err)
					}
				}
				if done && len(sets) == 0 {
					t.Error("it was staged, and is gone")
				}
				w.arrives()
			}
		})
	}
}
