package apply

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// waits checks what the heartbeat says that the component waits for.
func (b *testbox) waits(want reason.Code) {
	b.t.Helper()
	if got := b.state.NewValues(time.Now()); got.Code() != want {
		b.t.Errorf("others read %q, want %q", got, want)
	}
}

// nextSetup makes what promoted and encrypts have written another release of component box. Nobody is woken.
func (b *testbox) nextSetup(version string, urgent bool) {
	b.t.Helper()
	box := record.State{Root: b.root, Disk: &durable.Disk{}, Name: layout.Box}
	b.must(os.CopyFS(box.Set(contract.Version(version)), os.DirFS(box.Set("1"))))
	b.must(box.Disk.Symlink("sets/"+version, box.Path(layout.Good)))
	b.must(box.Save(layout.StagedRecord, contract.Staged{Urgent: urgent,
		Vouched: contract.Vouched{Trust: 1, KeyIDs: []string{}},
		Build: contract.Build{ManifestSHA256: contract.Sum(nil),
			Tuple: contract.Tuple{Channel: "stable", Version: contract.Version(version), PromotedAt: contract.At(time.Now())}}}))
	b.must(os.RemoveAll(b.state.Path(layout.Staged)))
}

// looksAgain checks that the component says new-values until apply, which heal wakes, has looked.
func (b *testbox) looksAgain() {
	b.t.Helper()
	b.waits(reason.NewValues)
	b.must(b.applier().Heal(context.Background(), true))
	if !b.woken() {
		b.t.Error("heal has not woken apply")
	}
	_ = b.apply()
	if b.state.NewValues(time.Now()).Code() == reason.NewValues {
		b.t.Error("apply has looked, and others read that it has not")
	}
}

// shutWindow is the setting of a window that opens in some hours.
func shutWindow() string { return time.Now().UTC().Add(5 * time.Hour).Format("SLUICE_WINDOW=15:04 1h") }

// A box can't read a secret until a setup has it encrypted for that box. The values of both setups are the same.
func TestSetupUnblocksASecret(t *testing.T) {
	for name, installed := range map[string]bool{"of a first install": false, "of the good build": true} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			if installed {
				b.otherSecret()
			} else {
				b.stageSecret("1")
			}
			b.encrypts(secretB, "tulip", boxKey(2))
			b.promoted("edge.PW=" + secretB.Value())
			if err := b.apply(); outcome.CodeOf(err) != reason.Needs {
				t.Fatal(err)
			}
			b.waits("")
			b.nextSetup("2", false) // still for another box
			b.looksAgain()
			b.encrypts(secretB, "tulip", boxKey(1))
			b.nextSetup("3", false)
			b.looksAgain()
			if got, err := os.ReadFile(b.state.Path(layout.Secrets) + "/PW"); string(got) != "tulip" {
				t.Errorf("the secret is %q, %v", got, err)
			}
			b.nextSetup("4", false)
			b.waits("")
		})
	}
}

func TestSetupUnblocksAValue(t *testing.T) {
	b := newBox(t)
	one := b.stageValued("1", contract.Value{Pattern: port.Pattern})
	_ = b.apply()
	b.waits("")
	b.promoted("edge.PORT=http")
	b.nextSetup("2", false)
	b.looksAgain()
	b.ended(one, outcome.Deferred, reason.Values)
	b.promoted("edge.PORT=70")
	b.nextSetup("3", false)
	b.manager.OnStart = failing
	b.looksAgain()
	b.ended(one, outcome.RolledBack, reason.Gate)
	b.promoted("edge.PORT=71")
	b.nextSetup("4", false)
	b.manager.OnStart = nil
	b.looksAgain()
	b.ended(one, outcome.Applied, "")
}

func TestSetupOpensTheWindow(t *testing.T) {
	b := newBox(t)
	b.must(os.WriteFile(b.state.Path(layout.BoxConf), nil, 0o644))
	one := b.stage("1", nil, nil)
	b.promoted(shutWindow())
	_ = b.apply()
	b.waits(reason.Window)
	b.promoted()
	b.nextSetup("2", false)
	b.looksAgain()
	b.ended(one, outcome.Applied, "")
}

// heal finds nothing to compare the new values with while a first install runs.
func TestSetupDuringAFirstInstall(t *testing.T) {
	b := newBox(t)
	b.stageValued("1", port)
	a := b.applier()
	a.Status = func(string, ...any) {
		if b.state.Open() {
			b.promoted("edge.PORT=70")
			b.must(os.Remove(b.state.Path(layout.Staged)))
		}
	}
	b.must(a.Run(t.Context(), t.Context()))
	if b.waits(reason.NewValues); !b.woken() {
		t.Error("nothing makes apply look again")
	}
}

// An urgent setup lets values pass the window, but neither a hold, nor a release that waits.
func TestUrgentSetup(t *testing.T) {
	for name, looked := range map[string]bool{"apply has deferred them": true, "apply has not seen them": false} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.otherValues()
			b.must(os.WriteFile(b.state.Path(layout.BoxConf), []byte(shutWindow()+"\n"), 0o644))
			two := b.stageValued("2", port)
			if looked {
				_ = b.apply()
			}
			b.waits(reason.Window)
			b.nextSetup("2", true)
			b.hold()
			b.waits(reason.Held)
			b.must(os.Remove(b.state.Path(layout.HoldOf)))
			b.looksAgain()
			if got := b.environment(); got != "PORT=\"8081\"\n" || !slices.Contains(b.manager.Calls(), "restart edge.service") {
				t.Errorf("the environment is %q after %v", got, b.manager.Calls())
			}
			b.ended(two, outcome.Deferred, reason.Window)
			b.runs("1")
		})
	}
}
