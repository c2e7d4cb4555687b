package bundle

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"sluice/internal/contract"
)

// withUnit returns a folder with one service, which has a line, and its manifest.
func withUnit(t *testing.T, line string) (string, contract.Manifest) {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "units"), 0o755); err != nil {
		t.Fatal(err)
	}
	text := "[Service]\nExecStart=/bin/true\n" + line + "\n"
	if err := os.WriteFile(filepath.Join(dir, "units/a.service"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir, contract.Manifest{Component: "a", Files: []contract.File{{Path: "units/a.service"}}}
}

func TestAMisspeltDirectiveIsRefused(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd is not installed: `make test` installs it")
	}
	for line, refused := range map[string]bool{"Restart=always": false, "Restrat=always": true} {
		dir, m := withUnit(t, line)
		if notes, err := checkUnits(t.Context(), dir, m); (err != nil) != refused || len(notes) > 0 {
			t.Errorf("%s: %q, %v", line, notes, err)
		}
	}
}

func TestAnAnalyzerThatIsKilledHasCheckedNothing(t *testing.T) {
	dir, m := withUnit(t, "")
	script := "#!/bin/sh\n[ $1 = --version ] && echo systemd 252 || kill -9 $$\n"
	if err := os.WriteFile(filepath.Join(dir, "systemd-analyze"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if notes, err := checkUnits(t.Context(), dir, m); err != nil || len(notes) != 1 {
		t.Errorf("%q, %v", notes, err)
	}
}
