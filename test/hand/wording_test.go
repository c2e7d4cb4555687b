package hand

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
	"sluice/test/golden"
)

// variable is what differs between runs or machines here, beside what package golden knows of.
var variable = []struct {
	form *regexp.Regexp
	mask string
}{
	// What a terminal does not show: colours, and a progress bar that was overwritten.
	{regexp.MustCompile(`\r+\n`), "\n"},
	{regexp.MustCompile(`.*\r|\x1b\[[0-9;?]*[A-Za-z]`), ""},

	{regexp.MustCompile(`\b[0-9a-f]{8}( [0-9a-f]{8}){3}\b`), "FINGERPRINT"},
	{regexp.MustCompile(`\bd\d{1,3}\b`), "DEPLOYMENT"},
	{setupVersion, "ID"}, // also in the name of a file
	{regexp.MustCompile(string(contract.Here())), "PLATFORM"},
	{regexp.MustCompile(regexp.QuoteMeta(repo.Actor())), "OPERATOR"},
	{regexp.MustCompile(`(  \S+ (applied|deferred)) [^ ].*`), "$1 WHEN"}, // the last column of `sluice box`
	{regexp.MustCompile(`\b\d+(\.\d+)? (B|KiB|MiB|bytes)\b`), "SIZE"},
	{regexp.MustCompile(`(\S)  +`), "$1  "}, // a column is as wide as what was masked in it
}

// tells compares what a program has said with testdata/wording. masks are pairs of old and new.
func tells(t *testing.T, said string, masks ...string) {
	t.Helper()
	said = strings.NewReplacer(masks...).Replace(said)
	for _, kind := range variable {
		said = kind.form.ReplaceAllString(said, kind.mask)
	}
	golden.Wording(t, said)
}

// lastLine is how a program has ended, or what it asks. What it says on the way there may depend on timing.
func lastLine(said string) string { return afterLast(said, "\n") }

// afterLast is the end of a message whose beginning depends on timing.
func afterLast(said, separator string) string {
	parts := strings.Split(strings.TrimSpace(said), separator)
	return parts[len(parts)-1]
}

var tableRow = regexp.MustCompile(`(?m)^\S.*  .*\n`)

// besideTable is what is said above and below a table, whose rows have ages or are in the order of their times.
func besideTable(said string) string { return tableRow.ReplaceAllString(said, "") }

// runApart runs the command, and keeps its two outputs apart.
func runApart(t *testing.T, home string, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	c := command(t, home, "sluice", args...)
	c.Stdout = &out
	c.Stderr = &errs
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	_ = c.Wait() // the status says it
	return c.ProcessState.ExitCode(), out.String(), errs.String()
}

// decode runs a command that prints JSON. It returns the exit status, and what the command has said beside.
func (w *world) decode(document any, args ...string) (status int, stderr string) {
	w.t.Helper()
	status, stdout, stderr := runApart(w.t, homes(w.t), args...)
	if err := json.Unmarshal([]byte(stdout), document); err != nil {
		w.t.Fatalf("sluice %v: exit status %d, %v: %s%s", args, status, err, stdout, stderr)
	}
	return status, stderr
}

// rows are what `sluice status` shows.
func (w *world) rows() []status.Row {
	w.t.Helper()
	var shown struct{ Boxes []status.Row }
	if exit, stderr := w.decode(&shown, "status", "-json", "-store", w.store.String()); exit != 0 {
		w.t.Fatalf("sluice status: exit status %d: %s", exit, stderr)
	}
	return shown.Boxes
}

// currentBoxes counts the boxes that the operator sees at the current release of edge.
func (w *world) currentBoxes() int {
	w.t.Helper()
	return len(slices.DeleteFunc(w.rows(), func(r status.Row) bool {
		return r.Component != "edge" || r.State != status.Current
	}))
}

// A waited is how a promote has ended on the boxes.
type waited struct {
	Version      string
	Ending       verb.Ending
	BackTo       string `json:"back_to"`
	Done, Failed int
}

// waits runs a command with -wait-json, and compares its exit status and how its last promote has ended.
func (w *world) waits(line string, status int, want waited) (stderr string) {
	w.t.Helper()
	var result struct{ Outcomes []waited }
	got, stderr := w.decode(&result, append(strings.Fields(line), "-wait-json")...)
	if n := len(result.Outcomes); got != status || n == 0 || result.Outcomes[n-1] != want {
		w.t.Errorf("%s: exit status %d and %+v, want %d and %+v: %s", line, got, result.Outcomes, status, want, stderr)
	}
	return stderr
}

// promoted is the version that stable has of edge.
func (w *world) promoted() string {
	w.t.Helper()
	p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(pointerKey)))
	w.must(err)
	return string(p.Payload.Current.Version)
}
