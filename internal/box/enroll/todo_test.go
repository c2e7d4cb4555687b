package enroll

import (
	"slices"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
)

// What keeps an update back, and only the owner of the box can remove, is on the to-do list without fetch's words.
func TestWhatAnUpdateWaitsForIsToDo(t *testing.T) {
	for code, todo := range map[reason.Code]bool{reason.NoSpace: true, reason.IO: true, reason.Pipeline: true,
		reason.Held: false, reason.Window: false} {
		v := BoxView{Contact: &contract.Contact{
			Waits: map[contract.Component]reason.Text{"mail": reason.Of(code, "run this as root").Text()}}}
		v.component(record.State{Root: layout.Root(t.TempDir()), Name: "mail"})
		named := slices.ContainsFunc(v.Todo, func(line string) bool { return strings.HasSuffix(line, "mail: "+string(code)) })
		if named != todo || strings.Contains(strings.Join(v.Todo, "\n"), "run this") {
			t.Errorf("%s: %q", code, v.Todo)
		}
	}
}
