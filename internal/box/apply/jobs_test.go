package apply

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/golden"
	"sluice/test/recorder"
)

// loads is a manager that says what it has read of a service.
type loads struct {
	*recorder.Manager
	state, exec string
}

func (l loads) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := l.Manager.Unit(ctx, name)
	if name == "tidy.service" {
		u.LoadState, u.Exec = l.state, l.exec
	}
	return u, err
}

// A timer whose job could never start fails the gate, and not its first night.
func TestJobsThatCantStart(t *testing.T) {
	for name, c := range map[string]struct {
		state, exec, file string // file is what is at exec; "" for nothing
		mode              uint32
		user, old         string // old: the tidy.service of the good build, if it had one
		fails             bool
	}{
		"a program": {state: "loaded", exec: "/usr/bin/tidy", file: "\x7fELF", mode: 0o755},
		"a script": {state: "loaded", exec: "/usr/bin/tidy", file: "#!/usr/bin/tidy-sh\n", mode: 0o755,
			fails: true},
		"no program":         {state: "loaded", exec: "/usr/bin/tidy", fails: true},
		"none before either": {state: "loaded", exec: "/usr/bin/tidy", old: "same"},
		"its own interpreter": {state: "loaded", exec: "/usr/bin/tidy", file: "#!/usr/bin/tidy\n", mode: 0o755,
			fails: true},
		"not executable":         {state: "loaded", exec: "/usr/bin/tidy", file: "x", mode: 0o644, fails: true},
		"a unit that is no good": {state: "bad-setting", fails: true},
		"no such user":           {state: "loaded", user: "nobody-here", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.manager.OnRun = func(r systemd.Command) systemd.Output {
				if r.Argv[0] == "getent" {
					return systemd.Output{Status: 2}
				}
				return systemd.Output{Text: strings.Join(r.Argv, " ")}
			}
			service := "[Service]\nType=oneshot\nExecStart=/usr/bin/tidy\n"
			if c.user != "" {
				service += "User=" + c.user + "\n"
			}
			stage := func(version string, timer bool) contract.Tuple {
				files := map[string]string{}
				if timer {
					files = map[string]string{"units/tidy.service": service,
						"units/tidy.timer": "[Timer]\nOnCalendar=daily\n[Install]\nWantedBy=timers.target\n"}
				}
				return b.stage(version, files, func(m *contract.Manifest) {
					if timer {
						m.Units.Enable = append(m.Units.Enable, "tidy.timer")
					}
				})
			}
			stage("1", c.old != "")
			b.must(b.apply())
			if c.file != "" {
				b.write(c.exec, c.file, c.mode)
			}
			two := stage("2", true)
			a := b.applier()
			a.Manager = loads{b.manager, c.state, c.exec}
			_ = a.Run(context.Background(), context.Background())
			if !c.fails {
				b.ended(two, outcome.Applied, "")
				return
			}
			golden.Wording(t, b.ended(two, outcome.RolledBack, reason.Gate).Reason)
			b.runs("1")
		})
	}
}

// write puts a file on the box.
func (b *testbox) write(at, text string, mode uint32) {
	b.t.Helper()
	at = b.root.Join(at)
	b.must(os.MkdirAll(filepath.Dir(at), 0o755))
	b.must(os.WriteFile(at, []byte(text), os.FileMode(mode)))
}
