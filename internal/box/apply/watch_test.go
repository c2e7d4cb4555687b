package apply

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// A seenAs manager shows units as a real one does in states that the recorder does not have, until they are restarted.
type seenAs struct {
	systemd.Manager
	units    map[string]func(*systemd.Unit)
	logged   systemd.Ending
	restarts [][]string
}

func (s *seenAs) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := s.Manager.Unit(ctx, name)
	if change := s.units[name]; change != nil {
		change(&u)
	}
	return u, err
}

func (s *seenAs) LoggedEnding(context.Context, systemd.Unit) systemd.Ending { return s.logged }

func (s *seenAs) Restart(ctx context.Context, units []string) (map[string]string, error) {
	s.restarts = append(s.restarts, units)
	clear(s.units)
	return s.Manager.Restart(ctx, units)
}

// repairWith has root look through a manager, and returns the states that it tells.
func (b *testbox) repairWith(manager systemd.Manager) map[string]contract.NodeState {
	b.t.Helper()
	a := b.applier()
	a.Manager = manager
	b.must(a.Repair(b.t.Context(), false))
	states := map[string]contract.NodeState{}
	if d := record.Optional[contract.Drift](b.state, layout.Drift); d != nil {
		for _, r := range d.Refs {
			states[strings.TrimPrefix(r.Ref, "service:")] = r.State
		}
	}
	return states
}

// ago is a moment of the manager's.
func ago(t *testing.T, d time.Duration) uint64 {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		t.Fatal(err)
	}
	return uint64(max(1, (time.Duration(now.Nano()) - d).Microseconds()))
}

// workers is a box with a daemon, a template of daemons, a job, and a template for the connections of a socket.
func workers(t *testing.T) *testbox {
	const daemon = "[Service]\nExecStart=/x\n[Install]\nWantedBy=multi-user.target\n"
	b := newBox(t)
	b.stage("1", map[string]string{"units/worker@.service": daemon, "units/client@.service": "[Service]\nExecStart=/x\n",
		"units/client.socket": "[Socket]\nListenStream=7\nAccept=yes\n",
		"units/job.service":   "[Service]\nType=oneshot\nExecStart=/x\n"}, func(m *contract.Manifest) {
		m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "worker@.service"})
		m.Units.Inert = []string{"client.socket", "client@.service", "job.service"}
		m.Gate.PassWithin = contract.Duration(time.Second)
	})
	b.must(b.apply())
	_, err := b.manager.Enable(t.Context(), []string{"worker@a.service"})
	b.must(err)
	b.must(b.manager.Start(t.Context(), "worker@a.service"))
	b.must(b.manager.Start(t.Context(), "worker@by-hand.service"))
	return b
}

func TestHowAServiceIsSeen(t *testing.T) {
	ended := func(kind string, mainExit, activeExit uint64) func(*systemd.Unit) {
		return func(u *systemd.Unit) {
			u.ActiveState, u.Type, u.ExitCode, u.MainExit, u.ActiveExit = "inactive", kind, 1, mainExit, activeExit
		}
	}
	failed := func(status int) func(*systemd.Unit) {
		return func(u *systemd.Unit) { u.ActiveState, u.ExitCode, u.ExitStatus = "failed", 1, status }
	}
	starting := func(kind string, pid int, since time.Duration, by ...string) func(*systemd.Unit) {
		return func(u *systemd.Unit) {
			u.ActiveState, u.SubState, u.Type, u.MainPID, u.TriggeredBy = "activating", "start", kind, pid, by
			u.MainStart, u.InactiveExit = ago(t, since), ago(t, since)
		}
	}
	const edge, worker = "edge.service", "worker@a.service"
	const up, down, changed = contract.NodeUp, contract.NodeDown, contract.NodeChanged
	for name, c := range map[string]struct {
		unit   string
		is     func(*systemd.Unit)
		logged systemd.Ending
		tells  contract.NodeState // up: it was restarted
	}{
		"exits with 0":                 {edge, ended("exec", 5, 6), 0, up},
		"is stopped":                   {edge, ended("exec", 6, 5), 0, changed},
		"announces its end":            {edge, ended("notify", 6, 5), systemd.EndingUnasked, up},
		"announces that it is stopped": {edge, ended("notify", 6, 5), systemd.EndingAsked, changed},
		"ends without evidence":        {edge, ended("notify", 6, 5), systemd.EndingUnknown, changed},
		"an instance fails":            {worker, failed(1), 0, up},
		"an instance exits with 0":     {worker, ended("exec", 5, 6), 0, up},
		"an instance exits with 78":    {worker, failed(78), 0, down},
		"an instance is stopped":       {worker, ended("exec", 6, 5), 0, changed},
		"one started by hand fails":    {"worker@by-hand.service", failed(1), 0, up},
		"one started by hand is ended": {"worker@by-hand.service", ended("exec", 6, 5), 0, ""},
		"a connection fails":           {"client@0-1-2.service", failed(1), 0, ""},
		"starts":                       {edge, starting("notify", 9, -time.Hour), 0, contract.NodeStarting},
		"an instance starts":           {worker, starting("notify", 9, -time.Hour), 0, contract.NodeStarting},
		"starts for too long":          {edge, starting("notify", 9, 2*time.Second), 0, down},
		"prepares its start":           {edge, starting("notify", 0, 2*time.Second), 0, contract.NodeStarting},
		"is woken by its socket":       {edge, starting("notify", 9, -time.Hour, "edge.socket"), 0, ""},
		"does not wake":                {edge, starting("notify", 9, 2*time.Second, "edge.socket"), 0, down},
		"a job takes long":             {"job.service", starting("oneshot", 9, time.Hour), 0, ""},
		"a job is no oneshot":          {"job.service", starting("forking", 0, time.Hour, "job.timer"), 0, ""},
		"a job has ended":              {"job.service", ended("simple", 5, 6), 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := workers(t)
			b.must(b.manager.Start(t.Context(), c.unit))
			manager := &seenAs{Manager: b.manager, units: map[string]func(*systemd.Unit){c.unit: c.is}, logged: c.logged}
			states := b.repairWith(manager)
			if states[c.unit] != c.tells || len(states) > 1 || (len(manager.restarts) > 0) != (c.tells == up) {
				t.Errorf("it tells %v, and restarts %v; want %q", states, manager.restarts, c.tells)
			}
		})
	}
}

