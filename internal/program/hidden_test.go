package program

import (
	"context"
	"flag"
	"io"
	"strings"
	"testing"

	"github.com/peterbourgon/ff/v3/ffcli"
)

// A variable yields to a flag that is typed, and to nothing else.
func TestYieldVariable(t *testing.T) {
	t.Setenv("SLUICE_VERSION", "exported")
	for _, c := range []struct {
		line, file, version string
		typed               bool
	}{
		{line: "", version: "exported"},
		{line: "", file: "exported", version: "exported"},
		{line: "-file a"},
		{line: "-file a -version typed", version: "typed", typed: true},
	} {
		t.Setenv("SLUICE_FILE", c.file)
		set := flag.NewFlagSet("tool", flag.ContinueOnError)
		set.String("file", "", "")
		version := set.String("version", "", "")
		YieldVariable(set, "version", "file")
		command := &ffcli.Command{Name: "tool", FlagSet: set, Exec: func(context.Context, []string) error { return nil }}
		if err := Run(t.Context(), command, strings.Fields(c.line), io.Discard); err != nil {
			t.Fatal(err)
		}
		forwarded := strings.Join(Given(set.Lookup("version")), ",")
		if *version != c.version || forwarded != c.version || Typed(set, "version") != c.typed {
			t.Errorf("%+v: it is %q, given as %q, typed: %t", c, *version, forwarded, Typed(set, "version"))
		}
	}
}
