package program

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/outcome"
)

// The type of a usage error says whether it gets a pointer to the help, whatever it quotes.
func TestPointerToHelp(t *testing.T) {
	for want, cause := range map[string]error{
		`"my tool x" is no name. See 'tool help'`: outcome.Usage("%q is no name", "my tool x"),
		"which one? See 'tool help'":              outcome.Usage("which one?"),
		"run the other verb":                      outcome.Guide("run the other verb"),
		"line 3: run the other verb":              outcome.Usage("line 3: %w", outcome.Guide("run the other verb")),
	} {
		command := &ffcli.Command{Name: "tool", Exec: func(context.Context, []string) error { return cause }}
		err := Run(t.Context(), command, nil, io.Discard)
		if fmt.Sprint(err) != want || outcome.Exit(err) != outcome.ExitUsage {
			t.Errorf("%q with status %d, want %q", err, outcome.Exit(err), want)
		}
	}
}
