package box

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// The examples of docs/services.md roll, one in the place of the other.
func TestServicesInThreeLanguages(t *testing.T) {
	f := enrolled(t, "hello=stable")
	ctx := t.Context()
	for _, language := range []string{"python", "node", "go"} {
		t.Run(language, func(t *testing.T) {
			dir, files := filepath.Join("../../examples/hello", language), map[string]string{}
			for _, name := range []string{"manifest.json", "units/hello.service", "bin/hello"} {
				data, err := os.ReadFile(filepath.Join(dir, name))
				if name == "bin/hello" && language == "go" {
					data, err = build(t, dir)
				}
				if err != nil {
					t.Fatal(err)
				}
				files[name] = strings.ReplaceAll(string(data), "1.0\"", "1.0-"+language+"\"") // each version is another one
			}
			// A busy machine may take longer than the default to start an interpreter.
			files["manifest.json"] = strings.Replace(files["manifest.json"], `"soak": "1s"`, Quick, 1)
			if language == "go" { // its version is no text between quotes any more
				files["manifest.json"] = strings.Replace(files["manifest.json"], `"version_command"`,
					`"version_text": "1.0", "version_command"`, 1)
			}
			p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "hello-"+language, files))))
			must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
			if says, err := f.Answers(ctx); says != "hello from "+language {
				t.Errorf("it says %q, %v", says, err)
			}
			must[string](t)(f.Exec(ctx, "systemctl", "stop", "hello"))
			if result := must[string](t)(f.Exec(ctx, "systemctl", "show", "-P", "Result", "-P", "ExecMainStatus",
				"hello")); result != "success\n0\n" {
				t.Errorf("SIGTERM: %q", result)
			}
			// A setting of this box, which can't be served.
			must[struct{}](t)(struct{}{}, f.Write("/etc/systemd/system/hello.service.d/port.conf",
				"[Service]\nEnvironmentFile=\nEnvironment=PORT=eighty\n", 0o644))
			_, _ = f.Exec(ctx, "sh", "-c", "systemctl daemon-reload; systemctl start hello")
			f.shows(t, "hello", "down", "exited 78")
			must[string](t)(f.Exec(ctx, "sluice", "sync", "hello"))
			f.shows(t, "hello", "current", "")
		})
	}
}

func build(t *testing.T, dir string) ([]byte, error) {
	out := filepath.Join(t.TempDir(), "hello")
	c := exec.CommandContext(t.Context(), goTool(), "build", "-trimpath", "-o", out, ".")
	c.Dir, c.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if said, err := c.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, said)
	}
	return os.ReadFile(out)
}

// shows waits until the operator sees a component in a state, with these codes, names or values in its reason.
func (f *Fleet) shows(t *testing.T, component, state string, data ...string) reason.Text {
	t.Helper()
	var row status.Row
	must[struct{}](t)(struct{}{}, Until(t.Context(), component+" to be "+state, RollTime, func() (_ bool, err error) {
		row, err = f.Row(t.Context(), component)
		return string(row.State) == state && hasAll(row.Reason, data), errors.Join(err, fmt.Errorf("%+v", row))
	}))
	return row.Reason
}

// hasAll reports whether a reason has each of some codes, names or values.
func hasAll(said reason.Text, data []string) bool {
	return !slices.ContainsFunc(data, func(part string) bool { return !strings.Contains(string(said), part) })
}

// actor is a service that does what it is told in /srv/actor/do, once, or in /srv/actor/always.
func actor(version, unit string) map[string]string {
	return map[string]string{
		"bin/actor": `#!/bin/sh
[ "$1" = version ] && { echo actor ` + version + `; exit; }
[ "$1" = check ] && { test -e /srv/actor/serves; exit; }
while :; do
	if [ -e /srv/actor/always ]; then . /srv/actor/always; fi
	: >/srv/actor/serves
	if [ -e /srv/actor/do ]; then mv /srv/actor/do /srv/actor/done; . /srv/actor/done; fi
	sleep .1
done
`,
		"units/actor.service": "[Service]\nType=exec\nExecStart=/opt/sluice/actor/current/bin/actor\n" + unit +
			"\n[Install]\nWantedBy=multi-user.target\n",
		"tmpfiles.d/actor.conf": "d /srv/actor\n",
		"manifest.json": fmt.Sprintf(`{"component": "actor", "version": %q, "version_command": ["bin/actor", "version"],
  "units": {"enable": ["actor.service"], "restart": [{"unit": "actor.service"}]},
  "gate": {"pass_within": "5m", "soak": "100ms"}}`, version),
	}
}

