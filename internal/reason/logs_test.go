package reason

import (
	"slices"
	"strings"
	"testing"
)

// The texts are what boxes have stored, and never change.
func TestLogLinesOfEachRelease(t *testing.T) {
	for name, c := range map[string]struct {
		stored, without Text
		lines           []string
	}{
		"none": {"gate: a / b; down: c", "gate: a / b; down: c", nil},
		"today": {Of(Gate, "a").Text().Amend("%s", Logged("a.service", []string{"one", "two; down: 2"})), "gate: a",
			[]string{"one", "two, down: 2"}},
		"a235723": {"gate: a; last lines of a.service: one / two", "gate: a", []string{"one", "two"}},
		"a235723, of two units": {"soak: a; last lines of a@b:c.service: one: 1; last lines of b.service: two", "soak: a",
			[]string{"one: 1", "two"}},
		"a235723, with a code in a line": {"gate: a; last lines of a.service: one; down: two", "gate: a",
			[]string{"one, down: two"}},
		"8adb328":            {"soak: a; its last lines: one / two; down: 2", "soak: a", []string{"one", "two, down: 2"}},
		"cut after the mark": {"gate: a; last lines of a.ser", "gate: a", nil},
		"of an unknown code": {"novel: a; its last lines: one", "novel: a", []string{"one"}},
	} {
		t.Run(name, func(t *testing.T) {
			later := Of(Down, "another")
			text := c.stored.Confined().With(later)
			if got := text.WithoutLogs(); got != c.without.With(later) {
				t.Errorf("without logs: %q", got)
			}
			if got := text.LogLines(); !slices.Equal(got, c.lines) {
				t.Errorf("lines: %q", got)
			}
		})
	}
}

func FuzzWithoutLogs(f *testing.F) {
	f.Add("one / two; down: 2")
	f.Add("; its last lines: ; gate; soak: x\nhung: y")
	f.Fuzz(func(t *testing.T, logged string) {
		for _, before := range []string{"gate: a; last lines of a.service: ", "gate: a; its last lines: "} {
			text := Text(before + logged).Confined()
			if got := text.WithoutLogs(); got != "gate: a" {
				t.Errorf("%q is left of %q", got, text)
			}
			if lines := strings.Join(text.LogLines(), ""); len(lines) > len(text) {
				t.Errorf("%q has the lines %q", text, lines)
			}
		}
	})
}
