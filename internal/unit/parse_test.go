package unit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// echoed is a directive whose value systemd repeats in a warning, since it is never a boolean here.
const echoed = "IgnoreOnIsolate"

// unitTexts makes files of the pieces on which parsers disagree.
var unitTexts = rapid.Custom(func(t *rapid.T) string {
	pick := func(from ...string) string { return rapid.SampledFrom(from).Draw(t, "piece") }
	lineEnd := func() string { return pick("\n", "\n", "\r\n", "\r\n", "\r", "\n\r", "\r\r\n", "\x00", "\n\x00") }
	text := pick("", "", "\ufeff", "\ufeff# a\n", "; a \\\n", "A=b\n") + "[Unit]" + lineEnd()
	for range rapid.IntRange(1, 10).Draw(t, "lines") {
		text += pick("", "", "", " ", "\t", "\ufeff") +
			pick(echoed+"=a", echoed+"=a", echoed+" =\tä", echoed+"=", "b", "b", "# c", ";c", "", "=d") +
			pick("", "", " e", " # f", `"g`, "\u00a0", `\h`, strings.Repeat(" long", 500)) +
			pick("", "", `\`, `\`, ` \`, `\\`, `\\\`, `\ `, " ") + lineEnd()
		if rapid.IntRange(0, 9).Draw(t, "rare") == 9 {
			text += pick("[Unit]", " [Unit] ", "[X-Own]", "[Unit] # a", "[Unit", `[U"]`, "# \xe4", "\xe4", "\uffff") + lineEnd()
		}
	}
	return text + pick("", echoed+"=z", echoed+`=z\`)
})

// A verdict is what a reader makes of a unit file.
type verdict struct {
	Values  []string
	Skipped int
	Refused bool
}

func verdictOf(data []byte) (v verdict) {
	for s, err := range statements(data) {
		switch {
		case err != nil:
			v.Refused = true
		case s.kind == remark || s.kind == header || isExtension(s.Section):
		case s.Name == echoed:
			v.Values = append(v.Values, s.Value)
		default:
			v.Skipped++
		}
	}
	return v
}

var (
	complaint = regexp.MustCompile(`(?m)^.*/(u\d+\.target):\d+: (.*)$`)
	echo      = regexp.MustCompile(`^Failed to parse boolean value, ignoring: (.*)$|` +
		`^Failed to parse \w+=(.*), ignoring: Invalid argument$`)
	skip = regexp.MustCompile(`^(Missing|Assignment outside|Unknown key)`)
)

// verdictsOfSystemd has systemd-analyze read unit files, all in one run.
func verdictsOfSystemd(t *testing.T, files map[string][]byte) map[string]verdict {
	dir := t.TempDir()
	args := []string{"verify", "--man=no"}
	for name, data := range files {
		args = append(args, filepath.Join(dir, name))
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	analyze := exec.CommandContext(t.Context(), "systemd-analyze", args...)
	analyze.Env = append(os.Environ(), "SYSTEMD_LOG_COLOR=0")
	said, _ := analyze.CombinedOutput() // it fails for each unit that it refuses
	verdicts := map[string]verdict{}
	for _, m := range complaint.FindAllStringSubmatch(string(said), -1) {
		v := verdicts[m[1]]
		switch value := echo.FindStringSubmatch(m[2]); {
		case value != nil:
			v.Values = append(v.Values, value[1]+value[2])
		case skip.MatchString(m[2]):
			v.Skipped++
		default:
			v.Refused = true
		}
		verdicts[m[1]] = v
	}
	return verdicts
}

// Parse finds in a file what systemd does, and systemd finds the same in what Portable makes of it.
func TestParseAgreesWithSystemd(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd is not installed: `make test` installs it")
	}
	const seeds = 1500
	files, want := map[string][]byte{}, map[string]verdict{}
	add := func(data []byte, v verdict) {
		name := fmt.Sprintf("u%d.target", len(files))
		files[name] = data
		want[name] = v
	}
	rewritten := 0
	for seed := range seeds {
		// systemd cuts long messages, so long lines are left to TestPortableKeepsTheMeaning.
		data := []byte(strings.ReplaceAll(unitTexts.Example(seed), " long", ""))
		add(data, verdictOf(data))
		if portable, err := portableUnit(data); err == nil && !slices.Equal(portable, data) {
			rewritten++
			v := verdictOf(withoutMark(data))
			v.Skipped = verdictOf(portable).Skipped // a comment behind a byte-order mark is one again
			add(portable, v)
		}
	}
	if rewritten < seeds/50 {
		t.Errorf("only %d files were rewritten", rewritten)
	}
	got := verdictsOfSystemd(t, files)
	for name, data := range files {
		if ours, theirs := fmt.Sprintf("%#v", want[name]), fmt.Sprintf("%#v", got[name]); ours != theirs {
			t.Fatalf("%q:\n   ours %s\nsystemd %s", data, ours, theirs)
		}
	}
}
