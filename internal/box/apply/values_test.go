package apply

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// promoted says which values are promoted for the box, as a roll of component box does.
func (b *testbox) promoted(lines ...string) {
	b.t.Helper()
	set := b.root.Set(layout.Box, "1")
	b.must(os.MkdirAll(set, 0o755))
	next := filepath.Join(set, "next") // forks of a box share their files
	b.must(os.WriteFile(next, []byte(strings.Join(append(lines, ""), "\n")), 0o644))
	b.must(os.Rename(next, filepath.Join(set, contract.SetupName)))
	_ = os.Symlink("sets/1", b.root.Path(layout.Good, layout.Box))
	b.must(intake.Raise(b.state.Path(layout.Staged)))
	b.ops = nil
	b.manager.Forget()
}

// stageValued stages a release with a value: edge.service reads it, other.service does not.
func (b *testbox) stageValued(version string, value contract.Value) contract.Tuple {
	b.t.Helper()
	return b.stage(version, map[string]string{
		"units/edge.service": "[Service]\nExecStart=/x\nEnvironmentFile=/opt/sluice/edge/environment\n" +
			"[Install]\nWantedBy=multi-user.target\n",
		"units/other.service": "[Service]\nExecStart=/x\n[Install]\nWantedBy=multi-user.target\n",
	}, func(m *contract.Manifest) {
		m.Values = map[string]contract.Value{"PORT": value}
		m.Gate.Probes = []contract.Probe{{Exec: []string{"bin/edge", "${PORT}"}}}
		m.Units.Enable = append(m.Units.Enable, "other.service")
		m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "other.service"})
	})
}

var port = contract.Value{Default: new("8080"), Pattern: "[0-9]{1,5}"}

// defaultValues is the digest of what port comes to if nothing is promoted.
var defaultValues = string(contract.Sum([]byte("PORT=\"8080\"\n")))

// otherValues leaves a box whose good build is to get another value.
func (b *testbox) otherValues() {
	b.stageValued("1", port)
	b.must(b.apply())
	b.promoted("edge.PORT=8081")
}

