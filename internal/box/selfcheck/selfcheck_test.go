package selfcheck

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/layout"
	"sluice/internal/systemd"
	"sluice/test/golden"
)

const (
	verify  = "sluice-verify@web.service"
	pointer = "sluice-pointer@web.service"
	repair  = "sluice-repair@web.service"
	heal    = "sluice-heal.service"
)

// A manager answers with the states that a test gives its units. test/box has the real one.
type manager struct {
	mu     sync.Mutex
	units  map[string]systemd.Unit
	away   bool
	asked  int // for properties
	queued []string
}

func (m *manager) Unit(_ context.Context, name string) (systemd.Unit, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked++
	return m.units[name], nil
}

func (m *manager) Units(_ context.Context, pattern string, states ...string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.away {
		return nil, systemd.ErrAway
	}
	var names []string
	for name, u := range m.units {
		matches, _ := path.Match(pattern, name)
		if matches && slices.ContainsFunc(states, func(state string) bool {
			return state == u.LoadState || state == u.ActiveState || state == u.SubState
		}) {
			names = append(names, name)
		}
	}
	return names, nil
}

func (m *manager) Queue(_ context.Context, unit string) error {
	m.queued = append(m.queued, unit)
	return nil
}

func (m *manager) set(name string, u systemd.Unit) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.units[name] = u
}

func service(state, result string, code, status int) systemd.Unit {
	return systemd.Unit{LoadState: "loaded", Type: "oneshot", ActiveState: state, Result: result, ExitCode: code,
		ExitStatus: status}
}

func exited(status int) systemd.Unit { return service("failed", "exit-code", cldExited, status) }

func running(invocation string) systemd.Unit {
	u := service("activating", "success", 0, 0)
	u.InvocationID = invocation
	return u
}

var (
	idle   = service("inactive", "success", cldExited, 0)
	killed = service("failed", "signal", 2, 9)
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// soundBox returns a box that follows web, with all units as they should be.
func soundBox(t *testing.T) (layout.Root, *manager) {
	t.Helper()
	root := layout.Root(t.TempDir())
	for _, folder := range []layout.Place{layout.Etc, layout.OptOf, layout.FetchRun} {
		must(t, os.MkdirAll(root.Path(folder, "web"), 0o755))
	}
	must(t, os.WriteFile(root.Path(layout.ComponentConf, "web"), []byte("SLUICE_CHANNEL=stable\n"), 0o644))
	m := &manager{units: map[string]systemd.Unit{}}
	for _, member := range members(root) {
		m.units[member.unit] = idle
		if member.role == resident {
			m.units[member.unit] = systemd.Unit{LoadState: "loaded", ActiveState: "active"}
		}
	}
	return root, m
}

// checkAgain checks one interval after the last time.
func checkAgain(t *testing.T, root layout.Root, m *manager, last record.SelfCheck) record.SelfCheck {
	t.Helper()
	time.Sleep(interval)
	next, err := check(t.Context(), root, m, last)
	must(t, err)
	return next
}

func TestFaults(t *testing.T) {
	noAccount := exited(0)
	noAccount.PreCode, noAccount.PreStatus = cldExited, 217
	noStore := idle
	noStore.PreCode, noStore.PreStatus = cldExited, 69
	restarting := exited(2)
	restarting.ActiveState, restarting.SubState = "activating", "auto-restart"
	for _, c := range []struct {
		name, unit        string
		state             systemd.Unit
		backingOff, stuck bool
		fault, blocked    bool
	}{
		{name: "no program", unit: verify, state: exited(203), fault: true, blocked: true},
		{name: "no account", unit: pointer, state: noAccount, fault: true, blocked: true},
		{name: "no process", unit: verify, state: service("failed", "resources", 0, 0), fault: true, blocked: true},
		{name: "a crash before the marker", unit: verify, state: exited(2), backingOff: true, fault: true, blocked: true},
		{name: "a refusal", unit: verify, state: exited(1), fault: true},
		{name: "killed at work", unit: verify, state: killed, fault: true},
		{name: "repair can't write", unit: repair, state: exited(1), fault: true, blocked: true},
		{name: "a wrong setting", unit: repair, state: exited(78), fault: true},
		{name: "heal is killed", unit: heal, state: killed, fault: true, blocked: true},
		{name: "recovery fails", unit: "sluice-recover@web.service", state: exited(1), fault: true},
		{name: "upkeep crashes", unit: "sluice-upkeep.service", state: restarting, fault: true, blocked: true},
		{name: "masked", unit: repair, state: systemd.Unit{LoadState: "masked"}, fault: true, blocked: true},
		{name: "a stopped path", unit: "sluice-apply@web.path", fault: true, blocked: true,
			state: systemd.Unit{LoadState: "loaded", ActiveState: "inactive", SubState: "dead"}},
		{name: "a daemon that waits for the boot", unit: "sluice-upkeep.service",
			state: systemd.Unit{LoadState: "loaded", ActiveState: "inactive", HasJob: true}},
		{name: "deferred, and nobody waits", unit: pointer, state: noStore},
		{name: "deferred, and fetch waits", unit: pointer, state: noStore, stuck: true, fault: true},
		{name: "not of the pipeline", unit: "sluice-door.service", state: killed},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				root, m := soundBox(t)
				m.set(c.unit, c.state)
				if c.backingOff {
					m.set("sluice-verify-backoff@web.service", running("1"))
				}
				if c.stuck {
					must(t, os.WriteFile(root.Path(layout.Stuck, ""), nil, 0o644))
				}
				first := checkAgain(t, root, m, record.SelfCheck{})
				got := checkAgain(t, root, m, first).Faults
				if !c.fault && len(got) == 0 {
					return
				}
				if !c.fault || len(got) != 1 || got[0].Unit != c.unit || got[0].Confirmed != c.blocked ||
					first.Faults[0].Confirmed {
					t.Fatalf("first %+v, then %+v", first.Faults, got)
				}
				golden.Verbatim(t, got[0].Text)
			})
		})
	}
}

