package program

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/outcome"
	"sluice/test/golden"
)

// The type of a usage error says whether it gets a pointer to the help, whatever it quotes.
func TestPointerToHelp(t *testing.T) {
	for name, c := range map[string]struct {
		cause   error
		pointer bool
	}{
		"a statement":      {outcome.Usage("%q is no name", "my tool x"), true},
		"a question":       {outcome.Usage("which one?"), true},
		"guidance":         {outcome.Guide("run the other verb"), false},
		"wrapped guidance": {outcome.Usage("line 3: %w", outcome.Guide("run the other verb")), false},
	} {
		t.Run(name, func(t *testing.T) {
			command := &ffcli.Command{Name: "tool", Exec: func(context.Context, []string) error { return c.cause }}
			err := Run(t.Context(), command, nil, io.Discard)
			if strings.Contains(fmt.Sprint(err), "tool help") != c.pointer || outcome.Exit(err) != outcome.ExitUsage {
				t.Errorf("%q with status %d", err, outcome.Exit(err))
			}
			golden.Wording(t, err)
		})
	}
}
