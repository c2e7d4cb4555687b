package apply

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// What a look does about a loss, call by call, and what it tells.
func TestRepair(t *testing.T) {
	const unit = "/etc/systemd/system/edge.service"
	dropIn := func(b *testbox) {
		b.must(os.Remove(b.root.Join(unit)))
		b.must(os.MkdirAll(b.root.Join(unit+".d"), 0o755))
		b.must(os.WriteFile(b.root.Join(unit+".d/mine.conf"), nil, 0o644))
	}
	for name, c := range map[string]struct {
		lose  func(b *testbox)
		force bool
		calls string
		tells contract.NodeState
	}{
		"nothing": {func(*testbox) {}, false, "", ""},
		"a unit file": {func(b *testbox) { b.must(os.Remove(b.root.Join(unit))) }, false, "reload",
			contract.NodeUp},
		"current": {func(b *testbox) { b.must(os.Remove(b.state.Path(layout.Current))) }, false,
			"reset-failed edge.service, restart edge.service", contract.NodeUp},
		"an edit": {func(b *testbox) { b.must(os.WriteFile(b.root.Join(unit), []byte("# mine\n"), 0o644)) }, false, "",
			contract.NodeChanged},
		"an edit that is undone": {func(b *testbox) { b.must(os.WriteFile(b.root.Join(unit), []byte("# mine\n"), 0o644)) },
			true, "reload", ""},
		"held": {func(b *testbox) {
			b.must(os.Remove(b.root.Join(unit)))
			b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644))
		}, false, "", contract.NodeDrifted},
		"a unit file is deleted, and has a new drop-in": {dropIn, false, "reload", contract.NodeChanged},
		"the same, and the drop-in is undone":           {dropIn, true, "reload", ""},
		"the manifest says something else": {func(b *testbox) {
			b.must(os.Remove(b.root.Join(unit)))
			at := filepath.Join(b.state.Set("1"), contract.ManifestName)
			data, err := os.ReadFile(at)
			b.must(errors.Join(err, os.WriteFile(at, append(data, '\n'), 0o644)))
		}, false, "", contract.NodeDamaged},
		"a service has died": {func(b *testbox) { b.manager.Break("edge.service", 1) }, false,
			"reset-failed edge.service, restart edge.service", contract.NodeUp},
		"a service can't be configured": {func(b *testbox) { b.manager.Break("edge.service", 78) }, false, "",
			contract.NodeDown},
		"a service has died, and its program is damaged": {func(b *testbox) {
			b.manager.Break("edge.service", 1)
			b.must(os.WriteFile(filepath.Join(b.state.Set("1"), "bin/edge"), []byte("#!other"), 0o755))
		}, false, "", contract.NodeDown},
		"a service was stopped": {func(b *testbox) { b.must(b.manager.Stop(context.Background(), "edge.service")) }, false,
			"", contract.NodeChanged},
		"a unit was disabled": {func(b *testbox) {
			_, err := b.manager.Disable(context.Background(), []string{"edge.service"})
			b.must(err)
		}, false, "", contract.NodeChanged},
		"a roll is open": {func(b *testbox) {
			b.stage("2", nil, nil)
			b.cutAt(Gating)
			b.must(os.Remove(b.root.Join(unit)))
		}, false, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			c.lose(b)
			b.manager.Forget()
			b.must(b.applier().Repair(t.Context(), c.force))
			if got := strings.Join(b.manager.Calls(), ", "); got != c.calls {
				t.Errorf("calls: %s; want %s", got, c.calls)
			}
			var tells contract.NodeState
			if d := record.Optional[contract.Drift](b.state, layout.Drift); d != nil {
				tells = d.Refs[len(d.Refs)-1].State
			}
			if tells != c.tells {
				t.Errorf("it tells of %q, want %q", tells, c.tells)
			}
			if aside, _ := filepath.Glob(b.root.Join(unit + ".d/.*")); len(aside) > 0 && !c.force {
				t.Errorf("a drop-in was set aside: %v", aside)
			}
		})
	}
}

// A requiring manager has edge.service require a database.
type requiring struct {
	systemd.Manager
	own, database systemd.Unit // when they went down, and whether the database is up
}

func (r requiring) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := r.Manager.Unit(ctx, name)
	switch {
	case name == "database.service":
		return r.database, nil
	case name == "edge.service" && !u.Active():
		u.Requires, u.ActiveExit, u.Left = []string{"sysinit.target", "database.service"}, r.own.ActiveExit, r.own.Left
	}
	return u, err
}

