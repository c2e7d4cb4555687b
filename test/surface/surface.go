// Package surface lists what programs that others have written can rely on: verbs, flags, variables, exit statuses,
// members of JSON, words, routes, metrics, units and keys of configuration files. testdata has the listing of each
// release, and the tests hold today's against them. After adding a release to released.All, write its listing:
//
//	make released
//
// A listing has one fact on each line, in the terms of users. What the built programs can be asked, they are asked. The
// rest is read from the source, where things are found by the JSON members and the words that they have (catalog.go),
// never by a Go name. So moving and renaming code changes no line.
//
// A line says that something is there, and not that it still means the same: former_test.go and test/compat use it.
package surface

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A listing is a set of facts. The first word of each is its kind.
type listing map[string]bool

// everyKind has the kinds of facts. Each release has some of each.
var everyKind = []string{"program", "verb", "flag", "variable", "exit", "key", "reserved", "unit", "route", "metric",
	"word", "output", "document", "schema"}

func (l listing) add(format string, args ...any) { l[fmt.Sprintf(format, args...)] = true }

// after returns the rest of each line that begins with prefix, sorted.
func (l listing) after(prefix string) []string {
	var rests []string
	for line := range l {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			rests = append(rests, rest)
		}
	}
	slices.Sort(rests)
	return rests
}

func (l listing) String() string { return strings.Join(l.after(""), "\n") + "\n" }

// A build is a tree of source, and the programs that were built of it.
type build struct {
	source   string
	programs map[string]string // the path of each, by its name
}

// newBuild finds the programs in bin, and the other names that `make install` gives them.
func newBuild(t *testing.T, source, bin string) build {
	t.Helper()
	destination := t.TempDir()
	// With -o nothing is built, so any file has to do for the pipeline's bundle.
	install := exec.Command("make", "-s", "-C", source, "-o", "pipeline", "install", "DESTDIR="+destination,
		"PREFIX=/usr", "OUT="+bin, "SLUICE="+filepath.Join(bin, "sluice"), "BUNDLES=go.mod")
	install.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "MAKEFLAGS=") || strings.HasPrefix(variable, "VERSION=")
	})
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", install, err, out)
	}
	b := build{source: source, programs: map[string]string{}}
	for _, folder := range []string{filepath.Join(destination, "usr/bin"), bin} {
		entries, err := os.ReadDir(folder)
		must(t, err)
		for _, entry := range entries {
			if path, err := exec.LookPath(filepath.Join(folder, entry.Name())); err == nil {
				b.programs[entry.Name()] = path
			}
		}
	}
	return b
}

// list returns the surface of a build. Help leaves out hidden verbs and flags, so it also asks for those of earlier.
func (b build) list(t *testing.T, earlier listing) listing {
	t.Helper()
	l := listing{}
	code := loadSource(t, b.source, nil)
	code.listJSON(t, l)
	code.listWords(t, l)
	b.listCommands(t, l, earlier)
	settings := b.settingNames(t, code)
	b.listVariables(t, l, code, settings)
	b.listKeys(t, l, settings)
	b.listExitStatuses(t, l)
	b.listReservedNames(t, l, code)
	b.listUnits(t, l)
	b.listDoor(t, l)
	b.listConsole(t, l, code)
	b.listBoxMetrics(t, l)
	for _, kind := range everyKind {
		if len(l.after(kind+" ")) == 0 {
			t.Errorf("found no %s in %s: the extractor must learn where they are", kind, b.source)
		}
	}
	return l
}

var unitName = regexp.MustCompile(`^sluice-.*\.(service|socket|timer|path|target|slice)$`)

func (b build) listUnits(t *testing.T, l listing) {
	for _, path := range b.files(t) {
		if name := filepath.Base(path); unitName.MatchString(name) {
			l.add("unit %s", name)
		}
	}
}

// files returns the files of the source, without tests and what was built.
func (b build) files(t *testing.T) []string {
	var paths []string
	must(t, filepath.WalkDir(b.source, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !entry.IsDir():
			paths = append(paths, path)
		case path != b.source && slices.Contains([]string{".git", "bin", "test", "testdata"}, entry.Name()):
			return filepath.SkipDir
		}
		return nil
	}))
	return paths
}

// command returns a command that has an empty home, and no variable of the test's.
func (b build) command(home string, words ...string) *exec.Cmd {
	c := exec.Command(b.programs[words[0]], words[1:]...)
	c.Dir = home
	c.Env = []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}
	return c
}

// run returns the exit status of a command, and all that it printed.
func run(t *testing.T, c *exec.Cmd) (int, string) {
	t.Helper()
	out, err := c.CombinedOutput()
	if exit := new(exec.ExitError); err != nil && !(errors.As(err, &exit) && exit.Exited()) {
		t.Fatalf("%s: %v: %s", c, err, out)
	}
	return c.ProcessState.ExitCode(), string(out)
}

// writeFiles writes files below a folder, by their relative path.
func writeFiles(t *testing.T, folder string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(folder, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, []byte(text), 0o644))
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
