package consolejob

import (
	"bytes"
	"io"
	"reflect"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/ui/change"
)

func TestCommandLearnsItsJob(t *testing.T) {
	for name, purpose := range map[string]Purpose{"run": Run, "check": Check, "page": Page, "change": Change} {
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
			if got.Report(Event{Kind: Accepted}) != nil {
				t.Error("it reports to a console that reads no events")
			}
		})
	}
}

func TestEventOverTheLimit(t *testing.T) {
	var pipe bytes.Buffer
	card := &change.Card{Title: strings.Repeat("x", maxEvent)}
	if err := (&Job{events: &pipe}).Report(Event{Kind: Planned, Card: card}); err != nil {
		t.Fatal(err)
	}
	if err := Read(&pipe, func(Event) { t.Error("it was handed over") }); err == nil {
		t.Error("no error")
	}
}

// What was read can be reported again.
func FuzzRead(f *testing.F) {
	f.Add(`{"kind":"asking","answer":"text"}`)
	f.Add(`{"kind":"planned","card":{"facts":[{"name":"x","lines":["y"]}]}}`)
	f.Fuzz(func(t *testing.T, lines string) {
		_ = Read(strings.NewReader(lines), func(event Event) {
			if err := (&Job{events: io.Discard}).Report(event); err != nil {
				t.Error(err)
			}
		})
	})
}
