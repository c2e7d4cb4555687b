package enroll

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/layout"
	"sluice/test/fault"
	"sluice/test/golden"
	"sluice/test/tree"
)

// installSystemd gives a tree the library by which a release of systemd is known.
func installSystemd(t *testing.T, root layout.Root, release int) {
	t.Helper()
	folder := root.Join("/usr/lib/aarch64-linux-gnu/systemd")
	if err := errors.Join(os.RemoveAll(folder), os.MkdirAll(folder, 0o755),
		os.WriteFile(filepath.Join(folder, fmt.Sprintf("libsystemd-shared-%d.so", release)), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
}

func TestOldSystemdIsRefused(t *testing.T) {
	root := layout.Root(tree.InMemory(t))
	installSystemd(t, root, 246)
	err := enroll(root, "box-1", newDeployment(t), &fault.Points{})
	golden.Wording(t, err)
	if entries, err := os.ReadDir(string(root)); err != nil || len(entries) != 1 {
		t.Errorf("beside usr there is more: %v, %v", entries, err)
	}
}

func TestIdentityDropInsFollowTheRelease(t *testing.T) {
	deployment, root := newDeployment(t), layout.Root(tree.InMemory(t))
	for _, step := range []struct {
		release int
		want    bool
	}{{247, true}, {251, true}, {252, false}} {
		installSystemd(t, root, step.release)
		if err := enroll(root, "box-1", deployment, nil); err != nil {
			t.Fatal(err)
		}
		for _, reader := range identityReaders {
			if got := there(root.Path(reader.dropIn, "")); got != step.want {
				t.Errorf("systemd %d: %s is there: %t", step.release, reader.dropIn, got)
			}
		}
	}
}

// The drop-ins on boxes stay as they were written, so the units can't have other commands before their main process.
func TestIdentityDropInsRepeatTheUnits(t *testing.T) {
	for _, reader := range identityReaders {
		name := strings.TrimSuffix(filepath.Base(filepath.Dir(string(reader.dropIn))), ".d")
		text, err := os.ReadFile(filepath.Join("../../../units", name))
		if err != nil {
			t.Fatal(err)
		}
		lines := regexp.MustCompile(`(?m)^(User|LoadCredential|ExecStartPre)=.*\n`).FindAllString(string(text), -1)
		want := reader.before + "User=" + reader.user + "\nLoadCredential=identity:" + string(layout.Identity) + "\n"
		if got := strings.Join(lines, ""); got != want {
			t.Errorf("%s has %q, and its drop-in is for %q", name, got, want)
		}
	}
}
