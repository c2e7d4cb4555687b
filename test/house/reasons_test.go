package house

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/reason"
)

// What stands between these lines of docs/operating.md is made from the table of package reason.
const (
	reasonsBegin = "<!-- From internal/reason/table.go, by GOLDEN=new go test ./test/house -run TestReasonTables -->\n"
	reasonsEnd   = "<!-- End of what is made from the table. -->\n"
)

func reasonTables() string {
	when := map[reason.Severity]string{reason.Remark: "no", reason.Pause: "no", reason.Progress: "if it lasts",
		reason.Obstacle: "if it lasts", reason.Fault: "at once"}
	again := map[reason.Retry]string{reason.RetryNever: "no", reason.RetryAlways: "yes",
		reason.RetryLimited: fmt.Sprintf("%d times", reason.MaxAttempts)}
	quoted := regexp.MustCompile(`(^|[ (])(journalctl -u '[^']+')|(^|[ (])'([^']+)'`)
	var page strings.Builder
	for actor, title := range []string{
		reason.Nobody:   "Nobody has to act",
		reason.Author:   "The author of the release",
		reason.Operator: "The operator",
		reason.Owner:    "The owner of the box",
	} {
		fmt.Fprintf(&page, "\n### %s\n\n| code | what it means | what to do | needs you | tried again |\n", title)
		page.WriteString("| --- | --- | --- | --- | --- |\n")
		for _, e := range reason.Table() {
			if e.Actor == reason.Actor(actor) {
				do := quoted.ReplaceAllString(e.Do, "$1$3`$2$4`")
				fmt.Fprintf(&page, "| `%s` | %s | %s | %s | %s |\n", e.Code, e.Means, do, when[e.Severity], again[e.Retry])
			}
		}
	}
	return page.String() + "\n"
}

func TestReasonTables(t *testing.T) {
	path := filepath.Join(top, "docs/operating.md")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, begins := strings.Cut(string(page), reasonsBegin)
	tables, after, ends := strings.Cut(rest, reasonsEnd)
	switch want := reasonTables(); {
	case !begins || !ends:
		t.Fatal("docs/operating.md lacks the lines between which the tables stand")
	case os.Getenv("GOLDEN") == "new":
		if err := os.WriteFile(path, []byte(before+reasonsBegin+want+reasonsEnd+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case tables != want:
		t.Error("docs/operating.md differs from internal/reason/table.go: run this test with GOLDEN=new")
	}
}
