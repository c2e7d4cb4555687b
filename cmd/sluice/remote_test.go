package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/token"
	"sluice/internal/ui/consolejob"
	"sluice/test/golden"
)

// What people may give through a console is listed in testdata: look at each line that changes. A flag that takes a
// file, a URL or a command of the console must not be there.
func TestWhatOthersMayGive(t *testing.T) {
	var said strings.Builder
	for _, path := range slices.Sorted(maps.Keys(verb.Policies)) {
		for name := range verb.Policies[path].Flags {
			if find(path).Lookup(name) == nil {
				t.Errorf("sluice %s has no flag -%s", path, name)
			}
		}
		find(path).VisitAll(func(f *flag.Flag) {
			var roles []string
			for _, role := range []contract.Role{contract.RoleViewer, contract.RoleBuild, contract.RoleOwner} {
				call := verb.Call{Verb: path, Flags: map[string][]string{f.Name: {"/etc/passwd"}}}
				if call.Permitted(contract.Token{Label: "ann", Role: role}, uploaded) == nil {
					roles = append(roles, string(role))
				}
			}
			if len(roles) > 0 {
				said.WriteString(fmt.Sprintf("%s -%s: %s\n", path, f.Name, strings.Join(roles, ", ")))
			}
		})
	}
	golden.File(t, filepath.Join("testdata", "remote.txt"), said.String())
}

// The user of a console works on the deployment of their token. They don't even hear the names of the others.
func TestConsoleChoosesTheDeployment(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("CONSOLE_FOR", `{"label":"ann","role":"owner"}`)
	t.Setenv("SLUICE_DEPLOYMENT", "shops")
	for which, want := range map[string]int{"all": consoleapi.Denied, "tills": consoleapi.Denied,
		"shops": outcome.ExitConfig} {
		err := program.Run(t.Context(), root(), []string{"status", "-deployment", which}, io.Discard)
		if outcome.Exit(err) != want {
			t.Errorf("-deployment %s: %v", which, err)
		}
	}
}

// Whoever has a token that ends soon hears it in time.
func TestTokenEnds(t *testing.T) {
	now := time.Now()
	user := contract.Token{Label: "ann", Role: contract.RoleViewer}
	warning := func(left time.Duration) string {
		user.Until = contract.At(now.Add(left))
		return tokenEnding(consolejob.Job{User: user, URL: "https://console.example.com/shops"}, now)
	}
	if early := warning(30 * 24 * time.Hour); early != "" {
		t.Errorf("a month before: %q", early)
	}
	golden.Verbatim(t, warning(48*time.Hour))
	user.Role = contract.RoleOwner
	golden.Verbatim(t, warning(48*time.Hour))
	user = contract.Token{Label: token.AddressName("ann@example.com"), By: token.Provider}
	if needless := warning(time.Hour); needless != "" {
		t.Errorf("after single sign-on: %q", needless)
	}
}

// find returns the flags of a verb.
func find(path string) *flag.FlagSet {
	at := root()
	for name := range strings.FieldsSeq(path) {
		at = at.Subcommands[slices.IndexFunc(at.Subcommands, func(c *ffcli.Command) bool { return c.Name == name })]
	}
	return at.FlagSet
}

// A console gets all that was given here, also in the environment: `SLUICE_PLAN=true sluice update` must not promote.
func TestOrdered(t *testing.T) {
	for name, value := range map[string]string{"DEPLOYMENT": "shops", "PLAN": "true", "CHANNEL": "beta",
		"SPREAD": "1m", "FILE": "a.tar.zst"} {
		t.Setenv("SLUICE_"+name, value)
	}
	top, said := root(), ""
	update := top.Subcommands[slices.IndexFunc(top.Subcommands, func(c *ffcli.Command) bool { return c.Name == "update" })]
	update.Exec = func(_ context.Context, operands []string) error {
		args, files := ordered("update", update.FlagSet, operands)
		said = fmt.Sprint(args, files)
		return nil
	}
	err := program.Run(t.Context(), top, []string{"update", "hello", "-spread", "2m", "-platform", "linux-amd64",
		"-platform", "linux-arm64", "--", "-yes"}, io.Discard)
	if want := "[update -channel=beta -file upload:/a.tar.zst -plan=true -platform=linux-amd64 -platform=linux-arm64 " +
		"-spread=2m -- hello -yes] map[3:a.tar.zst]"; err != nil || said != want {
		t.Errorf("%v, %s\nand not\n%s", err, said, want)
	}
}
