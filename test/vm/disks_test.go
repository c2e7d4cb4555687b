//go:build vm

package vm

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// makeDisks writes root.img, opt.img and data.img into dir, and returns the path of the kernel. The root disk has
// Debian, the shell of the test, and the package of Sluice in /root.
func makeDisks(t *testing.T, dir, arch string) (kernel string) {
	t.Helper()
	// Debian's packages are only unpacked there, because programs for another processor can't run on this machine.
	debian := onlyMatch(t, filepath.Join(os.Getenv("DISTRIBUTIONS"), "vm-"+arch))
	deb := onlyMatch(t, filepath.Join(os.Getenv("BIN"), "packages", "sluice_*_"+arch+".deb"))
	script := exec.CommandContext(t.Context(), "testdata/make-disks", debian, deb, dir)
	if output, err := script.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, output)
	}
	return onlyMatch(t, filepath.Join(debian, "boot", "vmlinuz-*"))
}

func onlyMatch(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) != 1 {
		t.Fatalf("%d files match %q, want one: run `sudo make vm`: %v", len(files), pattern, err)
	}
	return files[0]
}
