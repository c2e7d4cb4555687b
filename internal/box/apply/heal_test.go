package apply

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
	"sluice/test/recorder"
)

func TestHeal(t *testing.T) {
	b := newBox(t)
	for _, u := range []string{"sluice-verify@.path", "sluice-stage@.path"} {
		b.must(os.WriteFile(b.root.Join("/etc/systemd/system/"+u), []byte("[Install]\nWantedBy=paths.target\n"), 0o644))
	}
	err := b.manager.Start(context.Background(), "sluice-verify@edge.path")
	b.must(err)
	b.stage("1", nil, nil)
	b.must(b.apply())
	left := []string{filepath.Join(b.state.Path(layout.OptOf), ".seen.json.tmp"),
		filepath.Join(b.state.Path(layout.Sets), ".9.partial", "x"), filepath.Join(b.state.Path(layout.Sets), ".8.tmp"),
		b.state.Path(layout.Reserve), b.root.Join("/etc/systemd/system/.edge.service.sluice-back")}
	for _, path := range left {
		b.must(os.MkdirAll(filepath.Dir(path), 0o755))
		b.must(os.WriteFile(path, nil, 0o644))
	}
	b.manager.Forget()
	b.must(b.applier().Heal(context.Background(), false))
	// Only what is installed and does not watch is started.
	want := []string{"enable sluice-verify@edge.path", "reload", "enable sluice-stage@edge.path", "reload",
		"reset-failed sluice-stage@edge.service", "reset-failed sluice-stage@edge.path",
		"start sluice-stage@edge.path"}
	if got := b.manager.Calls(); !slices.Equal(got, want) {
		t.Errorf("calls: %v", got)
	}
	for _, path := range left {
		if exists(path) {
			t.Errorf("%s is left", path)
		}
	}
	b.runs("1")
	b.manager.Forget()
	b.must(b.applier().Heal(context.Background(), false))
	if got := b.manager.Calls(); len(got) > 0 {
		t.Errorf("a second time: %v", got)
	}
}

// A failed roll is shown as long as its release is wanted.
func TestHealForgivesAFailedRoll(t *testing.T) {
	for how, forgiven := range map[outcome.Outcome]bool{outcome.Noted: true, outcome.RolledBack: false} {
		t.Run(string(how), func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			last, _, err := record.Load[contract.Result](b.state, layout.Result)
			b.must(err)
			last.Outcome = how
			b.must(b.state.Save(layout.Result, last))
			b.manager.Break("sluice-apply@edge.service", 1)
			b.manager.Forget()
			b.must(b.applier().Heal(t.Context(), false))
			if got := slices.Contains(b.manager.Calls(), "reset-failed sluice-apply@edge.service"); got != forgiven {
				t.Errorf("calls: %v", b.manager.Calls())
			}
		})
	}
}

func TestHealStartsTheRecoveryOfAnOpenRoll(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.stage("2", nil, nil)
	b.cutAt(Gating)
	b.manager.Forget()
	b.must(b.applier().Heal(context.Background(), false))
	if got := b.manager.Calls(); !slices.Equal(got, []string{"queue sluice-recover@edge.service"}) {
		t.Errorf("calls: %v", got)
	}
	if !b.state.Open() {
		t.Error("heal closed the roll itself")
	}
}

// The recovery of an open roll is tried for ever, and ever more seldom. While it is
// at work it is left alone.
func TestHealTriesRecoveryAgain(t *testing.T) {
	for name, c := range map[string]struct {
		tries  int
		state  string
		ago    time.Duration // since the last try ended
		queued bool
	}{
		"first":          {0, "inactive", 0, true}, // that ended was another roll's
		"second":         {1, "failed", time.Minute, true},
		"many, just now": {9, "failed", time.Minute, false},
		"many, long ago": {9, "failed", decide.MaxRetry, true},
		"at work":        {1, "activating", time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			b.stage("2", nil, nil)
			b.cutAt(Gating)
			j, _, err := record.Load[contract.Journal](b.state, layout.Journal)
			b.must(err)
			j.Tries = c.tries
			b.must(b.state.SaveJournal(j))
			b.manager.Forget()
			a := b.applier()
			a.Manager = recovery{b.manager, c.state, uint64((systemd.Since(0) - c.ago) / time.Microsecond)}
			b.must(a.Heal(context.Background(), true))
			if queued := len(b.manager.Calls()) > 0; queued != c.queued {
				t.Errorf("calls: %v", b.manager.Calls())
			}
		})
	}
}

// recovery is a manager whose recovery is in a state since a moment.
type recovery struct {
	*recorder.Manager
	state string
	left  uint64
}

func (r recovery) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := r.Manager.Unit(ctx, name)
	if strings.HasPrefix(name, "sluice-recover@") {
		u.ActiveState, u.Left = r.state, r.left
	}
	return u, err
}

// A path unit that waits although its marker is there watches a folder that was lost.
func TestHealRestartsAPathUnitThatMissesItsMarker(t *testing.T) {
	const path = "sluice-apply@edge.path"
	for _, raised := range []bool{false, true} {
		b := newBox(t)
		b.stage("1", nil, nil)
		b.must(b.apply())
		if raised {
			b.must(intake.Raise(b.state.Path(layout.Staged)))
		}
		a := b.applier()
		a.Manager = tampering{b.manager, func(u *systemd.Unit) {
			if u.Name == path {
				u.LoadState, u.UnitFileState, u.ActiveState, u.SubState = "loaded", "enabled", "active", "waiting"
			}
		}}
		b.must(a.Heal(t.Context(), true))
		if calls := b.manager.Calls(); slices.Contains(calls, "restart "+path) != raised {
			t.Errorf("marker raised: %t; calls: %v", raised, calls)
		}
	}
}
