package backup

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"sluice/internal/durable"
	"sluice/internal/layout"
)

// Many ARM boards run a newer Debian on their vendor's old kernel.
func TestAKernelWithoutOpenat2(t *testing.T) {
	if testing.Short() {
		t.Skip("needs strace")
	}
	const traced = "TEST_WITHOUT_OPENAT2"
	if os.Getenv(traced) == "" {
		again := exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace=openat2", "-e", "inject=openat2:error=ENOSYS",
			os.Args[0], "-test.run", "^"+t.Name()+"$")
		again.Env = append(os.Environ(), traced+"=1")
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	root := layout.Root(t.TempDir())
	if err := os.MkdirAll(root.Join("/var/lib/notes"), 0o755); err != nil {
		t.Fatal(err)
	}
	folder, err := Open(root, &durable.Disk{}, "/var/lib/notes")
	if err == nil {
		err = folder.Begin(t.Context())
	}
	if !errors.Is(err, errNoOpenat2) {
		t.Error(err)
	}
}