// What has failed is not called well each time that it is tried.
func TestTroubleLastsUntilItIsOver(t *testing.T) {
	for _, unit := range []string{"job.service", "edge.service"} {
		t.Run(unit, func(t *testing.T) {
			b := workers(t)
			b.manager.Break(unit, 78)
			manager := &seenAs{Manager: b.manager, units: map[string]func(*systemd.Unit){}}
			for _, step := range []struct {
				state string
				tells contract.NodeState
			}{{"failed", contract.NodeDown}, {"activating", contract.NodeDown}, {"active", ""}} {
				manager.units[unit] = func(u *systemd.Unit) { u.ActiveState, u.InactiveExit = step.state, ago(t, 0) }
				if got := b.repairWith(manager)[unit]; got != step.tells {
					t.Errorf("%s: it tells %q, want %q", step.state, got, step.tells)
				}
			}
		})
	}
}

// A restart that has not ended when root looks again is not yet a service that is up.
func TestARestartThatTakesLong(t *testing.T) {
	b := workers(t)
	b.manager.Break("edge.service", 1)
	b.manager.OnStart = func(_ string, u *systemd.Unit) string {
		u.ActiveState, u.MainStart = "activating", ago(t, -time.Hour)
		return systemd.JobTimeout
	}
	if got := b.repairWith(b.manager)["edge.service"]; got != contract.NodeStarting {
		t.Errorf("it tells %q", got)
	}
}

// Many services are restarted in one call. They hide neither the state nor the log of one that stays down.
func TestManyServicesFail(t *testing.T) {
	b := workers(t)
	var many []string
	for i := range 150 {
		many = append(many, fmt.Sprintf("worker@%03d.service", i))
		b.manager.Break(many[i], 1)
	}
	b.manager.Break("worker@z.service", 78)
	manager := &seenAs{Manager: b.manager}
	states := b.repairWith(manager)
	if len(manager.restarts) != 1 || !slices.Equal(manager.restarts[0], many) {
		t.Errorf("restarts: %v", manager.restarts)
	}
	if states["worker@z.service"] != contract.NodeDown || states[many[149]] != contract.NodeUp {
		t.Errorf("it tells %v", states)
	}
	log, err := os.ReadFile(b.state.Path(layout.FailedLog))
	if err != nil || !strings.Contains(string(log), "log of worker@z.service") {
		t.Errorf("the log is %q, %v", log, err)
	}
	// Each of them has its own backoff.
	b.manager.Break(many[149], 1)
	a := b.applier()
	a.Manager, a.Now = manager, func() time.Time { return record.Optional[contract.Drift](b.state, layout.Drift).At.Time }
	if b.must(a.Repair(t.Context(), false)); len(manager.restarts) != 1 {
		t.Errorf("it was restarted again at once: %v", manager.restarts[1:])
	}
}
