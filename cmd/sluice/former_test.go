package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
)

func TestFormerSpellingsAreHidden(t *testing.T) {
	for line, hidden := range map[string]string{
		"help -all":       "door",
		"dor":             `"door"`,
		"help status":     "-channel",
		"status -chanel":  "-channel",
		"completion bash": "-revoke",
		"completion zsh":  "-channel:.*'\n\t\t'-check",
		"completion fish": "-a door",
	} {
		var out strings.Builder
		err := program.Run(t.Context(), root(), strings.Fields(line), &out)
		said := fmt.Sprint(&out, err)
		if regexp.MustCompile(hidden).MatchString(said) || !strings.Contains(said, "sluice") {
			t.Errorf("sluice %s: %s", line, said)
		}
	}
}

func TestConsoleRunsNoFormerVerb(t *testing.T) {
	owner := contract.Token{Label: "ann", Role: contract.RoleOwner}
	if err := (verb.Call{Verb: "token", Operands: []string{"box-1"}}).Permitted(owner, nil); err != nil {
		t.Fatal(err)
	}
	if (verb.Call{Verb: "door token", Operands: []string{"box-1"}}).Permitted(owner, nil) == nil {
		t.Error("an owner may run it")
	}
}

// SLUICE_CHANNEL is for `sluice update`. It must not hide boxes from `sluice status -check`, here or on a console.
func TestStatusTakesItsChannelOnlyFromTheCommandLine(t *testing.T) {
	t.Setenv("SLUICE_CHANNEL", "canary")
	for line, want := range map[string]string{
		"status":               `"" [status]`,
		"status -channel beta": `"beta" [status -channel=beta]`,
	} {
		top := root()
		isStatus := func(c *ffcli.Command) bool { return c.Name == "status" }
		status := top.Subcommands[slices.IndexFunc(top.Subcommands, isStatus)]
		var got string
		status.Exec = func(context.Context, []string) error {
			sent, _ := ordered("status", status.FlagSet, nil)
			got = fmt.Sprintf("%q %v", status.FlagSet.Lookup("channel").Value, sent)
			return nil
		}
		if err := program.Run(t.Context(), top, strings.Fields(line), io.Discard); err != nil || got != want {
			t.Errorf("sluice %s: %s, want %s: %v", line, got, want, err)
		}
	}
}
