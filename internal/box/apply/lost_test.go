package apply

import (
	"os"
	"slices"
	"testing"

	"sluice/internal/box/intake"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// makeFolders does what heal does first.
func (b *testbox) makeFolders() {
	for _, row := range layout.Folders() {
		b.must(os.MkdirAll(b.state.Path(row.Place), 0o755))
	}
}

func (b *testbox) lose(places ...layout.Place) {
	for _, p := range places {
		b.must(os.RemoveAll(b.state.Path(p)))
	}
}

var outside = map[string]string{"tmpfiles.d/edge.conf": "d /run/edge\n",
	"units/edge@.service": "[Service]\nExecStart=/x\n"}

// A box that has lost its good build installs the release again, over the files that the lost one put in place.
func TestALostBuildIsInstalledAgain(t *testing.T) {
	for name, c := range map[string]struct {
		lost    []layout.Place
		version string
	}{
		"with its result":  {[]layout.Place{layout.Sets, layout.Applied, layout.Good, layout.Current, layout.Result}, "1"},
		"the result stays": {[]layout.Place{layout.Sets, layout.Applied, layout.Good, layout.Current}, "1"},
		"the links stay":   {[]layout.Place{layout.Sets, layout.Applied}, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", outside, nil)
			b.must(b.apply())
			b.lose(c.lost...)
			b.makeFolders()
			b.must(b.applier().Heal(t.Context(), false))
			if c.version == "1" {
				b.promote-- // nobody has promoted anything since
			}
			again := b.stage(c.version, outside, nil)
			b.must(b.apply())
			b.ended(again, outcome.Applied, "")
			b.runs(c.version)
			if !slices.Contains(b.manager.Calls(), "restart edge.service") {
				t.Errorf("the service runs on from the files that are lost: %v", b.manager.Calls())
			}
		})
	}
}

func TestOnlyEqualFilesAreReclaimed(t *testing.T) {
	const unit, fragment = "/etc/systemd/system/edge.service", "/etc/tmpfiles.d/edge.conf"
	for name, prepare := range map[string]func(*testbox){
		"other bytes":  func(b *testbox) { b.must(os.WriteFile(b.root.Join(fragment), []byte("d /run/mine\n"), 0o644)) },
		"another mode": func(b *testbox) { b.must(os.Chmod(b.root.Join(fragment), 0o600)) },
		"beside a unit that was made by hand": func(b *testbox) {
			b.must(os.WriteFile(b.root.Join(unit), []byte("[Service]\nExecStart=/mine\n"), 0o644))
			b.must(os.WriteFile(b.state.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=stable\nSLUICE_ADOPT="+unit+"\n"),
				0o644))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.must(os.WriteFile(b.root.Join(fragment), []byte(outside["tmpfiles.d/edge.conf"]), 0o644))
			prepare(b)
			one := b.stage("1", outside, nil)
			_ = b.apply()
			b.ended(one, outcome.Refused, reason.ForeignFile)
		})
	}
}

// What only heal can make again does not wait for its hour. A repair that heal has started does not start heal in turn.
func TestALossStartsHeal(t *testing.T) {
	for name, c := range map[string]struct {
		lost          []layout.Place
		marked, heals bool
	}{
		"nothing":        {nil, true, false},
		"the folder":     {[]layout.Place{layout.OptOf}, true, true},
		"the sets":       {[]layout.Place{layout.Sets}, true, true},
		"the marks":      {[]layout.Place{layout.StagedMark}, true, true},
		"applied.json":   {[]layout.Place{layout.Applied}, true, true},
		"the link good":  {[]layout.Place{layout.Good}, true, true},
		"heal has asked": {[]layout.Place{layout.Good}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.makeFolders()
			b.stage("1", nil, nil)
			b.must(b.apply())
			b.lose(c.lost...)
			if c.marked {
				b.must(intake.Raise(b.state.Path(layout.LookMark)))
			}
			b.must(b.applier().Repair(t.Context(), false))
			if calls := b.manager.Calls(); slices.Contains(calls, "queue "+fullHealService) != c.heals {
				t.Errorf("calls: %v", calls)
			}
		})
	}
}

// While its marker stays, the path unit starts a repair again and again. Only one that fails backs off, and is told.
func TestARepairThatCannotTakeItsMarkerFails(t *testing.T) {
	b := newBox(t)
	b.makeFolders()
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.lose(layout.LookMarks)
	b.must(os.Symlink(t.TempDir(), b.state.Path(layout.LookMarks)))
	b.must(intake.Raise(b.state.Path(layout.LookMark)))
	b.manager.Break("edge.service", 1)
	b.manager.Forget()
	if err := b.applier().Repair(t.Context(), false); err == nil || b.restarts("edge.service") != 1 {
		t.Errorf("it ends with %v, after %v", err, b.manager.Calls())
	}
	b.must(b.applier().Repair(t.Context(), true))
}
