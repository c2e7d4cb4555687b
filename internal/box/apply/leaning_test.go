package apply

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/fault"
)

// web is a component beside edge that runs, and needs it in some versions. With reload it reads anew what edge has.
func (b *testbox) web(needs contract.OneOf, reload ...string) *testbox {
	b.t.Helper()
	web := b.beside("web")
	one := web.stage("1", map[string]string{"units/web.service": "[Service]\nExecStart=/x\n"},
		func(m *contract.Manifest) {
			m.Files = slices.DeleteFunc(m.Files, func(f contract.File) bool { return f.Path == "units/edge.service" })
			m.Units = contract.Units{Restart: []contract.Restart{{Unit: "web.service", Inputs: []string{"bin/edge"},
				Reload: reload}}}
			m.Needs = map[contract.Component]contract.OneOf{"edge": needs}
		})
	b.must(os.Remove(web.state.Set("1") + "/units/edge.service"))
	b.must(web.apply())
	web.ended(one, outcome.Applied, "")
	return web
}

// did are the calls of the manager about the service of web.
func (b *testbox) did() string {
	calls := slices.DeleteFunc(b.manager.Calls(), func(c string) bool {
		return !strings.HasSuffix(c, " web.service") || strings.HasPrefix(c, "reset-failed")
	})
	return strings.Join(calls, ", ")
}

// A roll takes what needs the component through its own gate, and goes back if that does not pass.
func TestDependants(t *testing.T) {
	fails := func(b *testbox) {
		b.manager.OnStart = func(name string, u *systemd.Unit) string {
			if name == "web.service" && b.link(layout.Current) == "2" {
				return failing(name, u)
			}
			return systemd.JobDone
		}
	}
	for name, c := range map[string]struct {
		needs   contract.OneOf
		reload  []string
		prepare func(*testbox)
		end     outcome.Outcome
		word    reason.Code
		did     string
	}{
		"it starts again":      {contract.OneOf{"1", "2"}, nil, nil, outcome.Applied, "", "restart web.service"},
		"any version will do":  {contract.OneOf{}, nil, nil, outcome.Applied, "", "restart web.service"},
		"it reads it anew":     {contract.OneOf{}, []string{"edge"}, nil, outcome.Applied, "", "reread web.service"},
		"it was never with it": {contract.OneOf{"1"}, nil, nil, outcome.Deferred, reason.Needs, ""},
		"it does not come up": {contract.OneOf{"1", "2"}, nil, fails, outcome.RolledBack, reason.Gate,
			"restart web.service, restart web.service"},
		"it can't read it": {contract.OneOf{}, []string{"edge"}, func(b *testbox) {
			b.manager.OnReread = func(string) string {
				if b.link(layout.Current) == "2" {
					return "failed"
				}
				return systemd.JobDone
			}
		}, outcome.RolledBack, reason.Gate, "reread web.service, reread web.service"},
		"its owner has stopped it": {contract.OneOf{}, nil, func(b *testbox) {
			b.must(b.manager.Stop(context.Background(), "web.service"))
			b.manager.Forget()
		}, outcome.Applied, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			b.web(c.needs, c.reload...)
			two := b.stage("2", nil, nil)
			if c.prepare != nil {
				c.prepare(b)
			}
			_ = b.apply()
			if r := b.ended(two, c.end, c.word); c.word != "" && !strings.Contains(string(r.Reason), "web") {
				t.Errorf("it does not say whom it is about: %s", r.Reason)
			}
			if got := b.did(); got != c.did {
				t.Errorf("done with the service: %q, want %q", got, c.did)
			}
			if c.end == outcome.Applied {
				b.runs("2")
			} else {
				b.runs("1")
			}
		})
	}
}

// Wherever a roll dies: once it is recovered, web has started last with the build of edge that stays.
func TestDependantsAfterEachDeath(t *testing.T) {
	for n, died := 1, true; died; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			b.web(nil)
			b.stage("2", nil, nil)
			with := "1"
			b.manager.OnStart = func(name string, _ *systemd.Unit) string {
				if name == "web.service" {
					with = b.link(layout.Current)
				}
				return systemd.JobDone
			}
			points, disk, manager := &fault.Points{At: n}, b.disk.Fault, b.manager.Fault
			b.disk.Fault, b.manager.Fault = points, points
			_ = points.Run(b.apply)
			b.disk.Fault, b.manager.Fault = disk, manager
			died = points.Count() >= n
			b.must(b.applier().Recover(context.Background(), false))
			if current := b.link(layout.Current); with != current {
				t.Errorf("web runs with edge %s, and %s is current", with, current)
			}
		})
	}
}

// Two components that lean on each other never roll at once.
func TestDependantsRollOneByOne(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	web := b.web(nil)
	b.must(web.state.SaveJournal(contract.Journal{Schema: contract.One, ID: "x", Component: "web", Phase: Gating,
		Target:    record.Optional[contract.Applied](web.state, layout.Applied).Build,
		WasActive: []string{}, Worker: record.Worker()}))
	two := b.stage("2", nil, nil)
	_ = b.apply()
	b.ended(two, outcome.Deferred, reason.Needs)
	b.must(os.Remove(web.state.Path(layout.Journal)))
	b.must(intake.Raise(b.state.Path(layout.Staged)))
	b.must(b.apply())
	b.ended(two, outcome.Applied, "")
}

// A service goes on running if only files have changed that it can read anew.
func TestReload(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"such a file": {map[string]string{"etc/a": "2", "etc/b": "1"}, "reread edge.service"},
		"another one": {map[string]string{"etc/a": "2", "etc/b": "2"}, "restart edge.service"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			reads := func(m *contract.Manifest) {
				m.Units.Restart[0] = contract.Restart{Unit: "edge.service", Inputs: []string{"etc/b"}, Reload: []string{"etc/a"}}
			}
			b.stage("1", map[string]string{"etc/a": "1", "etc/b": "1"}, reads)
			b.must(b.apply())
			two := b.stage("2", c.files, reads)
			b.must(b.apply())
			b.ended(two, outcome.Applied, "")
			if !slices.Contains(b.manager.Calls(), c.want) {
				t.Errorf("%q is not among %q", c.want, b.manager.Calls())
			}
		})
	}
}
