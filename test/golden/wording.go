package golden

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A file of wording has a section for the test and for each of its subtests, sorted by name. In a section, each thing
// that was said begins with "> ", and its further lines with "| ". So no text can pass for a heading.
const heading = "## "

var (
	// mutex guards heard and the files: parallel subtests share one.
	mutex sync.Mutex
	// heard has the section of each running test, as far as it has come.
	heard = map[testing.TB]string{}
)

// Wording compares what was said (a string, bytes, lines, an error or a Stringer) with the test's section in
// testdata/wording/TestName.txt. A test may call it several times, in an order that is the same in each run: the
// section is compared when the test ends.
//
// It masks what varies between runs: see variable. Before that, it replaces the pairs of old and new in masks.
//
// GOLDEN=new writes only the sections that ran. To drop those of subtests that are gone, delete the file first.
func Wording(t testing.TB, said any, masks ...string) {
	t.Helper()
	hear(t, maskVariable(maskAlways(replace(text(t, said), masks))))
}

// Verbatim is Wording for a text whose times, durations and digests the test has fixed, and wants to see. It masks only
// temporary folders, and the pairs in masks.
func Verbatim(t testing.TB, said any, masks ...string) {
	t.Helper()
	hear(t, maskAlways(replace(text(t, said), masks)))
}

// Refusal is for a table of which some rows are refused. It ends the test unless there is an error exactly if one is
// wanted, and compares that as Verbatim does.
func Refusal(t testing.TB, err error, wanted bool, masks ...string) {
	t.Helper()
	if (err != nil) != wanted {
		t.Fatalf("an error is wanted: %t, and it is: %v", wanted, err)
	}
	if wanted {
		Verbatim(t, err, masks...)
	}
}

func text(t testing.TB, said any) string {
	t.Helper()
	switch said := said.(type) {
	case string:
		return said
	case []byte:
		return string(said)
	case []string:
		return strings.Join(said, "\n")
	case nil:
		// Otherwise a renewal would accept that a refusal has become a success.
		t.Error("there is no error, so nothing was said")
	}
	return fmt.Sprint(said)
}

func hear(t testing.TB, text string) {
	t.Helper()
	var entry strings.Builder
	indent := "> "
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		entry.WriteString(strings.TrimRight(indent+line, " ") + "\n") // editors strip blanks at the end
		indent = "| "
	}
	mutex.Lock()
	defer mutex.Unlock()
	if _, begun := heard[t]; !begun {
		t.Cleanup(func() {
			t.Helper()
			settle(t)
		})
	}
	heard[t] += entry.String()
}

// settle compares or renews the section of a test that has ended.
func settle(t testing.TB) {
	t.Helper()
	mutex.Lock()
	defer mutex.Unlock()
	got := heard[t]
	delete(heard, t)
	test, _, _ := strings.Cut(t.Name(), "/")
	path := filepath.Join("testdata", "wording", test+".txt")
	data, err := os.ReadFile(absolute(path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
		return
	}
	sections := parseSections(string(data))
	want, known := sections[t.Name()]
	switch {
	case Renewing() && t.Failed(): // it may have stopped halfway
	case Renewing():
		sections[t.Name()] = got
		write(t, path, formatSections(sections))
	case !known:
		t.Errorf("%s has no section %s for:\n%s%s", path, t.Name(), got, howToRenew)
	default:
		compare(t, path, got, want)
	}
}

func parseSections(text string) map[string]string {
	sections := map[string]string{}
	var name string
	for line := range strings.Lines(text) {
		if title, found := strings.CutPrefix(line, heading); found {
			name = strings.TrimSpace(title)
		} else if line != "\n" {
			sections[name] += line
		}
	}
	return sections
}

func formatSections(sections map[string]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		parts = append(parts, heading+name+"\n"+sections[name])
	}
	return strings.Join(parts, "\n")
}
