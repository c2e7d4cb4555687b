package intake

import (
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"sluice/internal/layout"
)

func TestRaiseAndTake(t *testing.T) {
	root := layout.Root(t.TempDir())
	mark := root.Path(layout.RequestMark, "edge")
	if err := os.MkdirAll(mark, 0o755); err != nil {
		t.Fatal(err)
	}
	path := root.Path(layout.Requested, "edge")
	for kind, make := range map[string]func() error{
		"raised": func() error { return Raise(path) },
		"folder": func() error { return os.MkdirAll(filepath.Join(path, "deep"), 0o755) },
		"link":   func() error { return os.Symlink("/nowhere", path) },
	} {
		t.Run(kind, func(t *testing.T) {
			if err := make(); err != nil {
				t.Fatal(err)
			}
			if err := Raise(path); err != nil {
				t.Errorf("raising what is raised: %v", err)
			}
			was, err := Take(root, layout.DataOf, layout.Requested, "edge")
			if !was || err != nil {
				t.Errorf("take = %v, %v", was, err)
			}
			if left, _ := os.ReadDir(mark); len(left) > 0 {
				t.Errorf("left behind %v", left)
			}
		})
	}
	if was, err := Take(root, layout.DataOf, layout.Requested, "edge"); was || err != nil {
		t.Errorf("take of nothing = %v, %v", was, err)
	}
}

func TestTakeFollowsNoLink(t *testing.T) {
	root := layout.Root(t.TempDir())
	elsewhere := t.TempDir()
	if err := os.MkdirAll(root.Path(layout.Verified, "edge"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(elsewhere, "requested"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(elsewhere, root.Path(layout.RequestMark, "edge")); err != nil {
		t.Fatal(err)
	}
	if _, err := Take(root, layout.DataOf, layout.Requested, "edge"); err == nil {
		t.Error("walked through a link")
	}
	if _, err := os.Stat(filepath.Join(elsewhere, "requested")); err != nil {
		t.Error("removed a file behind a link")
	}
}

// A marker that somebody else has raised is raised.
func TestRaisedBySomebodyElse(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to be somebody else")
	}
	dir := t.TempDir()
	for p := dir; p != "/tmp" && p != "/"; p = filepath.Dir(p) {
		if err := os.Chmod(p, 0o777); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "requested")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // ends with the test: no other goroutine gets this thread
	if err := syscall.Setfsuid(65534); err != nil {
		t.Fatal(err)
	}
	err := Raise(path)
	missing := Raise(filepath.Join(dir, "none", "requested"))
	_ = syscall.Setfsuid(0)
	runtime.UnlockOSThread()
	if err != nil || missing == nil {
		t.Errorf("%v, %v", err, missing)
	}
}
