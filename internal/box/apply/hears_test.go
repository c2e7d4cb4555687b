package apply

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/internal/trust"
	"sluice/test/golden"
	"sluice/test/signed"
)

// A release that cuts the box off from its store is gone back from, and tried three times: it may
// have been the store. The way back needs no store.
func TestHearsItsStore(t *testing.T) {
	defer func(was time.Duration) { hearsAgain = was }(hearsAgain)
	hearsAgain = time.Millisecond
	stranger := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	for name, c := range map[string]struct {
		store   contract.Duration // of the probe
		answers int               // the question that is answered; 0: none
		key     ed25519.PrivateKey
		job     string
		want    outcome.Outcome
	}{
		"at once":               {contract.Duration(time.Minute), 1, operator, systemd.JobDone, outcome.Applied},
		"at the second try":     {contract.Duration(time.Minute), 2, operator, systemd.JobDone, outcome.Applied},
		"never":                 {contract.Duration(time.Millisecond), 0, operator, systemd.JobDone, outcome.RolledBack},
		"a stranger":            {contract.Duration(time.Millisecond), 1, stranger, systemd.JobDone, outcome.RolledBack},
		"an answer of long ago": {contract.Duration(time.Millisecond), 1, operator, "failed", outcome.RolledBack},
		"nobody asks":           {0, 0, operator, systemd.JobDone, outcome.Applied},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			asked := 0
			b.manager.OnStart = func(unit string, u *systemd.Unit) string {
				if unit != "sluice-pointer@edge.service" {
					return systemd.JobDone
				}
				u.ActiveState = "inactive"
				if asked++; asked == c.answers {
					at := contract.At(time.Unix(9, 0))
					p := signed.Pointer("edge", "stable", at, contract.Release{Version: "2", ReleasedAt: at,
						Artifacts: map[contract.Platform]contract.Artifact{}})
					answer := b.state.Path(layout.PointerAnswer)
					b.must(os.MkdirAll(filepath.Dir(answer), 0o755))
					b.must(os.WriteFile(answer, trust.Sign(contract.PointerLadder, p.Encode(), c.key).Encode(), 0o644))
				}
				return c.job
			}
			two := b.stage("2", nil, func(m *contract.Manifest) {
				if c.store > 0 {
					m.Gate.Probes = []contract.Probe{{Store: c.store}}
				}
			})
			err := b.apply()
			if (err == nil) != (c.want == outcome.Applied) || (asked > 0) != (c.store > 0) {
				t.Errorf("asked %d times, %v", asked, err)
			}
			if c.want == outcome.Applied {
				b.ended(two, c.want, "")
				b.runs("2")
				return
			}
			r := b.ended(two, c.want, reason.Store)
			b.runs("1")
			if outcome.Terminal(r.Outcome, r.Reason.Code(), r.Attempt) {
				t.Errorf("%+v", r)
			}
			golden.Wording(t, r.Reason)
			b.must(b.applier().Heal(t.Context(), false))
			if b.woken() {
				t.Error("heal has it tried again, though nothing says that the store is back")
			}
		})
	}
}