// However a service ends, the operator sees what a person would say of it.
func TestHowServicesEnd(t *testing.T) {
	f := enrolled(t, "actor=stable")
	ctx := t.Context()
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
		must[string](t)(f.Bundle(ctx, "actor", actor("1", ""))))), outcome.Applied))
	for _, c := range []struct {
		name, file, does string
		state, reason    string
		again            bool // it runs again by itself
	}{
		{"exits 0", "do", "exit 0", "current", "", true},
		{"exits 1", "do", "exit 1", "current", "", true},
		{"exits 69", "do", "exit 69", "current", "", true},
		{"exits 78", "do", "exit 78", "down", "actor.service: it exited 78: its configuration is wrong", false},
		{"is ended by a signal", "do", "kill -SEGV $$", "current", "", true},
		{"forks, and exits", "do", "sleep infinity & exit 0", "current", "", true},
		{"floods the log", "do", "seq 5000", "current", "", false},
		{"ignores SIGTERM", "do", "trap '' TERM", "current", "", false},
		{"ends again and again", "always", "echo out of cheese; exit 3", "looping", "it ended with exit status 3", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := f.life(ctx, "actor.service")
			// It appears whole: the service would do nothing at all if it read the file before it is written.
			must[struct{}](t)(struct{}{}, f.Write("/srv/actor/told", c.does+"\n", 0o644))
			must[string](t)(f.Exec(ctx, "mv", "/srv/actor/told", "/srv/actor/"+c.file))
			if c.again {
				must[struct{}](t)(struct{}{}, Until(ctx, "it to run again", RollTime, func() (bool, error) {
					active, err := f.Exec(ctx, "systemctl", "is-active", "actor.service")
					return strings.TrimSpace(active) == "active" && f.life(ctx, "actor.service") != before, err
				}))
			}
			f.shows(t, "actor", c.state, c.reason)
			if c.state == "looping" { // no login on the box to see why
				must[struct{}](t)(struct{}{}, Until(ctx, "the log", RollTime, func() (bool, error) {
					out, err := f.Sluice(ctx, "why", "box-1", "-store", f.Store)
					return strings.Contains(out, "\nout of cheese\n"), errors.Join(err, errors.New(out))
				}))
				if found, _ := f.Exec(ctx, "grep", "-rl", "out of cheese", strings.TrimPrefix(Bucket, "file://")); found != "" {
					t.Errorf("whoever reads the store reads %s", found)
				}
			}
			_, _ = f.Exec(ctx, "rm", "-f", "/srv/actor/always")
			must[string](t)(f.Exec(ctx, "sluice", "sync", "actor"))
			f.shows(t, "actor", "current", "")
		})
	}
}

// A service waits for its peer, which starts later, and one that never gets ready is not kept.
func TestServicesThatWait(t *testing.T) {
	f := enrolled(t, "actor=stable")
	ctx := t.Context()
	promote := func(version, unit string, start func(), want outcome.Outcome) {
		t.Helper()
		files := actor(version, unit)
		files["manifest.json"] = strings.Replace(files["manifest.json"], `"soak"`,
			`"probes": [{"exec": ["bin/actor", "check"]}], "soak"`, 1)
		p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "actor"+version, files))))
		start()
		must[contract.Result](t)(f.Ended(ctx, p, want))
	}
	must[struct{}](t)(struct{}{}, f.Write("/srv/actor/always", "[ -e /srv/peer ] || exit 69\n", 0o644))
	promote("1", "Restart=on-failure\nRestartSec=3s", func() {
		must[struct{}](t)(struct{}{}, Until(ctx, "it to have tried", RollTime, func() (bool, error) {
			n, err := f.Exec(ctx, "systemctl", "show", "-P", "NRestarts", "actor.service")
			return strings.TrimSpace(n) != "0", errors.Join(err, errors.New(n))
		}))
		must[struct{}](t)(struct{}{}, f.Write("/srv/peer", "", 0o644))
	}, outcome.Applied)
	promote("2", "Type=notify\nTimeoutStartSec=2s", func() {}, outcome.RolledBack)
	f.shows(t, "actor", "rolled-back", "")
	if f.running("actor") != "1" {
		t.Error("it runs " + f.running("actor"))
	}
}
