package consolejob

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/ui/screen"
)

func TestCommandLearnsItsJob(t *testing.T) {
	for name, purpose := range map[string]Purpose{"run": Run, "check": Check, "page": Page} {
		t.Run(name, func(t *testing.T) {
			want := Job{User: contract.Token{Label: "ann", Role: contract.RoleBuild}, URL: "https://example.com/shops",
				Purpose: purpose}
			for _, variable := range want.Environment() {
				if name, value, _ := strings.Cut(variable, "="); name != eventsVariable { // as under an older console
					t.Setenv(name, value)
				}
			}
			got, err := Current()
			if err != nil || !reflect.DeepEqual(*got, want) {
				t.Fatalf("%+v, %v", got, err)
			}
			if got.ShowsPage() || got.Report(Event{Kind: Accepted}) != nil {
				t.Error("it reports to a console that reads no events")
			}
		})
	}
}

func TestEventOverTheLimit(t *testing.T) {
	var pipe bytes.Buffer
	page := screen.Document{{Text: strings.Repeat("x", maxEvent)}}
	if err := (&Job{events: &pipe}).Report(Event{Kind: Shown, Page: page}); err != nil {
		t.Fatal(err)
	}
	if err := Read(&pipe, func(Event) { t.Error("it was handed over") }); err == nil {
		t.Error("no error")
	}
}

// Whatever a page says, it stays text.
func FuzzRead(f *testing.F) {
	f.Add(`{"kind":"asking","answer":"text"}`)
	f.Add(`{"kind":"shown","page":[{"Kind":"line","Text":"<script>"},{"Kind":"table"}]}`)
	f.Add(`{"kind":"shown","page":[{"Kind":"table","Table":{"Columns":[{},{}],"Rows":[{"Cells":["<script>"]}]}}]}`)
	f.Add(`{"page":[{"Kind":"buttons","Do":[{"Edit":true}]}]}`)
	f.Add(`{"page":[{"Kind":"table","Table":{"Rows":[{"Chart":{"Layers":[{"Past":[1]},{"Past":[1,2]}]}}]}}]}`)
	f.Fuzz(func(t *testing.T, lines string) {
		_ = Read(strings.NewReader(lines), func(event Event) {
			if html := event.Page.HTML(); strings.Contains(html, "<script") {
				t.Error(html)
			}
		})
	})
}
