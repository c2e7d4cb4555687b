package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/status"
	"sluice/internal/token"
	"sluice/internal/ui/consolejob"
)

// This file is the side of the command that a console runs for its users.

// consoleJob returns the job that this process is; nil if no console runs it.
func consoleJob() *consolejob.Job {
	job, _ := consolejob.Current() // permitted has ended the command if that can't be read
	return job
}

// caller returns the user for whom a console runs this command, if one does.
func caller() (user contract.Token, remote bool) {
	if job := consoleJob(); job != nil {
		return job.User, true
	}
	return contract.Token{}, false
}

// permitted runs a verb only if the user of a console may.
func (c command) permitted(run verbFunc) verbFunc {
	return func(ctx context.Context, operands []string) error {
		job, err := consolejob.Current()
		if err != nil {
			return err
		}
		if job == nil {
			return run(ctx, operands)
		}
		if err := c.checkPermission(job, operands); err != nil || job.Purpose == consolejob.Check {
			return err
		}
		if err := job.Report(consolejob.Event{Kind: consolejob.Accepted}); err != nil {
			return err
		}
		if job.Purpose == consolejob.Change {
			return runDialog(ctx, job, run, operands)
		}
		if text := tokenEnding(*job, time.Now()); text != "" && job.Purpose != consolejob.Page { // which users share
			tell(text)
		}
		return run(ctx, operands)
	}
}

// reportQuestion tells a console that the command waits for an answer, until done is called. If the console has gone,
// so has standard input.
func reportQuestion(answer consolejob.Answer) (done func()) {
	job := consoleJob()
	_ = job.Report(consolejob.Event{Kind: consolejob.Asking, Answer: answer})
	return func() { _ = job.Report(consolejob.Event{Kind: consolejob.Answered}) }
}

// checkPermission returns an error unless a user may run the verb as it is given.
func (c command) checkPermission(job *consolejob.Job, operands []string) error {
	call := verb.Call{Verb: c.path, Operands: operands, Flags: map[string][]string{},
		ForPage: job.Purpose == consolejob.Page}
	c.set.Visit(func(f *flag.Flag) { call.Flags[f.Name] = program.Given(f) })
	if slices.Equal(call.Flags["deployment"], []string{os.Getenv("SLUICE_DEPLOYMENT")}) { // the console's own choice
		delete(call.Flags, "deployment")
	}
	if err := call.Permitted(job.User, uploaded); err != nil {
		return &outcome.StatusError{Status: consoleapi.Denied, Text: err.Error()}
	}
	return nil
}

// uploaded reports whether a file is in the folder of this job, where the console puts what was uploaded.
func uploaded(file string) bool {
	st, err := os.Lstat(file)
	return err == nil && st.Mode().IsRegular() && filepath.Base(file) == file
}

// tokenEnding warns a user whose token ends soon, who would otherwise notice it when they have to
// halt a bad release.
func tokenEnding(job consolejob.Job, now time.Time) string {
	if job.User.Until.Sub(now) > status.ExpiryWarning || token.ByProvider(job.User) {
		return ""
	}
	how := "Get a new one from an owner"
	if job.User.Role == contract.RoleOwner {
		how = fmt.Sprintf("Make a new one with 'sluice token %s -role owner'", job.User.Label)
	}
	return fmt.Sprintf("Your token ends %s. %s, and run 'sluice join %s'", phrase.When(job.User.Until.Time, now), how,
		job.URL)
}
