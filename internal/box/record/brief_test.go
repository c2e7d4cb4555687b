package record

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

// Whoever can read a journal can tell whether somebody is at work on it.
func TestBrief(t *testing.T) {
	dead := exec.Command("true")
	if err := dead.Run(); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		worker string
		phase  contract.Phase
		node   string
	}{
		"at work":      {Worker(), "gating", "gate"},
		"killed":       {fmt.Sprintf("%s/%d", Boot(), dead.Process.Pid), contract.Cut, "gating"},
		"in a sandbox": {fmt.Sprintf("/%d", os.Getpid()), "gating", "gate"},
	} {
		t.Run(name, func(t *testing.T) {
			s := State{Root: layout.Root(t.TempDir()), Disk: &durable.Disk{}, Name: "edge"}
			if b := s.Brief(); b != nil {
				t.Errorf("without a journal: %+v", b)
			}
			if err := os.MkdirAll(s.Path(layout.OptOf), 0o755); err != nil {
				t.Fatal(err)
			}
			j := contract.Journal{Schema: contract.One, Component: "edge", Phase: "gating", Node: "gate", Worker: c.worker,
				WasActive: []string{}}
			j.Target = contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: "1"}, ManifestSHA256: contract.Sum(nil)}
			if err := s.SaveJournal(j); err != nil {
				t.Fatal(err)
			}
			if b := s.Brief(); b == nil || b.Phase != c.phase || b.Node != c.node {
				t.Errorf("%+v", b)
			}
		})
	}
}

func TestWorkerOfAnotherBoot(t *testing.T) {
	for name, c := range map[string]struct {
		boot, now string
		alive     bool
	}{"the same": {"a", "a", true}, "another": {"a", "b", false}, "not known": {"", "b", true}} {
		t.Run(name, func(t *testing.T) {
			if got := atWork(fmt.Sprintf("%s/%d", c.boot, os.Getpid()), c.now); got != c.alive {
				t.Errorf("alive: %v", got)
			}
		})
	}
}
