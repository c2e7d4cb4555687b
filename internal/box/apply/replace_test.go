package apply

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/golden"
)

// stageOwnUnit stages a release that shares no file with those of component edge.
func (b *testbox) stageOwnUnit(version string, change func(*contract.Manifest)) contract.Tuple {
	b.t.Helper()
	name := string(b.state.Name) + ".service"
	tuple := b.stage(version, map[string]string{"units/" + name: "[Service]\nExecStart=/x\n"}, func(m *contract.Manifest) {
		m.Files = slices.DeleteFunc(m.Files, func(f contract.File) bool { return f.Path == "units/edge.service" })
		m.Units = contract.Units{Restart: []contract.Restart{{Unit: name}}}
		if change != nil {
			change(m)
		}
	})
	b.must(os.Remove(b.state.Set(contract.Version(version)) + "/units/edge.service"))
	return tuple
}

// woken reports whether apply's marker is raised.
func (b *testbox) woken() bool { return exists(b.state.Path(layout.Staged)) }

func (b *testbox) hold() { b.must(os.WriteFile(b.state.Path(layout.HoldOf), nil, 0o644)) }

// Component rim takes the place of edge.
func TestReplacing(t *testing.T) {
	address := listen(t).Addr().String()
	sameFile := func(rim *testbox) contract.Tuple { return rim.stage("7", nil, nil) }
	samePort := func(rim *testbox) contract.Tuple { return rim.stageOwnUnit("7", probing(address)) }
	nothingEvident := func(rim *testbox) contract.Tuple { return rim.stageOwnUnit("7", nil) }
	for name, c := range map[string]struct {
		stage     func(rim *testbox) contract.Tuple
		installed bool // rim runs an older release
		held      bool // edge is
		waits     bool
	}{
		"the same unit":                    {sameFile, false, false, true},
		"the same unit, in an update":      {sameFile, true, false, true},
		"the same unit, of one held":       {sameFile, false, true, true},
		"the same port, in an update":      {samePort, true, false, true},
		"the same port, of one held":       {samePort, false, true, true},
		"perhaps a port":                   {nothingEvident, false, false, true},
		"no evidence against one held":     {nothingEvident, false, true, false},
		"no evidence against a mere build": {nothingEvident, true, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			edge := newBox(t)
			edge.stage("1", nil, probing(address))
			edge.must(edge.apply())
			rim := edge.beside("rim")
			if c.installed {
				rim.stageOwnUnit("6", nil)
				rim.must(rim.apply())
			}
			edge.refuse()
			if c.held {
				edge.hold()
			}
			seven := c.stage(rim)
			err := rim.apply()
			if !c.waits {
				rim.ended(seven, outcome.Applied, "")
				return
			}
			r := rim.ended(seven, outcome.Deferred, reason.Replacing)
			if outcome.Exit(err) != outcome.ExitDeferred {
				t.Error(err)
			}
			golden.Wording(t, r.Reason, address[strings.LastIndex(address, ":")+1:], "PORT")
			if edge.woken() == c.held || rim.woken() {
				t.Errorf("woken: edge %t, rim %t", edge.woken(), rim.woken())
			}
			edge.must(os.RemoveAll(edge.state.Path(layout.HoldOf)))
			edge.must(edge.apply())
			if !rim.woken() {
				t.Error("the removal has not woken rim")
			}
			rim.must(rim.apply())
			rim.ended(seven, outcome.Applied, "")
			rim.runs("7")
		})
	}
}

// What has failed because of a component that was to stay is tried once more when that has gone after all.
func TestRemovalFreesWhatHasEnded(t *testing.T) {
	for name, c := range map[string]struct {
		stage   func(rim *testbox) contract.Tuple
		outcome outcome.Outcome
		code    reason.Code
	}{
		"a file": {func(rim *testbox) contract.Tuple { return rim.stage("7", nil, nil) },
			outcome.Refused, reason.ForeignFile},
		"a port": {func(rim *testbox) contract.Tuple { return rim.stageOwnUnit("7", nil) },
			outcome.RolledBack, reason.Gate},
	} {
		t.Run(name, func(t *testing.T) {
			edge := newBox(t)
			edge.stage("1", nil, nil)
			edge.must(edge.apply())
			edge.manager.OnStart = func(unit string, u *systemd.Unit) string {
				if !edge.state.Removed() {
					return failing(unit, u)
				}
				return systemd.JobDone
			}
			rim := edge.beside("rim")
			seven := c.stage(rim)
			_ = rim.apply()
			rim.ended(seven, c.outcome, c.code)
			rim.waits("")
			edge.refuse()
			edge.must(edge.apply())
			rim.waits(reason.NewValues)
			rim.must(os.Remove(rim.state.Path(layout.Staged))) // a power cut may take it
			rim.must(rim.applier().Heal(context.Background(), true))
			if !rim.woken() {
				t.Error("heal has not woken rim")
			}
			rim.must(rim.apply())
			rim.ended(seven, outcome.Applied, "")
			rim.waits("")
		})
	}
}

// A file of a component that stays is refused, also if another file only has to wait.
func TestReplacingOneOfTwo(t *testing.T) {
	edge := newBox(t)
	edge.stage("1", nil, nil)
	edge.must(edge.apply())
	stays := edge.beside("stays")
	stays.stageOwnUnit("1", nil)
	stays.must(stays.apply())
	edge.refuse()
	rim := edge.beside("rim")
	seven := rim.stage("7", map[string]string{"units/stays.service": "[Service]\nType=oneshot\nExecStart=/x\n"}, nil)
	_ = rim.apply()
	rim.ended(seven, outcome.Refused, reason.ForeignFile)
	edge.must(edge.apply())
	_ = rim.apply()
	rim.ended(seven, outcome.Refused, reason.ForeignFile)
	rim.waits("") // one more try, and no more
}
