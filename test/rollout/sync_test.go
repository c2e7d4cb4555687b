package rollout

import (
	"context"
	"errors"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/box"
)

// `sluice sync` overrules the window of its box, and not the waves.
func syncByOwner(s *scene, witness, owned contract.Label) {
	s.install()
	day := time.Now().AddDate(0, 0, 3).Format("Mon")
	s.shell(owned, "echo 'SLUICE_WINDOW="+day+" 02:00 1h' >>/etc/sluice/box.conf")

	p := s.promote(with(s.pack("v2"), "-waves", "none", "-spread", "1s")...)
	s.wait(p, reason.Window, owned)
	s.sync(owned, outcome.ExitDone)
	s.serve("v2 hello", owned)
	s.arrives(p, everyBox...)

	p = s.promoteWith(with(s.pack("v3", cued), inWaves("1", shortBake)...), witness)
	s.wait(p, reason.Window, owned)
	s.wait(p, reason.Wave, allBut(witness, owned)...)
	for _, label := range []contract.Label{owned, allBut(witness, owned)[0]} {
		s.sync(label, outcome.ExitDeferred)
		s.untouched(p, label)
		s.serve("v2 hello", label)
	}

	// Once its wave is open, only the window is left to overrule.
	s.cue("v3")
	s.arrives(p, allBut(owned)...)
	s.wait(p, reason.Window, owned)
	s.sync(owned, outcome.ExitDone)
	s.serve("v3 hello", owned)
	s.shell(owned, "sed -i /^SLUICE_WINDOW=/d /etc/sluice/box.conf")
}

// sync runs `sluice sync` for the component on a box, and checks its exit status.
func (s *scene) sync(label contract.Label, want int) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), box.RollTime) // it may install a release that waits for its cue
	defer cancel()
	// So many components and promotes reach the door's limit of requests. Then sync rightly says to try again.
	s.until("sync on "+string(label), func() error {
		c := s.machines[label].Command(ctx, "/srv/sluice", "sync", string(s.component))
		said, err := c.CombinedOutput()
		switch status := c.ProcessState.ExitCode(); {
		case status == outcome.ExitDeferred && strings.Contains(string(said), " "+string(reason.Store)+": "):
			return errors.New(string(said))
		case status != want:
			s.Fatalf("sync on %s: %v, want exit status %d: %s", label, err, want, said)
		}
		return nil
	})
}
