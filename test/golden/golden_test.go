package golden

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
)

// pretended is a test whose failure is looked at.
type pretended struct {
	testing.TB
	name     string
	failure  string
	cleanups []func()
}

func (p *pretended) Name() string                      { return p.name }
func (p *pretended) Failed() bool                      { return p.failure != "" }
func (p *pretended) Cleanup(f func())                  { p.cleanups = append(p.cleanups, f) }
func (p *pretended) Error(args ...any)                 { p.failure += fmt.Sprint(args...) }
func (p *pretended) Errorf(format string, args ...any) { p.failure += fmt.Sprintf(format, args...) }
func (p *pretended) Fatalf(format string, args ...any) { p.Errorf(format, args...) }

// says runs a test that says these things, and returns why it has failed.
func says(t *testing.T, name string, things ...any) string {
	p := &pretended{TB: t, name: name}
	for _, said := range things {
		Wording(p, said)
	}
	for _, cleanup := range p.cleanups {
		cleanup()
	}
	return p.failure
}

func renewInEmptyPackage(t *testing.T) {
	before := packageFolder
	t.Cleanup(func() { packageFolder = before })
	packageFolder = t.TempDir()
	t.Setenv("GOLDEN", "new")
}

func wantFile(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(absolute(path)); err != nil || string(got) != want {
		t.Errorf("%v\n%s\nwant:\n%s", err, got, want)
	}
}

func TestWordingIsCompared(t *testing.T) {
	renewInEmptyPackage(t)
	says(t, "TestA/row", "one\n\n## two\n", errors.New("three"))
	t.Setenv("GOLDEN", "")
	for _, row := range []struct {
		name, test string
		said       []any
		passes     bool
	}{
		{"the same", "TestA/row", []any{[]string{"one", "", "## two"}, []byte("three")}, true},
		{"another word", "TestA/row", []any{"one\n\n## two\n", "four"}, false},
		{"less", "TestA/row", []any{"one\n\n## two\n"}, false},
		{"more", "TestA/row", []any{"one\n\n## two\n", "three", ""}, false},
		{"no section", "TestA/other", []any{""}, false},
		{"no file", "TestB", []any{""}, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			if failure := says(t, row.test, row.said...); (failure == "") != row.passes {
				t.Errorf("failure: %q", failure)
			}
		})
	}
}

func TestRenewalKeepsOtherSections(t *testing.T) {
	renewInEmptyPackage(t)
	var parallel sync.WaitGroup
	for _, name := range []string{"TestA/c", "TestA/b", "TestA/a", "TestA"} {
		parallel.Go(func() { says(t, name, "old") })
	}
	parallel.Wait()
	says(t, "TestA/b", "new\nlines", "again")
	if says(t, "TestA/c", nil) == "" {
		t.Error("a missing error passes for wording")
	}
	wantFile(t, "testdata/wording/TestA.txt",
		"## TestA\n> old\n\n## TestA/a\n> old\n\n## TestA/b\n> new\n| lines\n> again\n\n## TestA/c\n> old\n")
}

func TestMasks(t *testing.T) {
	for _, row := range []struct{ name, text, want string }{
		{"folder", `"` + t.TempDir() + `/key": ` + t.TempDir() + ".", `"$TMP/key": $TMP.`},
		{"port", "http://127.0.0.1:41234/a, localhost:443", "http://127.0.0.1:PORT/a, localhost:443"},
		{"version", "0.2.20261225195553.g5fa6493.dirty0123abc _0.0.0-dev_ 1.2.3", "VERSION _VERSION_ 1.2.3"},
		{"id", "is 2026-12-25.1826.2wx7ts, " + rand.Text(), "is ID, ID"},
		{"time", "2026-12-25T18:26:00Z, 2026-12-25 18:26 UTC, 18:26:00, 2026-12-25", "TIME, TIME, TIME, DATE"},
		{"digest", strings.Repeat("a1", 32) + " E7620F1842B4E81F decade", "HEX HEX decade"},
		{"fingerprint", "d8fdc4d0 05d827e3 4ed2b146 5fa7e9ee", "HEX"},
		{"duration", "1m3.5s, 20ms, 3 boxes, s3", "DURATION, DURATION, 3 boxes, s3"},
		{"JSON", "json: unable to unmarshal", "json: cannot unmarshal"},
		{"given", "on my-host", "on HOST"},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := maskVariable(maskAlways(replace(row.text, []string{"my-host", "HOST", "", "NOTHING"})))
			if got != row.want {
				t.Errorf("%s, want %s", got, row.want)
			}
		})
	}
}

func TestVerbatimKeepsTimes(t *testing.T) {
	renewInEmptyPackage(t)
	t.Run("row", func(t *testing.T) { Verbatim(t, "5m in "+t.TempDir()) })
	wantFile(t, "testdata/wording/TestVerbatimKeepsTimes.txt", "## TestVerbatimKeepsTimes/row\n> 5m in $TMP\n")
}

func TestRefusal(t *testing.T) {
	renewInEmptyPackage(t)
	t.Run("refused", func(t *testing.T) { Refusal(t, errors.New("no"), true) })
	t.Run("accepted", func(t *testing.T) { Refusal(t, nil, false) })
	wantFile(t, "testdata/wording/TestRefusal.txt", "## TestRefusal/refused\n> no\n")
	unwanted := &pretended{TB: t}
	if Refusal(unwanted, errors.New("no"), false); !unwanted.Failed() {
		t.Error("an error that is not wanted passes")
	}
}

func TestFile(t *testing.T) {
	renewInEmptyPackage(t)
	t.Chdir(t.TempDir())
	File(t, "testdata/page", "a\nb\nc\n")
	t.Setenv("GOLDEN", "")
	File(t, "testdata/page", "a\nb\nc\n")
	other := &pretended{TB: t}
	File(other, "testdata/page", "a\nB\nc\n")
	if !strings.Contains(other.failure, ":\n-b\n+B\n"+howToRenew) {
		t.Errorf("failure: %q", other.failure)
	}
	missing := &pretended{TB: t}
	if File(missing, "testdata/missing", ""); !missing.Failed() {
		t.Error("a missing file passes")
	}
}

func TestTranscript(t *testing.T) {
	renewInEmptyPackage(t)
	File(t, "rows", "Preface.\n\n# first\n$ a\nold\n\n# second\n$ b\nold\n")
	Transcript(t, "rows", 2)[1].Answered(t, "new\n")
	wantFile(t, "rows", "Preface.\n\n# first\n$ a\nold\n\n# second\n$ b\nnew\n")
	t.Setenv("GOLDEN", "")
	rows := Transcript(t, "rows", 2)
	rows[1].Answered(t, "new\n")
	other := &pretended{TB: t}
	if rows[0].Answered(other, "new\n"); !other.Failed() {
		t.Error("another answer passes")
	}
	few := &pretended{TB: t}
	if Transcript(few, "rows", 3); !few.Failed() {
		t.Error("too few rows pass")
	}
}