// environment is what a service would read.
func (b *testbox) environment() string {
	data, err := os.ReadFile(b.state.Path(layout.Environment))
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// A value that changes is a roll of the same release. Only what reads it restarts, and the probes
// ask where it leads.
func TestValueChanges(t *testing.T) {
	b := newBox(t)
	one := b.stageValued("1", port)
	b.must(b.apply())
	if got := b.environment(); got != "PORT=\"8080\"\n" {
		t.Errorf("the environment is %q", got)
	}
	var asked []string
	b.manager.OnRun = func(c systemd.Command) systemd.Output {
		asked = append(asked, c.Argv[len(c.Argv)-1])
		return systemd.Output{Text: strings.Join(c.Argv, " ")}
	}
	b.promoted("edge.PORT=8081", "edge.OTHER=x", "rim.PORT=1")
	waits := func(want string) {
		t.Helper()
		if got := string(b.state.NewValues(time.Now()).Code()); got != want {
			t.Errorf("others read %q, want %q", got, want)
		}
	}
	waits(string(reason.NewValues))
	b.must(b.apply())
	waits("")
	if got := b.environment(); got != "PORT=\"8081\"\n" {
		t.Errorf("the environment is %q", got)
	}
	if calls := b.manager.Calls(); !slices.Contains(calls, "restart edge.service") ||
		slices.Contains(calls, "restart other.service") || !slices.Contains(asked, "8081") {
		t.Errorf("calls %v, asked for %v", calls, asked)
	}
	if r := b.ended(one, outcome.Applied, ""); r.Unfit != nil {
		t.Errorf("%+v", r.Unfit)
	}
	b.promoted("edge.PORT=8081", "edge.OTHER=y") // which the release does not declare
	b.must(b.apply())
	if calls := b.manager.Calls(); len(calls) > 0 {
		t.Errorf("nothing has changed: %v", calls)
	}
	b.stage("2", nil, nil) // declares none
	b.must(b.apply())
	b.runs("2")
	gone, restarted := slices.Index(b.ops, "remove /opt/sluice/edge/environment"), slices.Index(b.ops,
		"restart edge.service")
	if exists(b.state.Path(layout.Environment)) || gone < restarted { // until then the old service may start again
		t.Errorf("the link is left, or went too early: %q", b.ops)
	}
}

// The good build keeps its values if it does not work with the new ones. Its release is not to
// blame, and they are tried once.
func TestWrongValue(t *testing.T) {
	b := newBox(t)
	one := b.stageValued("1", port)
	b.must(b.apply())
	b.promoted("edge.PORT=8081")
	b.manager.OnStart = b.failsOn(b.candidate())
	if err := b.apply(); outcome.Exit(err) != outcome.ExitFailed {
		t.Error(err)
	}
	r := b.ended(one, outcome.Applied, "")
	if waits := b.state.NewValues(time.Now()); waits != "" {
		t.Errorf("others read %q, and it has tried them", waits)
	}
	if r.Unfit == nil || r.Unfit.Outcome != outcome.RolledBack || r.Unfit.Reason.Code() != reason.Gate ||
		r.Unfit.Attempt != 1 {
		t.Errorf("%+v", r.Unfit)
	}
	b.runs("1")
	if got := b.environment(); got != "PORT=\"8080\"\n" {
		t.Errorf("the environment is %q", got)
	}
	for _, c := range []struct {
		port string
		left bool
	}{{"8081", true}, {"8080", false}} {
		b.promoted("edge.PORT=" + c.port)
		b.must(b.apply())
		if calls := b.manager.Calls(); len(calls) > 0 {
			t.Errorf("%s: %v", c.port, calls)
		}
		if r := b.ended(one, outcome.Applied, ""); (r.Unfit != nil) != c.left {
			t.Errorf("%s: %+v", c.port, r.Unfit)
		}
	}
}

// A first install that does not work with its values leaves none.
func TestFirstValuesGoAgain(t *testing.T) {
	b := newBox(t)
	b.stageValued("1", port)
	b.manager.OnStart = failing
	_ = b.apply()
	if b.state.Environment() != "" {
		t.Error("the link is left")
	}
}

// A release that ended here because of a wrong value is tried again with the right one. Until then
// the good build goes its own way.
func TestCorrectedValue(t *testing.T) {
	b := newBox(t)
	b.stageValued("1", port)
	b.must(b.apply())
	b.promoted("edge.PORT=8081")
	b.must(b.apply())
	two := b.stageValued("2", port)
	wrong := b.applier()
	wrong.conf.Values = map[string]string{"PORT": "8081"}
	staged, _, err := record.Load[contract.Staged](b.state, layout.StagedRecord)
	b.must(err)
	staged.Values, err = wrong.values(staged.Build)
	b.must(err)
	b.manager.OnStart = b.failsOn(named(staged.Build))
	_ = b.apply()
	b.ended(two, outcome.RolledBack, reason.Gate)
	b.runs("1")
	b.promoted("edge.PORT=8082")
	b.must(b.apply())
	if r := b.ended(two, outcome.Applied, ""); r.Values == "" || r.Values == staged.Values {
		t.Errorf("%+v", r)
	}
	b.runs("2")
}

// What can't be rolled to for want of a value, or with a wrong one, waits for a better one.
func TestValueIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		lines []string
		word  reason.Code
	}{"missing": {nil, reason.Needs}, "wrong": {[]string{"edge.PORT=http"}, reason.Values}} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			one := b.stageValued("1", contract.Value{Pattern: port.Pattern})
			b.promoted(c.lines...)
			if err := b.apply(); outcome.Exit(err) != outcome.ExitDeferred {
				t.Error(err)
			}
			if r := b.ended(one, outcome.Deferred, c.word); !strings.Contains(string(r.Reason), "PORT") {
				t.Error(r.Reason)
			}
			b.promoted("edge.PORT=1")
			b.must(b.apply())
			b.ended(one, outcome.Applied, "")
			b.promoted(c.lines...) // the good build keeps what it has
			if err := b.apply(); outcome.Exit(err) != outcome.ExitDeferred {
				t.Error(err)
			}
			if r := b.ended(one, outcome.Applied, ""); r.Unfit == nil || r.Unfit.Reason.Code() != c.word {
				t.Errorf("%+v", r.Unfit)
			}
			if got := b.environment(); got != "PORT=\"1\"\n" {
				t.Errorf("the environment is %q", got)
			}
		})
	}
}

