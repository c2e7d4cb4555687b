package images

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/test/golden"
)

func TestAWrongPassword(t *testing.T) {
	parallel(t)
	f := newFolder(t, "static")
	reference := inRegistry(f, first)
	f.login("another password")
	said, err := f.shell("sluice bundle -from " + reference)
	if err == nil {
		t.Fatal(said)
	}
	golden.Wording(t, strings.ReplaceAll(said, f.registry, "REGISTRY"))
	for _, entry := range must[[]os.DirEntry](t)(os.ReadDir(f.home)) {
		if entry.Name() != ".docker" {
			t.Errorf("%s is left", filepath.Join(f.home, entry.Name()))
		}
	}
}
