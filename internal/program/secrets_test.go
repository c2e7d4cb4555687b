package program

import (
	"bytes"
	"context"
	"flag"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/outcome"
)

// Neither a log line, a result nor an error repeats a secret that the program was given.
func TestNoOutputRepeatsASecret(t *testing.T) {
	const token = "m2Wc-7Kd4Xq9Lb0Tz5Hn8Rv3Jp6Gf1Sy_eAoUiNkBtQ"
	t.Cleanup(func() { given.Store(nil) })
	var said bytes.Buffer
	root := &ffcli.Command{Name: "test", FlagSet: flag.NewFlagSet("test", flag.ContinueOnError),
		Exec: func(_ context.Context, args []string) error {
			slog.New(&handler{out: &said, form: "terminal"}).Warn("no "+args[0], "file", args[0])
			Fprintf(&said, "wrote %q\n", args[0])
			return outcome.Config("no file %q", args[0][:20])
		}}
	err := Run(t.Context(), root, []string{token}, io.Discard)
	if all := said.String() + err.Error(); strings.Contains(all, token[:8]) || outcome.Exit(err) != outcome.ExitConfig {
		t.Errorf("exit status %d: %s", outcome.Exit(err), all)
	}
}
