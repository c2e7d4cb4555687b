// Package golden compares what the product says with files in testdata. Whoever rewords a message runs the tests with
// GOLDEN=new, reads the diff, and edits no test.
package golden

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const howToRenew = "If this is meant, run the test with GOLDEN=new and read the diff."

// packageFolder is where go test has started the program. A test may go elsewhere with t.Chdir.
var packageFolder, _ = os.Getwd()

// Renewing reports whether golden files are to be written, not compared.
func Renewing() bool { return os.Getenv("GOLDEN") == "new" }

// File compares got with a whole file, byte for byte. A relative path begins in the package's folder.
func File(t testing.TB, path, got string) {
	t.Helper()
	if Renewing() {
		write(t, path, got)
		return
	}
	want, err := os.ReadFile(absolute(path))
	if err != nil {
		t.Errorf("%v\n%s", err, howToRenew)
		return
	}
	compare(t, path, got, string(want))
}

func absolute(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(packageFolder, path)
}

func write(t testing.TB, path, text string) {
	t.Helper()
	path = absolute(path)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Error(err)
	} else if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Error(err)
	}
}

// compare shows the lines from the first that differs to the last that does.
func compare(t testing.TB, where, got, want string) {
	t.Helper()
	if got == want {
		return
	}
	gotLines := slices.Collect(strings.Lines(got))
	wantLines := slices.Collect(strings.Lines(want))
	for len(gotLines) > 0 && len(wantLines) > 0 && gotLines[0] == wantLines[0] {
		gotLines = gotLines[1:]
		wantLines = wantLines[1:]
	}
	for len(gotLines) > 0 && len(wantLines) > 0 && gotLines[len(gotLines)-1] == wantLines[len(wantLines)-1] {
		gotLines = gotLines[:len(gotLines)-1]
		wantLines = wantLines[:len(wantLines)-1]
	}
	var diff strings.Builder
	for _, line := range wantLines {
		fmt.Fprintf(&diff, "-%s\n", strings.TrimSuffix(line, "\n"))
	}
	for _, line := range gotLines {
		fmt.Fprintf(&diff, "+%s\n", strings.TrimSuffix(line, "\n"))
	}
	t.Errorf("%s differs (- kept, + got):\n%s%s", where, &diff, howToRenew)
}
