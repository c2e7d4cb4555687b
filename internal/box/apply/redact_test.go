package apply

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
	"sluice/test/golden"
)

// A printing manager has services and exec probes that all print one text. The probes fail.
type printing struct {
	systemd.Manager
	text string
}

func (p printing) Tail(context.Context, systemd.Unit, int) (string, error) { return p.text, nil }

func (p printing) Run(ctx context.Context, c systemd.Command) (systemd.Output, error) {
	if c.Profile == systemd.Loopbound {
		return systemd.Output{Status: 1, Text: p.text}, nil
	}
	return p.Manager.Run(ctx, c)
}

// leaky returns a box that is to get another secret, and root with services that print the old one, the new one, and
// that of another component.
func leaky(t *testing.T) (*testbox, *Applier) {
	b := newBox(t)
	b.otherSecret()
	folder := record.State{Root: b.root, Name: "db"}.SecretsFolder(contract.Sum(nil))
	b.must(os.MkdirAll(folder, 0o700))
	b.must(os.WriteFile(filepath.Join(folder, "KEY"), []byte("two  spaces\n"), 0o600))
	a := b.applier()
	a.Manager = printing{b.manager, "old " + string(secretA) + ", db two  spaces, new " + string(secretB)}
	return b, a
}

func (b *testbox) fileHas(place layout.Place, want string) {
	b.t.Helper()
	if text, err := os.ReadFile(b.state.Path(place)); err != nil || !strings.Contains(string(text), want) {
		b.t.Errorf("%s has %q (%v), want %q", place, text, err, want)
	}
}

func TestNoSecretInTheLogOfARoll(t *testing.T) {
	b, a := leaky(t)
	b.stageSecret("2")
	b.manager.OnStart = b.failsOn(named(contract.Build{Tuple: contract.Tuple{Version: "2"},
		Values: contract.Sum([]byte("PORT=\"8080\"\n#PW=\"" + secretB.Value() + "\"\n"))}))
	if a.Run(t.Context(), t.Context()) == nil {
		t.Fatal("it has not failed")
	}
	for _, place := range []layout.Place{layout.LastLines, layout.FailedLog} {
		b.fileHas(place, "old [secret], db [secret], new [secret]")
	}
}

func TestNoSecretInTheLogOfARepair(t *testing.T) {
	b, a := leaky(t)
	a.Manager = &seenAs{Manager: a.Manager, units: map[string]func(*systemd.Unit){
		"edge.service": func(u *systemd.Unit) { u.ActiveState = "failed" }}}
	b.must(a.Repair(t.Context(), false))
	b.fileHas(layout.FailedLog, "old [secret], db [secret],")
}

func TestNoSecretInTheOutputOfAProbe(t *testing.T) {
	_, a := leaky(t)
	err := a.exec(t.Context(), contract.Probe{Exec: []string{"check"}})
	if err == nil || !strings.Contains(err.Error(), "old [secret], db [secret],") {
		t.Error(err)
	}
	golden.Wording(t, err)
}

func TestNothingIsQuotedIfASecretCannotBeRead(t *testing.T) {
	b, a := leaky(t)
	b.must(os.Mkdir(filepath.Join(b.state.Path(layout.Secrets), "FOLDER"), 0o700))
	if lines, err := a.tail(t.Context(), systemd.Unit{}); err == nil || lines != "" {
		t.Errorf("%q, %v", lines, err)
	}
	err := a.exec(t.Context(), contract.Probe{Exec: []string{"check"}})
	if err == nil || strings.Contains(err.Error(), string(secretA)) {
		t.Error(err)
	}
}
