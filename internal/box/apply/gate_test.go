package apply

import (
	"context"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/golden"
	"sluice/test/recorder"
)

// What runs is what was signed, byte for byte. This test is the process that
// is judged.
func TestExecutable(t *testing.T) {
	name, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	self, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	changed := append([]byte{}, self...)
	changed[len(changed)-1] ^= 1
	for name, c := range map[string]struct {
		program string
		exec    string
		refused bool
	}{
		"what was signed": {string(self), "/opt/sluice/edge/current/bin/edge", false},
		"another program": {string(changed), "/opt/sluice/edge/current/bin/edge", true},
		"a script":        {"#!/bin/sh\n", "/opt/sluice/edge/current/bin/edge", false}, // its interpreter runs
		"not of the set":  {string(changed), "/bin/sleep", false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", map[string]string{"bin/edge": c.program}, nil)
			s, _, err := record.Load[contract.Staged](b.state, layout.StagedRecord)
			b.must(err)
			a := b.applier()
			build, err := a.load(&s.Build, record.CheckSet)
			b.must(err)
			j := &judge{roll: &roll{Applier: a}, build: build, proved: map[string]uint64{}}
			err = j.executable(systemd.Unit{Name: "edge.service", Exec: c.exec, MainPID: os.Getpid(), MainStart: 1})
			golden.Refusal(t, err, c.refused, strconv.Itoa(os.Getpid()), "PID")
		})
	}
}

// A service that is up and gives a wrong answer has said why in its log, if anywhere.
func TestWrongAnswerHasItsLog(t *testing.T) {
	for word, good := range map[reason.Code]int{reason.Gate: 0, reason.Soak: 1} {
		t.Run(string(word), func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			two := b.stage("2", nil, func(m *contract.Manifest) {
				m.Gate.Soak, m.Gate.Probes = contract.Duration(time.Minute), []contract.Probe{{Exec: []string{"bin/edge", "ask"}}}
			})
			asked := 0
			b.manager.OnRun = func(c systemd.Command) systemd.Output {
				if c.Argv[len(c.Argv)-1] == "ask" {
					if asked++; asked > good {
						return systemd.Output{Status: 1, Text: "not found"}
					}
				}
				return systemd.Output{Text: strings.Join(c.Argv, " ")}
			}
			_ = b.apply()
			r := b.ended(two, outcome.RolledBack, word)
			if strings.Contains(string(r.Reason), "log of") {
				t.Errorf("the record has the log: %q", r.Reason)
			}
			golden.Wording(t, b.state.Told(r).Reason)
		})
	}
}

// flapping is a manager that starts a service again and again. Most of the time, that looks up.
type flapping struct {
	*recorder.Manager
	lines string
	looks int
}

func (f *flapping) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := f.Manager.Unit(ctx, name)
	target, _ := os.Readlink(f.Root.Path(layout.Current, "edge"))
	if name != "edge.service" || target != "sets/2" {
		return u, err
	}
	f.looks++
	u.NRestarts = uint32(f.looks / 2)
	if f.looks%8 == 7 { // between two lives
		u.ActiveState, u.SubState, u.MainPID, u.ExitCode, u.ExitStatus, u.Result = "activating", "auto-restart", 0, 1, 3,
			"exit-code"
	}
	return u, err
}

func (f *flapping) Tail(context.Context, systemd.Unit, int) (string, error) { return f.lines, nil }

// A service that is started again and again tells how it ended, whenever the gate looks, and what it logged.
func TestFlapping(t *testing.T) {
	for name, c := range map[string]struct {
		lines string
		probe bool // that only fails while the service is up
		word  reason.Code
	}{
		"in the soak":     {"cannot open db", false, reason.Soak},
		"at the gate":     {"cannot open db", true, reason.Gate},
		"it says nothing": {"", false, reason.Soak},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			failed := b.state.Path(layout.FailedLog)
			b.must(os.WriteFile(failed, []byte("of an earlier failure"), 0o640))
			two := b.stage("2", nil, func(m *contract.Manifest) {
				if m.Gate.Soak = contract.Duration(time.Minute); c.probe {
					m.Gate.Probes = []contract.Probe{{TCP: "127.0.0.1:1"}}
				}
			})
			a := b.applier()
			a.Manager = &flapping{Manager: b.manager, lines: c.lines}
			_ = a.Run(t.Context(), t.Context())
			golden.Wording(t, b.ended(two, outcome.RolledBack, c.word).Reason)
			kept, err := os.ReadFile(failed)
			if !strings.Contains(string(kept), c.lines) || strings.Contains(string(kept), "earlier") || err != nil {
				t.Errorf("%s, %v", kept, err)
			}
			golden.Wording(t, kept)
		})
	}
}
