package house

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/unit"
	"sluice/test/released"
)

// confines reports whether a directive is part of a sandbox.
func confines(name string) bool {
	return slices.ContainsFunc(strings.Fields("Protect Private Restrict SystemCall IPAddress Proc NoNew NoExec "+
		"ExecPaths ReadOnly ReadWrite Inaccessible Capability Ambient Lock MemoryDeny Keyring RemoveIPC Device UMask User "+
		"Group DynamicUser LoadCredential"), func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// sandbox returns the words of each such directive of a service, without the mark of a path that may be missing.
func sandbox(t *testing.T, file string) map[string][]string {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	options, err := unit.Parse(data)
	if err != nil {
		t.Fatal(err)
	}
	words := map[string][]string{}
	for _, option := range options {
		if confines(option.Name) {
			value := strings.ReplaceAll(" "+option.Value, " -/", " /")
			words[option.Name] = append(words[option.Name], strings.Fields(value)...)
		}
	}
	return words
}

// What it takes to run on an old systemd loosens nothing: each service is confined by all that confined it in the
// newest release.
func TestSandboxesStayTight(t *testing.T) {
	tree := string(released.All[len(released.All)-1].Tree(t))
	files, err := filepath.Glob(filepath.Join(tree, "[up]*", "*.service")) // units and packages
	if err != nil || len(files) < 10 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		name := strings.TrimPrefix(file, tree+"/")
		was, is := sandbox(t, file), sandbox(t, filepath.Join(top, name))
		for directive, words := range was {
			now, set := is[directive]
			onlyForbids := directive == "ReadOnlyPaths" || directive == "InaccessiblePaths"
			lost := slices.ContainsFunc(words, func(word string) bool { return !slices.Contains(now, word) })
			if !set || lost || !onlyForbids && len(now) != len(words) {
				t.Errorf("%s: %s=%s, and it was %s", name, directive, now, words)
			}
		}
	}
}

// A path that a sandbox names must exist, or be marked with "-". Only these are on every box.
var everywhere = strings.Fields("/ /etc /proc /sys /opt/sluice /opt/sluice/sluice /opt/sluice/%i /run/sluice-upkeep")

func TestNoUnitNamesAPathThatMayBeMissing(t *testing.T) {
	files, _ := filepath.Glob(filepath.Join(top, "units", "*.service"))
	for _, file := range files {
		for _, option := range read(t, filepath.Base(file)) {
			words := strings.Fields(option.Value)
			if option.Name == "ExecStart" && !strings.HasPrefix(option.Value, "/opt/sluice/") {
				words = words[:1]
			} else if !strings.HasSuffix(option.Name, "Paths") {
				continue
			}
			for _, path := range words {
				if filepath.IsAbs(path) && !slices.Contains(everywhere, path) {
					t.Errorf("%s: %s= needs %s", filepath.Base(file), option.Name, path)
				}
			}
		}
	}
}
