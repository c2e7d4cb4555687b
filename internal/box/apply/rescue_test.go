package apply

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/fault"
	"sluice/test/golden"
	"sluice/test/recorder"
)

// Nothing that is broken on the box leaves a service down, a roll open for ever, or a
// good release condemned.

// What systemd's tools make of the good build's fragments fails by now. Its services
// come up again all the same, and the next release is not held up.
func TestFragmentsThatFailOnTheWayBack(t *testing.T) {
	b := newBox(t)
	b.stageFull("1")
	b.must(b.apply())
	two := b.stageFull("2")
	ill := false
	b.manager.OnStart = func(name string, u *systemd.Unit) string {
		if b.target() == "2" {
			ill = true
			return failing(name, u)
		}
		return systemd.JobDone
	}
	b.manager.OnRun = func(c systemd.Command) systemd.Output {
		if ill && filepath.Base(c.Argv[0]) == "systemd-tmpfiles" {
			return systemd.Output{Status: 73}
		}
		return systemd.Output{Text: strings.Join(c.Argv, " ")}
	}
	// The first try to go back does not get to its end. The next says the same, once.
	b.manager.Fault.Refuse = func(op, _ string) error {
		if ill && op == "manager: enable" {
			return errors.New("the manager is ill")
		}
		return nil
	}
	if err := b.apply(); !b.state.Open() {
		t.Errorf("it is over: %v", err)
	}
	b.manager.Fault.Refuse = nil
	_ = b.apply()
	// It says once what has failed on the way back.
	golden.Wording(t, b.ended(two, outcome.RolledBack, reason.Gate).Reason)
	if !slices.Contains(b.manager.Active(), "edge.service") {
		t.Errorf("active: %v", b.manager.Active())
	}
	ill = false
	b.stageFull("3")
	b.must(b.apply())
	b.runs("3")
}

// A unit that could not be enabled is enabled by the next release: nobody has turned it
// off, whatever has happened in between.
func TestUnarmedIsNobodysWish(t *testing.T) {
	b := newBox(t)
	b.stageFull("1")
	b.must(b.apply())
	two := b.stageFull("2")
	b.manager.Fault.Refuse = func(op, _ string) error {
		if op == "manager: enable" {
			return errors.New("the manager is ill")
		}
		return nil
	}
	b.must(b.apply())
	b.manager.Fault.Refuse = nil
	b.ended(two, outcome.Applied, reason.Arm)
	b.must(b.state.Conclude(contract.Result{Tuple: two, Outcome: outcome.Noted, At: two.PromotedAt,
		Config: contract.Sum(nil)}, ""))
	three := b.stageFull("3")
	b.must(b.apply())
	b.ended(three, outcome.Applied, "")
	if got := b.manager.Enabled(); !slices.Contains(got, "tidy.timer") {
		t.Errorf("enabled: %v", got)
	}
}

// What a service does in an ordinary life is no reason to go back.
func TestOrdinaryLifeInTheSoak(t *testing.T) {
	for name, change := range map[string]func(u *systemd.Unit){
		"reloads": func(u *systemd.Unit) { u.ActiveState = "reloading" },
		"a oneshot has its next turn": func(u *systemd.Unit) {
			u.InvocationID, u.ActiveState = "by its timer", "activating"
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			two := b.stage("2", nil, func(m *contract.Manifest) { m.Gate.Soak = contract.Duration(300 * time.Millisecond) })
			a := b.applier()
			looks := 0
			a.Manager = tampering{b.manager, func(u *systemd.Unit) {
				if strings.HasPrefix(name, "a oneshot") {
					u.Type = "oneshot"
				}
				if u.Name == "edge.service" && u.InvocationID == "life-2" {
					if looks++; looks > 1 {
						change(u)
					}
				}
			}}
			b.must(a.Run(context.Background(), context.Background()))
			b.ended(two, outcome.Applied, "")
		})
	}
}

// Once a build is committed the old set is not needed any more. Before that it is, and
// drift.json has it fetched again.
func TestOldSetThatCantBeRead(t *testing.T) {
	for _, phase := range []contract.Phase{Gating, Gated} {
		t.Run(string(phase), func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			two := b.stage("2", nil, nil)
			b.cutAt(phase)
			manifest := filepath.Join(b.state.Set("1"), contract.ManifestName)
			data, err := os.ReadFile(manifest)
			b.must(err)
			b.must(os.WriteFile(manifest, []byte("{"), 0o644))
			err = b.applier().Recover(context.Background(), false)
			if phase == Gated {
				b.must(err)
				b.ended(two, outcome.Applied, "")
				return
			}
			if d := record.Optional[contract.Drift](b.state, layout.Drift); err == nil || d == nil || !d.SetDamaged {
				t.Fatalf("%v, drift %+v", err, d)
			}
			b.must(os.WriteFile(manifest, data, 0o644)) // as stage does
			b.must(b.applier().Recover(context.Background(), false))
			b.ended(two, outcome.RolledBack, reason.Interrupted)
			b.runs("1")
		})
	}
}

