package apply

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/unit"
)

// onePlaced judges that the links below /etc which lead to the component are those of one build.
func (b *testbox) onePlaced(m contract.Manifest) error {
	want := map[string]string{}
	for _, f := range m.Files {
		if strings.HasPrefix(f.Path, contract.TmpfilesFolder) {
			for _, p := range unit.Places(m.Component, must(os.ReadFile(filepath.Join(b.state.Set(m.Version), f.Path)))) {
				want[p.At] = p.From
			}
		}
	}
	entries, err := os.ReadDir(b.root.Join("/etc"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		at := filepath.Join("/etc", e.Name())
		to, err := os.Readlink(b.root.Join(at))
		if err != nil {
			continue
		}
		if want[at] != to {
			return fmt.Errorf("%s leads to %q, %q wants %q", at, to, m.Version, want[at])
		}
		delete(want, at)
	}
	if len(want) > 0 {
		return fmt.Errorf("links of %q are missing: %v", m.Version, want)
	}
	return nil
}

// What somebody has put in the place of a link or a copy is his. A copy that nobody has changed goes with its build.
func TestPlacedIsUndone(t *testing.T) {
	b := newBox(t)
	lines := "L /etc/mine - - - - /opt/sluice/edge/current/bin/edge\n" +
		"L /etc/link - - - - /opt/sluice/edge/current/bin/edge\n" +
		"L \"/etc/of edge\" - - - - /opt/sluice/edge/current/bin/edge\n" +
		"C /etc/copy - - - - /opt/sluice/edge/current/etc/copy\nC /etc/edited - - - - /opt/sluice/edge/current/etc/copy\n"
	one := b.stage("1", map[string]string{"tmpfiles.d/edge.conf": lines, "etc/copy": "as it came"}, nil)
	b.manager.OnStart = failing
	b.must(os.Symlink("/srv/mine", b.root.Join("/etc/mine")))
	b.write("/etc/copy", "as it came", 0o644) // the recorder makes no copies
	b.write("/etc/edited", "by somebody", 0o644)
	_ = b.apply()
	b.ended(one, outcome.RolledBack, reason.Gate)
	for at, stays := range map[string]bool{"/etc/mine": true, "/etc/link": false, "/etc/of edge": false,
		"/etc/copy": false, "/etc/edited": true} {
		if got := exists(b.root.Join(at)); got != stays {
			t.Errorf("%s is there: %v, want %v", at, got, stays)
		}
	}
}
