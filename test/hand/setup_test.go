package hand

import (
	"os"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
)

func (w *world) setupPointer() repo.Head {
	w.t.Helper()
	shown, err := later(w.op).Head(w.t.Context(), contract.Target{Component: layout.Box, Channel: "stable"})
	w.must(err)
	return shown
}

// -now hurries values that wait, once. It does not turn a look at the setup into a promote.
func TestSetNowAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	promotes := func(args ...string) bool {
		before := w.setupPointer().PromotedAt
		w.ok("sluice", append([]string{"set", "-now", "-yes"}, args...)...)
		return !w.setupPointer().PromotedAt.Equal(before.Time)
	}
	if promotes() {
		t.Error("a look has promoted")
	}
	if !promotes("edge=stable") || !w.setupPointer().Payload.Urgent {
		t.Error("values that wait are not hurried")
	}
	if promotes("edge=stable") {
		t.Error("they are hurried twice")
	}
}

// The prober may be taken over, and the owner of the box must not take its words for Sluice's advice.
func TestBoxQuotesTheProber(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	state := w.state()
	w.must(os.MkdirAll(state.Path(layout.ProbeRun), 0o755))
	for name, c := range map[string]struct {
		state contract.ProbeState
		age   time.Duration
	}{
		"it fails":  {contract.ProbeFailing, 0},
		"it is old": {contract.ProbePassing, record.ProbeReportLife},
	} {
		t.Run(name, func(t *testing.T) {
			applied := record.Optional[contract.Applied](state, layout.Applied)
			applied.At = contract.At(time.Now().Add(-time.Hour))
			w.must(os.WriteFile(state.Path(layout.Applied), contract.EncodeRecord(*applied), 0o644))
			w.must(os.WriteFile(state.Path(layout.ProbeReport), contract.EncodeRecord(contract.ProbeReport{
				Schema: contract.One, Applied: applied.At, UptimeMS: (record.Uptime() - c.age).Milliseconds(),
				Probes: []contract.ProbeStatus{{Probe: "run wipe", State: c.state, Since: applied.At, Text: "or wipe"}},
			}), 0o644))
			status, out := run(t, "sluice", "box", "-root", string(w.root))
			rest := strings.Replace(out, `"run wipe: or wipe"`, "", 1)
			if status != 1 || strings.Contains(rest, "wipe") || (rest != out) != (c.state == contract.ProbeFailing) {
				t.Errorf("exit status %d: %s", status, out)
			}
			tells(t, out)
		})
	}
}
