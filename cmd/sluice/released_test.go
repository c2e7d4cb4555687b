package main

import (
	"context"
	"flag"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/config"
	"sluice/internal/program"
)

// verbAt returns the verb of a tree that some words name.
func verbAt(c *ffcli.Command, words []string) *ffcli.Command {
	for _, word := range words {
		named := func(sub *ffcli.Command) bool { return sub.Name == word }
		i := slices.IndexFunc(c.Subcommands, named)
		if i < 0 {
			return nil
		}
		c = c.Subcommands[i]
	}
	return c
}

// A script may have exported a variable for one verb of a release. Another verb must not begin to read it.
func TestGainedFlagsIgnoreReleasedVariables(t *testing.T) {
	data, err := os.ReadFile("../../test/surface/testdata/a235723.txt")
	if err != nil {
		t.Fatal(err)
	}
	released := map[string]bool{}
	for line := range strings.Lines(string(data)) {
		released[strings.TrimSuffix(strings.TrimSpace(line), " VALUE")] = true
	}
	gained := 0
	for line := range released {
		path, isVerb := strings.CutPrefix(line, "verb sluice ")
		verb := verbAt(root(), strings.Fields(path))
		if !isVerb || verb == nil || verb.FlagSet == nil {
			continue
		}
		verb.FlagSet.VisitAll(func(f *flag.Flag) {
			if !released["flag sluice "+path+" -"+f.Name] && released["variable sluice "+config.Key(f.Name)] {
				gained++
				t.Run(path+" -"+f.Name, func(t *testing.T) { ignoresVariable(t, strings.Fields(path), f.Name) })
			}
		})
	}
	if gained == 0 {
		t.Error("no flag was tried")
	}
}

func ignoresVariable(t *testing.T, words []string, name string) {
	t.Setenv(config.Key(name), "true")
	for _, onCommandLine := range []bool{false, true} {
		tree, args := root(), slices.Clone(words)
		verb := verbAt(tree, words)
		verb.Exec = func(context.Context, []string) error { return nil }
		if onCommandLine {
			args = append(args, "-"+name+"=true")
		}
		refused := program.Run(t.Context(), tree, args, io.Discard) // by a flag that takes no such value
		if got := verb.FlagSet.Lookup(name).Value.String(); (got == "true" || refused != nil) != onCommandLine {
			t.Errorf("%q: it is %q: %v", args, got, refused)
		}
	}
}
