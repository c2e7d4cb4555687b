package compat

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"

	"sluice/test/released"
)

// unreleased stands for this tree, where a release is wanted.
var unreleased = released.Release{Commit: "today"}

// releases are those whose stores and boxes today's programs use as they are.
var releases = released.All[slices.Index(released.All, released.SecondFormat):]

// programs are what `make pipeline` has built of a release, or of this tree.
type programs struct {
	release released.Release
	bin     string
}

func programsOf(t *testing.T, release released.Release) programs {
	t.Helper()
	if release != unreleased {
		return programs{release, release.Tree(t).Bin("")}
	}
	bin, err := buildToday()
	if err != nil {
		t.Fatal(err)
	}
	return programs{release, bin}
}

// atLeast reports whether a release is the wanted one or later. Any is at least the zero Release.
func atLeast(release, wanted released.Release) bool {
	order := append(slices.Clone(released.All), unreleased)
	return slices.Index(order, release) >= slices.Index(order, wanted)
}

// scratch is a folder that goes when all tests have ended.
var scratch string

var buildToday = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("BIN"); bin != "" {
		return bin, nil
	}
	if out, err := exec.Command("make", "-s", "-C", "../..", "pipeline", "OUT="+scratch).CombinedOutput(); err != nil {
		return "", fmt.Errorf("make pipeline: %w: %s", err, out)
	}
	return scratch, nil
})

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "sluice-compat-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}
