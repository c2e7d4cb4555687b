package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/operator/status"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/ui/screen"
)

// This file is the side of the command that a console runs for its users.

// caller returns the user for whom a console runs this command, if one does.
func caller() (user contract.Token, remote bool) {
	user, remote, _, _ = consoleapi.Served() // permitted has ended the command if that can't be read
	return user, remote
}

// permitted runs a verb only if the user of a console may.
func (c command) permitted(run verbFunc) verbFunc {
	return func(ctx context.Context, operands []string) error {
		user, remote, asks, err := consoleapi.Served()
		if err != nil {
			return err
		}
		if !remote {
			return run(ctx, operands)
		}
		if err := c.checkPermission(user, operands); err != nil || asks {
			return err
		}
		if text := tokenEnding(user, time.Now()); text != "" && !isPage() { // a page is for several people
			tell(text)
		}
		return run(ctx, operands)
	}
}

func isPage() bool { return os.Getenv(screen.MarkupEnv) != "" }

// checkPermission returns an error unless a user may run the verb as it is given.
func (c command) checkPermission(user contract.Token, operands []string) error {
	call := verb.Call{Verb: c.path, Operands: operands, Flags: map[string][]string{}, ForPage: isPage()}
	c.set.Visit(func(f *flag.Flag) { call.Flags[f.Name] = program.Given(f) })
	if slices.Equal(call.Flags["deployment"], []string{os.Getenv("SLUICE_DEPLOYMENT")}) { // the console's own choice
		delete(call.Flags, "deployment")
	}
	if err := call.Permitted(user, uploaded); err != nil {
		return &outcome.StatusError{Status: consoleapi.Denied, Text: err.Error()}
	}
	return nil
}

// uploaded reports whether a file is in the folder of this job, where the console puts what was uploaded.
func uploaded(file string) bool {
	st, err := os.Lstat(file)
	return err == nil && st.Mode().IsRegular() && filepath.Base(file) == file
}

// offers returns the commands for a target that the user who looks at a page may run.
func offers(t contract.Target, all ...screen.Do) (allowed []screen.Do) {
	user, remote := caller()
	for _, do := range all {
		policy, known := verb.Policies[do.Args[0]]
		if !known {
			policy, known = verb.Policies[strings.Join(do.Args, " ")]
		}
		if remote && known && user.Role.Includes(policy.Role) &&
			(policy.Role == contract.RoleOwner || len(user.Only) == 0 || slices.Contains(user.Only, t)) {
			allowed = append(allowed, do)
		}
	}
	return allowed
}

// tokenEnding warns a user whose token ends soon, who would otherwise notice it when they have to
// halt a bad release.
func tokenEnding(who contract.Token, now time.Time) string {
	if who.Until.Sub(now) > status.ExpiryWarning {
		return ""
	}
	return fmt.Sprintf("Your token ends %s. Get a new one from another owner, or on the console's machine, and run "+
		"'sluice join %s'", phrase.When(who.Until.Time, now), consoleapi.Address())
}
