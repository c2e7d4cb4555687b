package apply

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// A hanging manager has exec probes that take a while, and notes when the last one ended.
type hanging struct {
	systemd.Manager
	takes time.Duration
	ended time.Time
}

func (h *hanging) Run(ctx context.Context, c systemd.Command) (systemd.Output, error) {
	// Time is the subject: it must pass while the processor is idle, on the kernel's clocks and on the test's.
	left := unix.NsecToTimespec(h.takes.Nanoseconds())
	for unix.Nanosleep(&left, &left) == unix.EINTR {
	}
	time.Sleep(h.takes)
	h.ended = time.Now()
	return h.Manager.Run(ctx, c)
}

// While root rests it sees no service die, and begins no repair that a hold has kept waiting. The test is not parallel:
// the processor time of others would count.
func TestRootDoesNotRestForHavingWaited(t *testing.T) {
	b := newBox(t)
	b.stage("1", map[string]string{"bin/check": "#!/bin/sh\n"}, func(m *contract.Manifest) {
		m.Gate.Probes = []contract.Probe{{Exec: []string{"bin/check"}, Watch: contract.WatchRestart}}
	})
	b.must(b.apply())
	manager := &hanging{Manager: b.manager, takes: time.Second}
	a := b.applier()
	a.Auto = true
	a.Manager = manager
	synctest.Test(t, func(t *testing.T) { // on whose clock a stall is no rest
		if err := a.Repair(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		if rested := time.Since(manager.ended); rested >= restShare*manager.takes {
			t.Errorf("it has rested for %s", rested)
		}
	})
}

func TestRestIsBounded(t *testing.T) {
	for used, want := range map[time.Duration]time.Duration{100 * time.Millisecond: 900 * time.Millisecond,
		time.Minute: maxRest} {
		if got := restAfter(used); got != want {
			t.Errorf("after %s it rests for %s, want %s", used, got, want)
		}
	}
}

// Nobody asks for that look again within the hour.
func TestALookWaitsForHeal(t *testing.T) {
	b := newBox(t)
	b.stage("1", map[string]string{"bin/check": "#!/bin/sh\n"}, func(m *contract.Manifest) {
		m.Gate.Probes = []contract.Probe{{Exec: []string{"bin/check"}, Watch: contract.WatchRestart}}
	})
	b.must(b.apply())
	manager := &hanging{Manager: b.manager}
	a := b.applier()
	a.Auto = true
	a.Manager = manager
	synctest.Test(t, func(t *testing.T) {
		lock, err := durable.Acquire(t.Context(), a.State.Path(layout.Lock))
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(healWait/2, lock.Release)
		if err := a.Repair(t.Context(), false); err != nil || manager.ended.IsZero() {
			t.Errorf("it has not looked: %v", err)
		}
	})
}
