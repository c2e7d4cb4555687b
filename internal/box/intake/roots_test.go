package intake

import (
	"errors"
	"os"
	"testing"

	"sluice/internal/layout"
	"sluice/test/tree"
)

func TestOnlyRoots(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to give a folder away")
	}
	root := layout.Root(tree.InMemory(t))
	for _, dir := range []string{"/usr/lib/a", "/srv/app/lib/a", "/tmp"} {
		must(t, os.MkdirAll(root.Join(dir), 0o755))
	}
	must(t, os.Chmod(root.Join("/tmp"), 0o1777))
	must(t, os.Chown(root.Join("/srv/app"), 1, 1))
	for at, to := range map[string]string{"/lib": "usr/lib", "/abs": "/usr/lib", "/chain": "lib/../../chain2",
		"/chain2": "abs", "/app": "srv/app/lib", "/loop": "loop", "/out": "../../../usr/lib", "/his": "usr/lib",
		"/up": "lib/../new", "/through": "srv/app/../../usr/lib"} {
		must(t, os.Symlink(to, root.Join(at)))
	}
	must(t, os.Lchown(root.Join("/his"), 1, 1))
	for folder, want := range map[string]string{"/usr/lib/a": "/usr/lib/a", "/lib/a": "/usr/lib/a", "/abs/a": "/usr/lib/a",
		"/chain/a": "/usr/lib/a", "/usr/new/one": "/usr/new/one", "/lib/new": "/usr/lib/new", "/": "/",
		"/out/a": "/usr/lib/a", "/srv/app": "", "/srv/app/lib/a": "", "/app/a": "", "/loop": "", "/tmp/x": "", "/his/a": "",
		"/up": "/usr/new", "/through": ""} {
		t.Run(folder, func(t *testing.T) {
			got, err := OnlyRoots(root, folder)
			if got != want || errors.Is(err, ErrRejected) != (want == "") {
				t.Errorf("%q, %v", got, err)
			}
		})
	}
}
