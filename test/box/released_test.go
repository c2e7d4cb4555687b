package box

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// builtVersion returns the version of the pipeline in BIN, which a box of these tests begins with.
func builtVersion(t *testing.T) string {
	t.Helper()
	return strings.Split(filepath.Base(builtBundle(t)), "_")[1]
}

func builtBundle(t *testing.T) string {
	t.Helper()
	bundles, err := filepath.Glob(filepath.Join(os.Getenv("BIN"), "sluice_*.tar.zst"))
	if err != nil || len(bundles) != 1 {
		t.Fatalf("%d bundles of the pipeline, want one: run `make pipeline`: %v", len(bundles), err)
	}
	return bundles[0]
}
