package released

import (
	"os/exec"
	"strings"
	"testing"
)

// Each release is built as its users got it, whatever today's Makefile has exported.
func TestReleasesBuild(t *testing.T) {
	t.Setenv("VERSION", "9.9.9")
	for _, release := range All[:2] { // these two share their version
		t.Run(release.Commit, func(t *testing.T) {
			out, err := exec.Command(release.Tree(t).Bin("apply"), "-version").CombinedOutput()
			if err != nil || !strings.Contains(string(out), "0.1.0") {
				t.Errorf("apply -version: %v: %s", err, out)
			}
		})
	}
}
