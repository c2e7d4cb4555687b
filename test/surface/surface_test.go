package surface

import (
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"sluice/test/released"
	"sluice/test/sample"
)

var update = flag.Bool("update", false, "write the listing of each release")

// builtBin is where the tests build today's programs, unless BIN names a folder that has them.
var builtBin string

func TestMain(m *testing.M) {
	defer func() { _ = os.RemoveAll(builtBin) }()
	m.Run()
}

var todaysBin = sync.OnceValues(func() (bin string, err error) {
	if bin := os.Getenv("BIN"); bin != "" {
		return bin, nil
	}
	if builtBin, err = os.MkdirTemp("", "surface"); err != nil {
		return "", err
	}
	c := exec.Command("make", "-s", "-C", "../..", "pipeline", "OUT="+builtBin)
	c.Stderr = os.Stderr
	return builtBin, c.Run()
})

func todaysBuild(t *testing.T) build {
	bin, err := todaysBin()
	must(t, err)
	source, err := filepath.Abs("../..")
	must(t, err)
	return newBuild(t, source, bin)
}

func listingFile(r released.Release) string { return filepath.Join("testdata", r.Commit+".txt") }

// readListings returns all lines of the listings of some releases.
func readListings(t *testing.T, releases ...released.Release) listing {
	l := listing{}
	for _, r := range releases {
		data, err := os.ReadFile(listingFile(r))
		if err != nil {
			t.Fatalf("%v: run go test ./test/surface -run TestListingsAreGenerated -update", err)
		}
		for line := range strings.Lines(string(data)) {
			l[strings.TrimSpace(line)] = true
		}
	}
	return l
}

// readExceptions returns the lines of testdata/exceptions.txt that are no comments.
func readExceptions(t *testing.T) []string {
	data, err := os.ReadFile("testdata/exceptions.txt")
	must(t, err)
	return slices.DeleteFunc(strings.Split(string(data), "\n"), func(line string) bool {
		return line == "" || line[0] == '#'
	})
}

// The listings of the releases are what the extractor finds in them, and nobody has edited one. To list a release
// takes some seconds, so the sample is the newest.
func TestListingsAreGenerated(t *testing.T) {
	for i, r := range released.All {
		if !*update && !sample.Exhaustive() && i < len(released.All)-1 {
			continue
		}
		t.Run(r.Commit, func(t *testing.T) {
			tree := r.Tree(t)
			found := newBuild(t, string(tree), tree.Bin("")).list(t, readListings(t, released.All[:i]...))
			if *update && !t.Failed() {
				must(t, os.WriteFile(listingFile(r), []byte(found.String()), 0o644))
			}
			stored := readListings(t, r)
			all := maps.Clone(found)
			maps.Copy(all, stored)
			for _, line := range all.after("") {
				if found[line] != stored[line] {
					t.Errorf("in the release: %t, in %s: %t: %s", found[line], listingFile(r), stored[line], line)
				}
			}
		})
	}
}

func TestReleasedSurfaceIsThere(t *testing.T) {
	today := todaysBuild(t).list(t, readListings(t, released.All...))
	exceptions := readExceptions(t)
	used := map[string]bool{}
	for _, r := range released.All {
		for _, broken := range breaks(readListings(t, r), today) {
			line := r.Commit + " " + broken
			at := slices.IndexFunc(exceptions, func(exception string) bool {
				return strings.HasPrefix(line+" ", exception+" ") || strings.HasPrefix(line, exception+".")
			})
			if at < 0 {
				t.Error(line)
				continue
			}
			used[exceptions[at]] = true
		}
	}
	if t.Failed() {
		t.Log("What is missing must come back, if need be hidden from help. No name can become reserved. " +
			"A new member of a document must be optional, and have the tag `since` with a new minor of its ladder.")
	}
	for _, exception := range exceptions {
		if !used[exception] {
			t.Errorf("testdata/exceptions.txt: nothing needs %q", exception)
		}
	}
}

// The second release really lacks a flag, a verb and a program of the first.
func TestRemovedCommandsAreNoticed(t *testing.T) {
	first := readListings(t, released.FirstFormat)
	second := readListings(t, released.SecondFormat) // TestListingsAreGenerated has asked it for all that first has
	found := breaks(first, second)
	for _, want := range []string{
		"missing flag sluice status -channel VALUE",
		"missing verb sluice door token",
		"missing program door",
		"new reserved component sync",
	} {
		if !slices.Contains(found, want) {
			t.Errorf("not noticed: %s", want)
		}
	}
}

func TestChangedJSONIsNoticed(t *testing.T) {
	// added returns an edit that adds a field behind the member of a name.
	added := func(behind, field string) []string {
		tag := "`json:\"" + behind + "\"`"
		return []string{tag, tag + "; " + field}
	}
	edit := strings.NewReplacer(slices.Concat(
		[]string{`json:"age_s"`, `json:"age"`},
		[]string{`json:"urgent,omitzero"`, `json:"urgent"`},
		added("spread", "Required string `json:\"required\"`"),
		added("waited_ms", "Unversioned string `json:\"unversioned,omitzero\"`"),
		added("worker", "OldMinor string `json:\"old_minor,omitzero\" since:\"1.1\"`"),
		added("uptime_s", "NewMinor struct{ Inner int } `json:\"new_minor,omitzero\" since:\"1.99\"`"),
	)...)
	release := readListings(t, released.SecondFormat)
	today := listing{"schema records 1.99": true}
	loadSource(t, "../..", edit).listJSON(t, today)
	found := breaks(release, today)
	for _, line := range []string{
		"missing output status -json: .boxes[].age_s number",
		"missing output why -json: .row.age_s always",
		"missing document pointer .payload.urgent boolean optional",
		"new document pointer .payload.required string required",
		"new document pending .unversioned string optional",
		"new document journal .old_minor string optional since 1.1",
		"new document heartbeat .components.*.trial.new_minor object optional since 1.99", // its ladder has no 1.99
	} {
		if !slices.Contains(found, line) {
			t.Errorf("not noticed: %s", line)
		}
	}
	for _, line := range found {
		if strings.Contains(line, " document trial ") {
			t.Errorf("an optional member with a new minor breaks nothing: %s", line)
		}
	}
}
