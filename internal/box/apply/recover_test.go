package apply

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/fault"
	"sluice/test/recorder"
	"sluice/test/tree"
)

// dies does something, and dies at the first operation that is fatal.
func (b *testbox) dies(fatal func(op, object string) bool, do func() error) {
	disk, manager := b.disk.Fault, b.manager.Fault
	points := &fault.Points{Refuse: func(op, object string) error {
		if fatal(op, object) {
			return fault.ErrDead
		}
		return nil
	}}
	b.disk.Fault, b.manager.Fault = points, points
	_ = points.Run(do)
	b.disk.Fault, b.manager.Fault = disk, manager
}

// cutAt applies what is staged and dies when the journal has been written in a
// phase.
func (b *testbox) cutAt(phase contract.Phase) {
	b.t.Helper()
	b.dies(func(string, string) bool {
		j, ok, _ := record.Load[contract.Journal](b.state, layout.Journal)
		return ok && j.Phase == phase
	}, b.apply)
	j, ok, err := record.Load[contract.Journal](b.state, layout.Journal)
	if !ok || err != nil || j.Phase != phase {
		b.t.Fatalf("it did not die in phase %s but in %q, %v", phase, j.Phase, err)
	}
}

func TestRecoverFromEachPhase(t *testing.T) {
	for _, row := range Phases {
		if row.Recovery == Remove {
			continue // see TestRecoverARemoval
		}
		for _, boot := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, boot %v", row.Phase, boot), func(t *testing.T) {
				b := newBox(t)
				b.stageFull("1")
				b.must(b.apply())
				two := b.stageFull("2")
				if row.Phase == Reverting || row.Phase == Reverted {
					b.manager.OnStart = b.failsOn("2")
				}
				b.cutAt(row.Phase)
				b.manager.OnStart = nil
				b.manager.Forget()
				if err := b.applier().Recover(context.Background(), boot); err != nil {
					t.Error(err)
				}
				version := "1"
				if row.Recovery == Forward {
					version = "2"
					b.ended(two, outcome.Applied, "")
				} else {
					word := reason.Interrupted
					if row.Phase == Reverted || row.Phase == Reverting {
						word = reason.Gate // the true reason is in the journal
					}
					b.ended(two, outcome.RolledBack, word)
				}
				b.runs(version)
				if got := b.manager.Enabled(); !slices.Equal(got,
					[]string{"edge.service", "only" + version + ".timer", "tidy.timer"}) {
					t.Errorf("enabled %v", got)
				}
				for _, call := range b.manager.Calls() {
					if boot && (strings.HasPrefix(call, "stop ") || strings.HasPrefix(call, "start ") ||
						strings.HasPrefix(call, "restart ")) {
						t.Errorf("at boot recovery waits for a job: %s", call)
					}
				}
				// Again: nothing.
				b.manager.Forget()
				if err := b.applier().Recover(context.Background(), boot); err != nil || len(b.manager.Calls()) > 0 {
					t.Errorf("the second recovery did %v, %v", b.manager.Calls(), err)
				}
			})
		}
	}
}

func TestRecoverFirstInstall(t *testing.T) {
	for _, phase := range []contract.Phase{Opening, Converging, Gating} {
		t.Run(string(phase), func(t *testing.T) {
			b := newBox(t)
			one := b.stageFull("1")
			b.cutAt(phase)
			b.must(b.applier().Recover(context.Background(), false))
			b.ended(one, outcome.RolledBack, reason.Interrupted)
			if exists(b.state.Path(layout.Current)) || exists(b.root.Join("/etc/systemd/system/edge.service")) ||
				len(b.manager.Active()) > 0 {
				t.Errorf("something is left; active %v", b.manager.Active())
			}
		})
	}
}

func TestInterruptedIsTriedThreeTimes(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	for attempt := 1; attempt <= reason.MaxAttempts; attempt++ {
		b.cutAt(Gating)
		b.must(b.applier().Recover(context.Background(), false))
		if r := b.ended(two, outcome.RolledBack, reason.Interrupted); r.Attempt != attempt ||
			r.Terminal("") != (attempt == reason.MaxAttempts) {
			t.Errorf("attempt %d: %+v", attempt, r)
		}
	}
}

func TestUnreadableJournalGoesBack(t *testing.T) {
	for name, change := range tree.Damages {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stageFull("1")
			b.must(b.apply())
			two := b.stageFull("2")
			b.cutAt(Gating)
			data, err := os.ReadFile(b.state.Path(layout.Journal))
			b.must(err)
			b.must(os.WriteFile(b.state.Path(layout.Journal), change(data), 0o644))
			if err := b.applier().Recover(context.Background(), false); err != nil {
				t.Error(err)
			}
			b.ended(two, outcome.RolledBack, reason.Interrupted)
			b.runs("1")
			entries, _ := os.ReadDir(b.state.Path(layout.OptOf))
			if !slices.ContainsFunc(entries, func(e os.DirEntry) bool {
				return strings.HasPrefix(e.Name(), "journal.json.damaged-")
			}) {
				t.Error("the damaged journal is not kept")
			}
		})
	}
}

func TestApplyRecoversFirst(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.stage("2", nil, nil)
	b.cutAt(Gating)
	three := b.stage("3", nil, nil)
	b.must(b.apply())
	b.ended(three, outcome.Applied, "")
	b.runs("3")
}

