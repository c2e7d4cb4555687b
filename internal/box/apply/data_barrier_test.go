package apply

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sluice/internal/box/backup"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
)

// loops lets the service start by itself before each durable operation and each call of the manager.
func (b *testbox) loops() {
	start := func(int, string, string) {
		if err := b.manager.StartByItself("edge.service"); err != nil {
			b.t.Error(err)
		}
	}
	b.faults().Seen = start
	b.manager.Fault.Seen = start
}

// Whenever a service starts by itself, its program finds the data of its own build, or data of which there is a copy.
func TestDataOfAServiceThatStartsByItself(t *testing.T) {
	for name, row := range map[string]struct {
		prepare func(*testbox)
		fails   string
		want    map[string]string // what each folder holds afterwards; the copies by their versions
	}{
		"the new build fails": {(*testbox).nextOwning, "2", map[string]string{"": "1", "2": "2"}},
		"the new build stays": {(*testbox).nextOwning, "", map[string]string{"": "2", "1": "1"}},
		"found late":          {(*testbox).lateOwning, "2", map[string]string{"": "1"}},
		"a first install":     {(*testbox).firstOwning, "1", map[string]string{"": "0", "1": "1"}},
		"a rollback fails":    {(*testbox).backWithData, "1", map[string]string{"": "2", "1": "1"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			row.prepare(b)
			b.manager.OnStart = b.failsOn(row.fails)
			b.loops()
			if err := b.apply(); (err != nil) != (row.fails != "") || b.state.Open() {
				t.Fatalf("it ended with %v", err)
			}
			for version, want := range row.want {
				files := []string{b.root.Join(owned + "/db")}
				if version != "" {
					files, _ = filepath.Glob(b.root.Join(backup.Holder(owned) + "/" + version + "@*/db"))
				}
				if len(files) != 1 {
					t.Fatalf("the copies of %s are %q", version, files)
				}
				if got, _ := os.ReadFile(files[0]); string(got) != want {
					t.Errorf("%s is of version %q, want %s", files[0], got, want)
				}
			}
		})
	}
}

// starting is a manager with a service that is in the middle of its start, until it is stopped.
type starting struct {
	systemd.Manager
	service string
	stopped bool
}

func (s *starting) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := s.Manager.Unit(ctx, name)
	if name == s.service && !s.stopped {
		u.ActiveState, u.SubState = "activating", "start-pre"
	}
	return u, err
}

func (s *starting) Stop(ctx context.Context, name string) error {
	s.stopped = s.stopped || name == s.service
	return s.Manager.Stop(ctx, name)
}

// A service that runs goes on until its data is copied. One that is starting would find its next command in the new
// build, so it is stopped before the switch. An instance that only waits for its timer is barred like any service.
func TestBarrierBeforeTheSwitch(t *testing.T) {
	b := newBox(t)
	stage := func(version string) contract.Tuple {
		return b.stage(version, map[string]string{
			"units/edge.service":       owningUnit,
			"units/edge-sync@.service": "[Service]\nType=oneshot\nExecStart=/x\n",
		}, func(m *contract.Manifest) {
			m.Data.Kept = true
			m.Units.Inert = []string{"edge-sync@.service"}
		})
	}
	stage("1")
	b.must(b.apply())
	b.must(b.manager.Start(t.Context(), "edge-sync@busy.service"))
	b.must(b.manager.Stop(t.Context(), "edge-sync@idle.service"))
	two := stage("2")
	var barred, calls []string
	b.faults().Seen = func(_ int, _, object string) {
		if object == b.state.Path(layout.Current) && calls == nil {
			barred, calls = b.manager.Barred(), b.manager.Calls()
		}
	}
	a := b.applier()
	a.Manager = &starting{Manager: a.Manager, service: "edge-sync@busy.service"}
	b.must(a.Run(t.Context(), t.Context()))
	b.ended(two, outcome.Applied, "")
	for _, want := range []string{"edge-sync@busy.service", "edge-sync@idle.service", "edge.service"} {
		if !slices.Contains(barred, want) {
			t.Errorf("at the switch %q are barred, and not %s", barred, want)
		}
	}
	if !slices.Contains(calls, "stop edge-sync@busy.service") || slices.Contains(calls, "stop edge.service") {
		t.Errorf("before the switch there was %q", calls)
	}
}

// While the data can't go back, the old program does not start on that of the new one.
func TestBarrierStandsUntilTheDataIsBack(t *testing.T) {
	b := newBox(t)
	b.nextOwning()
	holder := b.root.Join(backup.Holder(owned))
	b.manager.OnStart = func(name string, u *systemd.Unit) string {
		b.must(os.Rename(holder, holder+"-away"))
		b.must(os.Mkdir(holder, 0o700))
		return failing(name, u)
	}
	if err := b.apply(); !b.state.Open() || !slices.Contains(b.manager.Barred(), "edge.service") {
		t.Fatalf("it ended with %v, and barred are %q", err, b.manager.Barred())
	}
	b.must(os.Remove(holder))
	b.must(os.Rename(holder+"-away", holder))
	b = b.reborn()
	b.must(b.revive(scenario{}, false))
	b.must(b.after("1", "2", false))
}