// A slow box has made the folders of a new component long before it starts its path units.
func TestUnitsThatARollIsAboutToStart(t *testing.T) {
	for _, name := range []string{layout.Box, layout.Pipeline} {
		synctest.Test(t, func(t *testing.T) {
			root, m := soundBox(t)
			m.set("sluice-repair@web.path", systemd.Unit{LoadState: "loaded", ActiveState: "inactive"})
			must(t, os.MkdirAll(root.Path(layout.OptOf, name), 0o755))
			must(t, os.WriteFile(root.Path(layout.Journal, name), nil, 0o644))
			during := checkAgain(t, root, m, record.SelfCheck{})
			must(t, os.Remove(root.Path(layout.Journal, name)))
			if after := checkAgain(t, root, m, during); len(during.Faults) != 0 || len(after.Faults) != 1 {
				t.Errorf("during the roll of %s %+v, and after it %+v", name, during.Faults, after.Faults)
			}
		})
	}
}

// A fault does not flicker while its unit is tried again, and does not outlast a run that goes well.
func TestFaultEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root, m := soundBox(t)
		var last record.SelfCheck
		for i, step := range []struct {
			state     systemd.Unit
			confirmed bool
		}{
			{exited(226), false}, {running("1"), false}, {exited(226), true}, {running("2"), true}, {running("3"), true},
			{running("3"), false}, {exited(226), false}, {exited(226), true}, {idle, false},
		} {
			m.set(verify, step.state)
			last = checkAgain(t, root, m, last)
			if slices.ContainsFunc(last.Faults, func(f record.Fault) bool { return f.Confirmed }) != step.confirmed {
				t.Errorf("step %d: %+v", i, last.Faults)
			}
		}
	})
}

// heal writes the check only while upkeep does not, and upkeep makes way when it can't ask.
func TestHealStandsIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root, m := soundBox(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		bus := &manager{units: m.units}
		go Watch(ctx, root, bus, slog.New(slog.DiscardHandler))
		time.Sleep(time.Minute + time.Second)
		must(t, StandIn(ctx, root, m))
		check, err := record.CurrentSelfCheck(root)
		_, herr := record.LoadSelfCheck(root, layout.HealCheck)
		bus.mu.Lock()
		if err != nil || !check.Valid(time.Now()) || bus.asked > 0 || !errors.Is(herr, fs.ErrNotExist) {
			t.Errorf("%+v, %v, after asking for %d units; heal's: %v", check, err, bus.asked, herr)
		}
		bus.away = true
		bus.mu.Unlock()
		time.Sleep(interval)
		m.set(heal, exited(226))
		m.set(verify, exited(1))
		must(t, StandIn(ctx, root, m))
		if check, err := record.CurrentSelfCheck(root); err != nil || len(check.Faults) != 2 {
			t.Errorf("%+v, %v", check, err)
		}
		if !slices.Equal(m.queued, []string{heal}) {
			t.Errorf("started again: %q", m.queued)
		}
	})
}
