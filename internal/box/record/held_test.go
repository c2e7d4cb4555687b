package record

import (
	"os"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// On a held box a damaged set stays as it is, unless a roll is open that may go back to it.
func TestDamageOfAHeldBox(t *testing.T) {
	for name, c := range map[string]struct {
		files []layout.Place
		want  bool
	}{
		"not held":                 {nil, true},
		"held":                     {[]layout.Place{layout.Hold}, false},
		"held, and a roll is open": {[]layout.Place{layout.HoldOf, layout.Journal}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newState(t)
			if err := os.MkdirAll(s.Path(layout.Etc), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := s.Save(layout.Drift, contract.Drift{Schema: contract.One, SetDamaged: true,
				Refs: []contract.DriftRef{}}); err != nil {
				t.Fatal(err)
			}
			for _, p := range c.files {
				if err := os.WriteFile(s.Path(p), nil, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if in, err := s.Known(nil); err != nil || in.Damaged != c.want {
				t.Errorf("it is to be repaired: %t, want %t (%v)", in.Damaged, c.want, err)
			}
		})
	}
}
