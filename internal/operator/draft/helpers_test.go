package draft

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/operator/confine"
)

func shell(t *testing.T, dir, script string) {
	t.Helper()
	command := exec.Command("/bin/sh", "-euc", "umask 022; "+script)
	command.Dir = dir
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// checked returns what `sluice bundle` says of a folder.
func checked(t *testing.T, dir string) (notes []string, _ error) {
	m, err := bundle.Read(dir)
	if err != nil {
		return nil, err
	}
	return bundle.Check(t.Context(), VersionRunner(dir, m), dir, m)
}

// refusal is what `sluice bundle` has against a folder; "" if it packs it.
func refusal(t *testing.T, dir string) string {
	defer t.Setenv("PATH", os.Getenv("PATH"))
	t.Setenv("PATH", "/bin/without/systemd-analyze") // which is slow
	if _, err := checked(t, dir); err != nil {
		return err.Error() + "\n"
	}
	return ""
}

// within returns the request for a source and a folder that are both in dir.
func within(dir, source, folder string) Request {
	return Request{Source: filepath.Join(dir, source), Folder: filepath.Join(dir, folder)}
}

// needsConfinement skips a test in which a program has to tell its version, where it may not run.
func needsConfinement(t *testing.T) {
	_, err := confine.Run(t.Context(), confine.Command{Folder: "/bin", Argv: []string{"true"}, Timeout: time.Minute})
	if errors.Is(err, confine.ErrImpossible) {
		t.Skip(err)
	}
}
