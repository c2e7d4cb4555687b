// Package images takes container images that real tools have made through `sluice bundle -from` and `sluice update`
// to real boxes. testdata/make builds them, and test/run keeps them.
package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/test/box"
)

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		check(t, err)
		return v
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// given returns what test/run has got.
func given(t *testing.T, variable string) string {
	t.Helper()
	if os.Getenv(variable) == "" {
		t.Skipf("%s is not set: `make test` does that", variable)
	}
	return os.Getenv(variable)
}

// parallel lets a test that has boxes run beside the others.
func parallel(t *testing.T) {
	t.Helper()
	if err := box.Needs(); err != nil {
		t.Skip(err)
	}
	t.Parallel()
}

// The systems: this machine's, and those with the oldest and the newest systemd.
const (
	native   = "native"
	debian11 = "bullseye"
	debian13 = "trixie"
)

var systems = []string{native, debian11, debian13}

// A machine is an enrolled box, with its operator.
type machine struct {
	*box.Fleet
	t *testing.T
}

// enroll boots a box that follows components. It goes when the test ends.
func enroll(t *testing.T, system string, components ...string) machine {
	t.Helper()
	options := box.Options{System: box.Minimal, BPF: true}
	if system != native {
		options = box.Options{Distribution: filepath.Join(given(t, "DISTRIBUTIONS"), system+"-container"), BPF: true}
	}
	return enrollOn(t, options, components...)
}

func enrollOn(t *testing.T, options box.Options, components ...string) machine {
	t.Helper()
	bin := given(t, "BIN")
	dir := fmt.Sprintf("/var/tmp/sluice-%d-%s", os.Getpid(), strings.ReplaceAll(t.Name(), "/", "-"))
	b := must[*box.Box](t)(options.New(t.Context(), dir))
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := b.Exec(context.Background(), "journalctl", "--no-pager", "-q", "-o", "short-precise", "-n", "60")
			t.Log(logs)
		}
		check(t, b.Remove())
	})
	f := must[*box.Fleet](t)(box.NewFleet(t.Context(), b, bin, box.Bucket, strings.Join(components, "=stable,")+"=stable"))
	check(t, f.Enroll(t.Context(), "-label", "box-1"))
	return machine{f, t}
}

// shell runs a script in the box. It has the operator's command as $sluice, and what that needs to sign as $signed.
func (m machine) shell(script string) (string, error) {
	out, err := m.Exec(m.t.Context(), "env", "XDG_CONFIG_HOME="+box.Operator+"/home", "sluice="+box.Operator+"/sluice",
		"signed=-store "+m.Store+" -key "+box.Operator+"/key.key", "bash", "-ec", script)
	return strings.TrimSpace(out), err
}

func (m machine) run(script string) string {
	m.t.Helper()
	return must[string](m.t)(m.shell(script))
}

// prints waits until a script prints a text, and nothing else.
func (m machine) prints(script, want string) {
	m.t.Helper()
	check(m.t, box.Until(m.t.Context(), fmt.Sprintf("%s to print %q", script, want), box.RollTime, func() (bool, error) {
		out, err := m.shell(script)
		return err == nil && out == want, errors.Join(err, errors.New(out))
	}))
}

// logs waits until the journal has a text as the output of a component's service.
func (m machine) logs(component, text string) {
	m.t.Helper()
	m.prints(fmt.Sprintf("journalctl -q -o cat -t %s | grep -qF '%s'", component, text), "")
}

// noDeltas is the flag of a promote that spares the operator's command the making of deltas.
const noDeltas = "-now"

// promote promotes a bundle of this machine.
func (m machine) promote(bundle string, flags ...string) contract.Pointer {
	m.t.Helper()
	const inBox = box.Operator + "/image.tar.zst"
	check(m.t, m.Copy(bundle, inBox))
	return must[contract.Pointer](m.t)(m.Promote(m.t.Context(), inBox, flags...))
}

// ends waits for the end of a promote. A wrong one fails at once.
func (m machine) ends(p contract.Pointer, want outcome.Outcome) contract.Result {
	m.t.Helper()
	result := must[contract.Result](m.t)(m.Ended(m.t.Context(), p, outcome.Applied, outcome.RolledBack,
		outcome.RollbackFailed, outcome.Refused))
	if result.Outcome != want {
		m.t.Fatalf("%s %s is %s, want %s: %s", p.Component, result.Version, result.Outcome, want, result.Reason)
	}
	return result
}

// shows waits until `sluice status` says something of a component.
func (m machine) shows(component, what string, is func(status.Row) bool) {
	m.t.Helper()
	check(m.t, box.Until(m.t.Context(), component+" to be "+what, box.RollTime, func() (bool, error) {
		row, err := m.Row(m.t.Context(), component)
		return err == nil && is(row), errors.Join(err, fmt.Errorf("%+v", row))
	}))
}

func isCurrent(row status.Row) bool { return row.State == "current" && row.Reason == "" }

// invocation tells one run of a service from another.
func (m machine) invocation(component string) string {
	m.t.Helper()
	return m.run("systemctl show -p InvocationID --value " + component)
}