// A recovery that comes late, after somebody else has finished the roll, does
// nothing: it invents no roll to go back from.
func TestLateRecoveryDoesNothing(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	b.cutAt(Gating)
	// It has seen the journal, and waits for the lock.
	lock, err := durable.Acquire(context.Background(), b.state.Path(layout.Lock))
	b.must(err)
	late := make(chan error)
	go func() { late <- b.applier().Recover(context.Background(), false) }()
	a := b.applier()
	b.must(a.recover(context.Background(), lock, false))
	before := b.manager.Calls()
	lock.Release()
	b.must(<-late)
	if after := b.manager.Calls(); len(after) != len(before) {
		t.Errorf("it did %v", after[len(before):])
	}
	b.ended(two, outcome.RolledBack, reason.Interrupted)
}

// Cut before a new unit file was there, going back disables a unit that has no
// file: systemd says so, and that is all right.
func TestGoingBackFromBeforeAUnitFile(t *testing.T) {
	for name, first := range map[string]bool{"first install": true, "forward": false} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			if !first {
				b.stageFull("1")
				b.must(b.apply())
			}
			two := b.stageFull("2")
			b.cutAt(Opening)
			b.must(b.applier().Recover(context.Background(), false))
			b.ended(two, outcome.RolledBack, reason.Interrupted)
			if !first {
				b.runs("1")
			}
		})
	}
}

// However often a roll was cut, and whatever kept it from being recovered, it ends
// once that is over.
func TestStuckJournal(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.stage("2", nil, nil)
	b.cutAt(Gating)
	b.manager.Fault.Refuse = func(op, _ string) error {
		if op == "manager: restart" {
			return errors.New("the manager is ill")
		}
		return nil
	}
	a := b.applier()
	a.Auto = true
	for try := 1; try <= 4; try++ {
		if err := a.Recover(context.Background(), false); err == nil || !b.state.Open() {
			t.Fatalf("try %d: %v", try, err)
		}
		if j, _, err := record.Load[contract.Journal](b.state, layout.Journal); err != nil || j.Tries != try {
			t.Errorf("try %d is the %d., %v", try, j.Tries, err)
		}
	}
	b.manager.Fault.Refuse = nil
	b.must(a.Recover(context.Background(), false))
	b.runs("1")
}

// A manager that is away while the good build should be judged says nothing
// about it: nothing is recorded, the journal stays, and the next try ends it.
func TestGoingBackUnjudged(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	b.manager.OnStart = b.failsOn("2")
	a := b.applier()
	a.Manager = away{b.manager, func() bool {
		target, _ := os.Readlink(b.state.Path(layout.Current))
		j := b.state.Brief()
		return target == "sets/1" && j != nil && j.Phase == Reverting && j.Node == "service:edge.service"
	}}
	if err := a.Run(context.Background(), context.Background()); !errors.Is(err, systemd.ErrAway) || !b.state.Open() {
		t.Fatal(err)
	}
	b.must(b.applier().Recover(context.Background(), false))
	b.ended(two, outcome.RolledBack, reason.Gate)
	b.runs("1")
}

type away struct {
	*recorder.Manager
	is func() bool
}

func (a away) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	if a.is() {
		return systemd.Unit{}, systemd.ErrAway
	}
	return a.Manager.Unit(ctx, name)
}

// A transaction that wrote its result and died before its journal was gone is
// one attempt.
func TestResultIsCountedOnce(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	b.cutAt(Gating)
	b.dies(func(op, object string) bool { return op == "remove" && strings.HasSuffix(object, "journal.json") },
		func() error { return b.applier().Recover(context.Background(), false) })
	b.must(b.applier().Recover(context.Background(), false))
	if r := b.ended(two, outcome.RolledBack, reason.Interrupted); r.Attempt != 1 {
		t.Errorf("attempt %d", r.Attempt)
	}
}

// Nor does a deferral in between forget a try: a build that takes the machine
// down with it would be tried for ever.
func TestDeferralsForgetNoTries(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	for attempt := 1; attempt <= reason.MaxAttempts; attempt++ {
		b.cutAt(Gating)
		b.must(b.applier().Recover(context.Background(), false))
		if r := b.ended(two, outcome.RolledBack, reason.Interrupted); r.Attempt != attempt {
			t.Errorf("attempt %d: %+v", attempt, r)
		}
		for range 3 {
			b.must(b.state.Conclude(contract.Result{Tuple: two, Outcome: outcome.Deferred, Reason: "no-space: x",
				Config: contract.Sum(nil), DownMS: -1}, ""))
		}
		if r := b.ended(two, outcome.RolledBack, reason.Interrupted); r.Attempt != attempt ||
			len(r.Reason.List()) != 2 || !strings.Contains(string(r.Reason), "no-space: x") {
			t.Errorf("attempt %d, deferred: %+v", attempt, r)
		}
	}
}

// What was deferred before takes no try from what is interrupted.
func TestDeferralsTakeNoTries(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	for range 4 {
		b.must(b.state.Conclude(contract.Result{Tuple: two, Outcome: outcome.Deferred, Reason: "no-space: x",
			Config: contract.Sum(nil), DownMS: -1}, ""))
	}
	b.cutAt(Gating)
	b.must(b.applier().Recover(context.Background(), false))
	if r := b.ended(two, outcome.RolledBack, reason.Interrupted); r.Attempt != 1 {
		t.Errorf("attempt %d", r.Attempt)
	}
}
