package enroll

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/fault"
	"sluice/test/recorder"
	"sluice/test/tree"
)

func leave(root layout.Root, manager *recorder.Manager, points *fault.Points) error {
	manager.Fault = points
	l := Leaver{Root: root, Disk: &durable.Disk{Fault: points}, Manager: manager, Log: slog.New(slog.DiscardHandler),
		Status: func(string, ...any) {}}
	return points.Run(func() error { _, err := l.Run(context.Background()); return err })
}

// Leaving may be cut anywhere: repeated, nothing of Sluice is left, and the box can be enrolled again.
func TestLeavingIsCutAnywhere(t *testing.T) {
	d, base := newDeployment(t), layout.Root(tree.InMemory(t))
	if err := enroll(base, "box-1", d, nil); err != nil {
		t.Fatal(err)
	}
	fork := func(t *testing.T) (layout.Root, *recorder.Manager) {
		root := layout.Root(filepath.Join(tree.InMemory(t), "root"))
		tree.Link(t, string(root), string(base))
		return root, &recorder.Manager{Root: root}
	}
	judge := func(t *testing.T, root layout.Root) {
		t.Helper()
		for _, p := range []layout.Place{layout.Etc, layout.Opt, layout.Data, layout.UpkeepRun} {
			if there(root.Path(p, "")) {
				t.Errorf("%s is left", p)
			}
		}
		left, _ := filepath.Glob(root.Join("/etc/*/*"))
		left = slices.DeleteFunc(left, func(p string) bool { return strings.HasSuffix(p, "systemd/system") })
		if len(left) > 0 {
			t.Errorf("left: %v", left)
		}
	}
	all := &fault.Points{}
	root, manager := fork(t)
	if err := leave(root, manager, all); err != nil {
		t.Fatal(err)
	}
	judge(t, root)
	step := 1
	if testing.Short() {
		step = 10
	}
	for n := 1; n <= all.Count(); n += step {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			root, manager := fork(t)
			if err := leave(root, manager, &fault.Points{At: n}); !errors.Is(err, fault.ErrDead) {
				t.Fatalf("it was not cut: %v", err)
			}
			if err := leave(root, manager, nil); err != nil {
				t.Fatal(err)
			}
			judge(t, root)
		})
	}
	if err := enroll(root, "box-2", d, nil); err != nil {
		t.Errorf("enrolling again: %v", err)
	}

	// People on the box can run it again: the command is there until the end.
	linked := func(t *testing.T, points *fault.Points) string {
		root, manager := fork(t)
		link := root.Join(command)
		if err := errors.Join(os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink("/opt/sluice/sluice/current/bin/sluice",
			link)); err != nil {
			t.Fatal(err)
		}
		_ = leave(root, manager, points)
		to, err := os.Readlink(link)
		if err == nil && !there(root.Join(to)) {
			t.Errorf("it leads to %s, which is gone", to)
		}
		return to
	}
	all = &fault.Points{}
	if to := linked(t, all); to != "" {
		t.Errorf("the command is left, and leads to %s", to)
	}
	for left := 1; left < 100; left += 20 {
		linked(t, &fault.Points{At: all.Count() - left})
	}
}

// Whoever has stopped a leave hears of the two ways that there are, and can stay wherever it was cut.
func TestStayAfterAll(t *testing.T) {
	d, base := newDeployment(t), layout.Root(tree.InMemory(t))
	if err := enroll(base, "box-1", d, nil); err != nil {
		t.Fatal(err)
	}
	link := base.Join(command)
	if err := errors.Join(os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink("/opt/sluice/sluice/current/bin/sluice",
		link)); err != nil {
		t.Fatal(err)
	}
	fork := func(t *testing.T, points *fault.Points) layout.Root {
		root := layout.Root(filepath.Join(tree.InMemory(t), "root"))
		tree.Link(t, string(root), string(base))
		_ = leave(root, &recorder.Manager{Root: root}, points)
		return root
	}
	all := &fault.Points{}
	fork(t, all)
	cut := 0
	for n := all.Count() - 1; n > 0; n -= 17 {
		root := fork(t, &fault.Points{At: n})
		if !Leaving(root) { // it has ended, or not begun
			if there(root.Path(layout.Hold, "")) {
				t.Errorf("%d: the box is held, and nothing says why", n)
			}
			if cut > 0 {
				break
			}
			continue
		}
		cut++
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			if v, err := View(root); err != nil || len(v.Todo) != 1 || !strings.Contains(v.Todo[0], "sluice enroll FILE") {
				t.Errorf("to do: %q, %v", v.Todo, err)
			}
			if err := enroll(root, "box-1", d, nil); err != nil {
				t.Fatal(err)
			}
			to, err := os.Readlink(root.Join(command))
			if Leaving(root) || there(root.Path(layout.Hold, "")) || err != nil ||
				to != "/opt/sluice/sluice/current/bin/sluice" {
				t.Errorf("it still leaves: %t, held: %t, the command leads to %q", Leaving(root),
					there(root.Path(layout.Hold, "")), to)
			}
		})
	}
}