// Recovery of a roll whose journal is damaged may die anywhere: another one ends it.
func TestDamagedJournalIsNeverLost(t *testing.T) {
	for n := 1; ; n++ {
		b := newBox(t)
		b.stage("1", nil, nil)
		b.must(b.apply())
		b.stage("2", nil, nil)
		b.cutAt(Gating)
		b.must(os.WriteFile(b.state.Path(layout.Journal), []byte("{"), 0o644))
		if n%2 == 0 {
			b.must(os.Remove(b.state.Path(layout.StagedRecord)))
		}
		points := &fault.Points{At: n}
		b.disk.Fault, b.manager.Fault = points, points
		_ = points.Run(func() error { return b.applier().Recover(context.Background(), false) })
		b.disk.Fault, b.manager.Fault = nil, nil
		b.must(b.applier().Recover(context.Background(), false))
		b.runs("1")
		if r := record.Optional[contract.Result](b.state, layout.Result); r == nil || r.Version == "" {
			t.Errorf("died at %d: %+v", n, r)
		}
		if t.Failed() || points.Count() < n {
			return
		}
	}
}

type awayRun struct {
	*recorder.Manager
	runs int
}

func (a *awayRun) Run(ctx context.Context, c systemd.Command) (systemd.Output, error) {
	if a.runs++; a.runs == 2 { // through current, in the gate
		return systemd.Output{}, systemd.ErrAway
	}
	return a.Manager.Run(ctx, c)
}

func TestManagerAwayInTheGate(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	a := b.applier()
	a.Manager = &awayRun{Manager: b.manager}
	_ = a.Run(context.Background(), context.Background())
	if r := b.ended(two, outcome.RolledBack, reason.Interrupted); r.Terminal(r.Config) {
		t.Error("it is not tried again")
	}
}

// A pipeline that broke the record of its own trial is not thereby one to go back to.
func TestDamagedTrialKeepsPrior(t *testing.T) {
	b := newBoxOf(t, layout.Pipeline)
	b.stageSelf("1")
	b.must(b.apply())
	b.stageSelf("2")
	b.must(b.apply())
	b.must(os.WriteFile(b.state.Path(layout.Trial), []byte("{"), 0o644))
	b.stageSelf("3")
	b.must(b.apply())
	if prior := target(b.state.Path(layout.Prior)); prior != "sets/1" {
		t.Errorf("prior is %q", prior)
	}
}

// Whatever stands where a unit file of ours was is kept aside, and replaced.
func TestDriftThatIsNoFile(t *testing.T) {
	for name, put := range map[string]func(at string) error{
		"a link that leads nowhere": func(at string) error { return os.Symlink("/nowhere/edge.service", at) },
		"a folder":                  func(at string) error { return os.Mkdir(at, 0o755) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			at := b.root.Join("/etc/systemd/system/edge.service")
			b.must(errors.Join(os.Remove(at), put(at)))
			b.stage("2", nil, nil)
			b.must(b.apply())
			b.runs("2")
			if !exists(b.root.Join("/etc/systemd/system/.edge.service.sluice-drift")) {
				t.Error("it is not kept")
			}
		})
	}
}

// A result says how long nobody answered.
func TestDowntimeIsTold(t *testing.T) {
	b := newBox(t)
	l := listen(t)
	b.stage("1", nil, probing(l.Addr().String()))
	b.must(b.apply())
	two := b.stage("2", nil, probing(l.Addr().String()))
	b.must(b.apply())
	if r := b.ended(two, outcome.Applied, ""); r.DownMS != 0 {
		t.Errorf("down for %d ms", r.DownMS)
	}
}

// A release without the probe that fails has nothing unproved.
func TestProbeThatIsGone(t *testing.T) {
	b := newBox(t)
	l := listen(t)
	b.stage("1", nil, probing(l.Addr().String()))
	b.must(b.apply())
	l.Close()
	two := b.stage("2", nil, nil)
	b.must(b.apply())
	b.ended(two, outcome.Applied, "")
}

// A unit that the service requires is down: neither build can be judged, and the promote
// is tried again for as long as it takes.
func TestDependencyThatIsDown(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	b.manager.OnStart = func(name string, u *systemd.Unit) string {
		u.ActiveState, u.Requires = "inactive", []string{"srv-nfs.mount"}
		return systemd.JobDependency
	}
	for range reason.MaxAttempts + 1 {
		_ = b.apply()
		b.must(intake.Raise(b.state.Path(layout.Staged)))
	}
	r := b.ended(two, outcome.RolledBack, reason.Dependency)
	if r.Terminal(r.Config) {
		t.Errorf("%+v", r)
	}
	golden.Wording(t, r.Reason)
	b.manager.OnStart = nil
	b.must(b.apply())
	b.ended(two, outcome.Applied, "")
}

// A drop-in of the owner's that starts the service in another way is his wish: it was so
// before the roll.
func TestDropInOfTheOwner(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	b.must(b.manager.Stop(context.Background(), "edge.service")) // it counts also while the service is down
	a := b.applier()
	a.Manager = tampering{b.manager, func(u *systemd.Unit) { u.Exec = "/usr/bin/nice" }}
	b.must(a.Run(context.Background(), context.Background()))
	golden.Wording(t, b.ended(two, outcome.Applied, reason.Unproved).Reason)
}

// Apply runs as an instance of a template that the pipeline ships: going back from a
// self-update leaves that alone.
func TestGoingBackLeavesApplyAlone(t *testing.T) {
	b := newBoxOf(t, layout.Pipeline)
	b.stageSelf("1")
	b.must(b.apply())
	b.must(b.manager.Start(context.Background(), "sluice-apply@sluice.service"))
	two := b.stageSelf("2")
	b.manager.OnStart = b.failsOn("2")
	_ = b.apply()
	b.ended(two, outcome.RolledBack, reason.Gate)
	for _, call := range b.manager.Calls() {
		if strings.Contains(call, "sluice-apply@sluice") {
			t.Errorf("it did %s", call)
		}
	}
}
