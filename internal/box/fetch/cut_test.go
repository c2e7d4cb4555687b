package fetch

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

// The death of whoever works on a roll is noticed, though it changes no file.
func TestCutRollIsNoticed(t *testing.T) {
	c := &component{state: record.State{Root: layout.Root(t.TempDir()), Disk: &durable.Disk{}, Name: "edge"}}
	worker := exec.Command("sleep", "600")
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	boot, _, _ := strings.Cut(record.Worker(), "/")
	target := contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: "1"}, ManifestSHA256: contract.Sum(nil)}
	err := os.MkdirAll(c.state.Path(layout.OptOf), 0o755)
	if err == nil {
		err = c.state.SaveJournal(contract.Journal{Schema: contract.One, Component: "edge", Phase: "gating", Target: target,
			WasActive: []string{}, Worker: fmt.Sprintf("%s/%d", boot, worker.Process.Pid)})
	}
	before := c.surroundings()
	_ = worker.Process.Kill()
	_ = worker.Wait()
	if err != nil || c.surroundings() == before {
		t.Errorf("it looks the same: %q, %v", before, err)
	}
}