// Whoever stops a service wants it down. Whoever stops what it requires does not.
func TestRepairOfWhatWentWithAnother(t *testing.T) {
	const s = 1_000_000
	own := systemd.Unit{ActiveExit: 100 * s, Left: 101 * s}
	for name, c := range map[string]struct {
		state      string // of the database
		exit, left uint64 // s
		restarts   bool
		tells      contract.NodeState
	}{
		"stopped alone":         {"active", 0, 0, false, contract.NodeChanged},
		"long after it":         {"active", 10, 11, false, contract.NodeChanged},
		"long before it":        {"inactive", 200, 201, false, contract.NodeChanged},
		"with it":               {"inactive", 101, 102, false, contract.NodeDown},
		"while it stops":        {"deactivating", 101, 1, false, contract.NodeDown},
		"with it, which is up":  {"active", 101, 102, true, contract.NodeUp},
		"after it, in one stop": {"active", 99, 100, true, contract.NodeUp},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			b.must(b.manager.Stop(t.Context(), "edge.service"))
			b.manager.Forget()
			a := b.applier()
			a.Manager = requiring{b.manager, own,
				systemd.Unit{ActiveState: c.state, ActiveExit: c.exit * s, Left: c.left * s}}
			b.must(a.Repair(t.Context(), false))
			d := record.Optional[contract.Drift](b.state, layout.Drift)
			if got := slices.Contains(b.manager.Calls(), "restart edge.service"); got != c.restarts || d == nil ||
				d.Refs[0].State != c.tells {
				t.Errorf("it restarts: %t, and it tells %+v", got, d)
			}
		})
	}
}

// A second look finds nothing to do, and writes nothing.
func TestRepairRests(t *testing.T) {
	b := newBox(t)
	b.stage("1", map[string]string{"sysusers.d/edge.conf": "u edge\n", "tmpfiles.d/edge.conf": "d /run/edge\n"}, nil)
	b.must(b.apply())
	b.must(os.MkdirAll(b.root.Join("/run/edge"), 0o755))
	b.must(os.WriteFile(b.root.Join("/etc/passwd"), []byte("root:x:0:0::/:\nedge:x:1:1::/:\n"), 0o644))
	b.must(os.Remove(b.root.Join("/etc/systemd/system/edge.service")))
	b.must(b.applier().Repair(t.Context(), false))
	b.manager.Forget()
	b.ops = nil
	b.must(b.applier().Repair(t.Context(), false))
	if len(b.manager.Calls())+len(b.ops) > 0 {
		t.Errorf("it does %v, %v", b.manager.Calls(), b.ops)
	}
	// An account and a folder are made again by their tools, and what needs them starts anew.
	b.must(os.Remove(b.root.Join("/run/edge")))
	b.manager.OnRun = func(c systemd.Command) systemd.Output {
		b.must(os.MkdirAll(b.root.Join("/run/edge"), 0o755))
		return systemd.Output{}
	}
	b.must(b.applier().Repair(t.Context(), false))
	if want := []string{"run systemd-tmpfiles", "reset-failed edge.service", "restart edge.service"}; !slices.Equal(
		b.manager.Calls(), want) {
		t.Errorf("calls: %v", b.manager.Calls())
	}
}

// A folder that can't be made again does not keep a service down, which may do without it.
func TestRepairWithoutAFolder(t *testing.T) {
	b := newBox(t)
	b.stage("1", map[string]string{"tmpfiles.d/edge.conf": "d /run/edge\n"}, nil)
	b.must(b.apply())
	b.manager.OnRun = func(systemd.Command) systemd.Output { return systemd.Output{Status: 73} }
	b.manager.Break("edge.service", 1)
	b.manager.Forget()
	b.must(b.applier().Repair(t.Context(), false))
	if calls := b.manager.Calls(); !slices.Contains(calls, "restart edge.service") {
		t.Errorf("calls: %v", calls)
	}
}

// Whoever asks for the signed build is told that it can't be put back from a damaged manifest.
func TestSyncOfADamagedManifest(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.must(os.WriteFile(filepath.Join(b.state.Set("1"), contract.ManifestName), []byte("{"), 0o644))
	if err := b.applier().Repair(t.Context(), true); err == nil {
		t.Error("it says that all is well")
	}
}