// The marker that told of a new value was lost.
func TestHealRemindsOfValues(t *testing.T) {
	b := newBox(t)
	b.stageValued("1", port)
	b.must(b.apply())
	for _, want := range []string{"8080", "8081"} {
		b.promoted("edge.PORT=" + want)
		b.must(os.Remove(b.state.Path(layout.Staged)))
		b.must(b.applier().Heal(context.Background(), false))
		if exists(b.state.Path(layout.Staged)) != (want == "8081") {
			t.Errorf("%s: the marker is raised: %t", want, want != "8081")
		}
	}
}

// New values wait until the owner of the box lets it change. Then heal has them tried.
func TestValuesWait(t *testing.T) {
	b := newBox(t)
	b.otherValues()
	b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644))
	if err := b.apply(); outcome.Exit(err) != outcome.ExitDeferred || len(b.manager.Calls()) > 0 {
		t.Errorf("%v, calls %v", err, b.manager.Calls())
	}
	for _, held := range []bool{true, false} {
		if !held {
			b.must(os.Remove(b.state.Path(layout.Hold)))
		}
		b.must(b.applier().Heal(context.Background(), false))
		if exists(b.state.Path(layout.Staged)) == held {
			t.Errorf("held: %t, and the marker is raised: %t", held, !held)
		}
	}
	b.must(b.apply())
	if got := b.environment(); got != "PORT=\"8081\"\n" {
		t.Errorf("the environment is %q", got)
	}
}

// The link and the file of values are put back, and what reads them starts again.
func TestValuesArePutBack(t *testing.T) {
	for name, damage := range map[string]func(b *testbox) error{
		"no link": func(b *testbox) error { return os.Remove(b.state.Path(layout.Environment)) },
		"another target": func(b *testbox) error {
			return (&durable.Disk{}).Symlink("/etc/passwd", b.state.Path(layout.Environment))
		},
		"other bytes": func(b *testbox) error {
			return os.WriteFile(b.state.Path(layout.Environment), []byte("PORT=1\n"), 0o644)
		},
		"no folder": func(b *testbox) error { return os.RemoveAll(b.state.Path(layout.Environments)) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stageValued("1", port)
			b.must(b.apply())
			b.must(damage(b))
			b.manager.Forget()
			b.must(b.applier().Repair(context.Background(), false))
			if got := b.environment(); got != "PORT=\"8080\"\n" {
				t.Errorf("the environment is %q", got)
			}
			if calls := b.manager.Calls(); !slices.Contains(calls, "restart edge.service") ||
				slices.Contains(calls, "restart other.service") {
				t.Errorf("calls %v", calls)
			}
		})
	}
}

// Values that nobody can bring back hold up no new ones.
func TestLostValues(t *testing.T) {
	b := newBox(t)
	one := b.stageValued("1", port)
	b.must(b.apply())
	b.promoted("edge.PORT=8081")
	b.must(os.RemoveAll(b.state.Path(layout.Environments)))
	b.must(b.apply())
	b.ended(one, outcome.Applied, "")
	if got := b.environment(); got != "PORT=\"8081\"\n" {
		t.Errorf("the environment is %q", got)
	}
}
