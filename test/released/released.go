// Package released builds the programs of each release from the repository's history, so that tests can hold today's
// programs against them.
package released

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A Release is a commit that users have.
type Release struct {
	Commit string
	Target string // of its Makefile: what builds all that its users got
}

// All has the releases, oldest first. Never remove one.
var All = []Release{
	{"8adb328", "pipeline"},
	{"a235723", "packages"},
}

// The releases that began a format.
var (
	FirstFormat  = All[0]
	SecondFormat = All[1] // documents name their deployment
)

// ErrNoHistory says that this tree is a tarball or a shallow clone, from which no release can be built.
var ErrNoHistory = errors.New("the repository's history does not have this commit")

// A Tree is the folder with the source of a release, and with what was built of it in bin. Nothing may change it.
type Tree string

// Bin returns the path of a file that was built, such as "sluice" or "packages".
func (t Tree) Bin(name string) string { return filepath.Join(string(t), "bin", name) }

// Tree returns the release as it is built. Without history, the test is skipped.
func (r Release) Tree(t testing.TB) Tree {
	t.Helper()
	tree, err := r.Build()
	if errors.Is(err, ErrNoHistory) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

// Build builds the release with its own Makefile, once for each machine.
func (r Release) Build() (Tree, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "sluice-tools", "releases", r.Commit)
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	// The test programs of several packages ask at once.
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(dir); err == nil {
		return Tree(dir), nil
	}
	partial := dir + ".part"
	if err := r.buildIn(partial); err != nil {
		return "", errors.Join(fmt.Errorf("building release %s: %w", r.Commit, err), os.RemoveAll(partial))
	}
	return Tree(dir), os.Rename(partial, dir)
}

func (r Release) buildIn(dir string) error {
	module, err := output(exec.Command("go", "list", "-m", "-f", "{{.Dir}}"))
	if err != nil {
		return err
	}
	date, err := output(exec.Command("git", "-C", module, "log", "-1", "--format=%ct", r.Commit, "--"))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoHistory, err)
	}
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755)); err != nil {
		return err
	}
	unpack := `git -C "$1" archive "$2" | tar -x -C "$3"`
	if _, err := output(exec.Command("bash", "-o", "pipefail", "-c", unpack, "bash", module, r.Commit, dir)); err != nil {
		return err
	}
	build := exec.Command("make", "-s", "-C", dir, r.Target)
	build.Env = append(slices.DeleteFunc(os.Environ(), isOfMakefile), "SOURCE_DATE_EPOCH="+date, "ARCHES="+runtime.GOARCH)
	_, err = output(build)
	return err
}

// isOfMakefile reports whether today's Makefile exports a variable. That of a release would obey it.
func isOfMakefile(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return slices.Contains([]string{"MAKEFLAGS", "VERSION", "DESTDIR", "PREFIX", "OUT", "SLUICE", "BUNDLES"}, name)
}

func output(c *exec.Cmd) (string, error) {
	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", c, err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