// For a moment after a good roll, fetch still tells how the one before has ended.
func TestWhatFetchSaidBeforeIsNotShown(t *testing.T) {
	root := layout.Root(tree.InMemory(t))
	if err := enroll(root, "box-1", newDeployment(t), nil); err != nil {
		t.Fatal(err)
	}
	at := root.Path(layout.Contact, "")
	said := contract.EncodeRecord(contract.Contact{Schema: contract.One,
		Waits: map[contract.Component]reason.Text{layout.Pipeline: "gate: x"}})
	if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, said, 0o644)); err != nil {
		t.Fatal(err)
	}
	for age, want := range map[time.Duration]string{time.Hour: "", -time.Hour: "gate: x"} {
		when := time.Now().Add(-age)
		if err := os.Chtimes(at, when, when); err != nil {
			t.Fatal(err)
		}
		if v, err := View(root); err != nil || string(v.Components[layout.Pipeline].Waits) != want {
			t.Errorf("%s ago: %q, %v", age, v.Components[layout.Pipeline].Waits, err)
		}
	}
}

// What the box still has of a component that is gone, and what it has not, is shown.
func TestGoneComponentsAreShown(t *testing.T) {
	d, root := newDeployment(t), layout.Root(tree.InMemory(t))
	if err := enroll(root, "box-1", d, nil); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(root.Path(layout.ComponentConf, "edge"), []byte("SLUICE_CHANNEL=none\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	edge := record.State{Root: root, Disk: &durable.Disk{}, Name: "edge"}
	shown := func() (ComponentView, bool) {
		t.Helper()
		v, err := View(root)
		if err != nil {
			t.Fatal(err)
		}
		c, there := v.Components["edge"]
		return c, there
	}
	if c, there := shown(); there {
		t.Errorf("nothing of it was ever here: %+v", c)
	}
	if err := os.Symlink("sets/1", edge.Path(layout.Good)); err != nil {
		t.Fatal(err)
	}
	if c, _ := shown(); !c.Gone || c.Good != "1" {
		t.Errorf("to be removed: %+v", c)
	}
	ended := contract.Result{Tuple: contract.Tuple{Channel: "stable", Version: "1"}, Outcome: outcome.Removed,
		Reason: "kept: x", Config: contract.Sum(nil)}
	if err := errors.Join(edge.Clear(), edge.Conclude(ended, "")); err != nil {
		t.Fatal(err)
	}
	if c, _ := shown(); !c.Gone || c.Good != "" || c.Result.Reason != "kept: x" {
		t.Errorf("removed: %+v", c)
	}
}

// Nobody else has a copy of what somebody has changed on the box, so it stays when the box leaves.
func TestLeavingKeepsEdits(t *testing.T) {
	root := layout.Root(tree.InMemory(t))
	if err := enroll(root, "box-1", newDeployment(t), nil); err != nil {
		t.Fatal(err)
	}
	edited := filepath.Join(root.Path(layout.Edited, "hub"), "units", "hub.service")
	if err := errors.Join(os.MkdirAll(filepath.Dir(edited), 0o755), os.WriteFile(edited, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	if err := leave(root, &recorder.Manager{Root: root}, nil); err != nil {
		t.Fatal(err)
	}
	left, _ := filepath.Glob(root.Join("/opt/sluice/*/*"))
	if !there(edited) || len(left) != 1 {
		t.Errorf("left: %v", left)
	}
}
