package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
)

// follow waits for the boxes if the flags say so, and returns an error unless all have taken what was promoted.
func (f *promoteFlags) follow(ctx context.Context, plan *verb.Plan, result verb.Result) error {
	view := screen.NewLive(os.Stderr)
	all := result.Follow(ctx, func(all []*verb.Followed, notice string) {
		_ = view.Draw(func(page *screen.Page) { // who can't read it can still wait
			for _, followed := range all {
				showFollowed(page, followed, time.Now())
			}
			if notice != "" {
				page.Line(screen.Plain, "%s", notice)
			}
		})
	})
	var errs []error
	outcomes := []waitOutcome{}
	for _, followed := range all {
		if n := followed.Tally.Held; n > 0 {
			program.Eprintf("Held by their owners: %d boxes. They take this after 'sluice resume' there.\n", n)
		}
		if !view.Window().Moves { // otherwise they are there already
			showNeedy(followed.Tally.Copies())
		}
		errs = append(errs, f.withNextStep(f.failure(followed, plan.Rollout.Guard), followed))
		outcomes = append(outcomes, outcomeOf(followed))
	}
	skips := []skipped{}
	for _, skip := range plan.Skips {
		skips = append(skips, skipped{Component: skip.Head.Component, Channel: skip.Head.Channel, Cause: skip.Cause})
	}
	document := map[string]any{"schema": contract.One, "outcomes": outcomes, "skipped": skips}
	return errors.Join(append(errs, output{json: f.waitJSON}.result(document))...)
}

// A skipped is a channel on which nothing was promoted, for -wait-json.
type skipped struct {
	Component contract.Component `json:"component"`
	Channel   contract.Channel   `json:"channel"`
	Cause     verb.SkipCause     `json:"cause"`
}

// A waitOutcome is how one promote has ended, for -wait-json.
type waitOutcome struct {
	Component contract.Component `json:"component"`
	Channel   contract.Channel   `json:"channel"`
	Version   contract.Version   `json:"version"`
	Ending    verb.Ending        `json:"ending"`
	BackTo    contract.Version   `json:"back_to,omitempty"`
	Done      int                `json:"done"`
	Failed    int                `json:"failed"`
	Held      int                `json:"held"`
	Left      int                `json:"left"`
	Lost      int                `json:"lost"`
	Boxes     []status.Row       `json:"boxes"`
	Rollout   *status.Rollout    `json:"rollout,omitzero"`
}

func outcomeOf(f *verb.Followed) waitOutcome {
	t := f.Tally
	return waitOutcome{Component: f.Component, Channel: f.Channel, Version: f.Payload.Current.Version, Ending: f.Ending,
		BackTo: f.Back.Payload.Current.Version, Done: t.Done, Failed: t.Failed, Held: t.Held, Left: t.Left, Lost: t.Lost,
		Boxes: t.Copies(), Rollout: f.Rollout}
}

// failure returns the error for an ending, which decides the exit status.
func (f *promoteFlags) failure(followed *verb.Followed, guard verb.Guard) error {
	late := func(format string, args ...any) error {
		return &outcome.Error{Outcome: outcome.Deferred, Code: reason.Late, Err: fmt.Errorf(format, args...)}
	}
	release, tally := status.ReleaseName(followed.Pointer), followed.Tally
	if followed.Stopped() { // a receipt may come before its heartbeat
		tally.Failed = max(tally.Failed, len(followed.Rollout.Failed))
	}
	switch followed.Ending {
	case verb.EndingDone:
		return nil
	case verb.EndingHalted:
		return fmt.Errorf("halted: %s failed to update to %s; %s is current again", howMany(tally.Failed), release,
			followed.Back.Payload.Current.Version)
	case verb.EndingHaltFailed:
		return fmt.Errorf("%s: %s failed, and rolling back failed too: %w", release, howMany(tally.Failed), followed.Err)
	case verb.EndingStopped:
		return fmt.Errorf("nobody watches any more, and %s stays promoted", release)
	case verb.EndingNoBoxes:
		return fmt.Errorf("%s: no box follows this channel", release)
	case verb.EndingFailed:
		if followed.Stopped() {
			return fmt.Errorf("%s has failed on %s, so its rollout has stopped. To go back: %s", release,
				status.Some(followed.Rollout.Failed), f.rollbackCommand(followed.Target()))
		}
		if tally.Failed == tally.Down {
			return fmt.Errorf("%s: a service is down with it on %s. To go back: %s", release, howMany(tally.Down),
				f.rollbackCommand(followed.Target()))
		}
		if followed.Component == layout.Box {
			return fmt.Errorf("%s did not take what changes: what was there before stays", howMany(tally.Failed))
		}
		return fmt.Errorf("%s failed to update to %s", howMany(tally.Failed), release)
	case verb.EndingLate:
		if tally.Lost > 0 {
			return late("%s sent no readable heartbeat, and may have failed to update to %s", howMany(tally.Lost), release)
		}
		return late("%s did not finish %s within %s", howMany(tally.Left), release, phrase.Exact(guard.Timeout))
	}
	return followed.Err
}

// withNextStep adds to a failure how to go on watching, if boxes may yet fail.
func (f *promoteFlags) withNextStep(failure error, followed *verb.Followed) error {
	switch {
	case failure == nil || followed.Ending == verb.EndingHalted || followed.Settled() || followed.Stopped():
		return failure
	case followed.Ending == verb.EndingSuperseded:
		return fmt.Errorf("%w. This command does not watch the new one: see 'sluice status -watch'", failure)
	case !followed.MayHalt:
		return fmt.Errorf("%w. See 'sluice status -watch'", failure)
	}
	flags := []string{"-halt-after", strconv.Itoa(followed.HaltAfter)}
	if f.rollout.Urgent {
		flags = append(flags, "-now")
	}
	left := "Nobody rolls it back now if boxes fail"
	if len(followed.Pointer.Rollout().Waves) > 0 {
		left = "If a wave fails, the rollout still stops, but nobody rolls it back"
	}
	return fmt.Errorf("%w. %s. To guard it again: %s", failure, left,
		f.rollbackCommand(followed.Target(), flags...))
}

// rollbackCommand returns the command line that rolls a target back.
func (f *promoteFlags) rollbackCommand(t contract.Target, flags ...string) string {
	args := aimed(t, append([]string{"sluice", "rollback", string(t.Component)}, flags...)...)
	if f.deployment != "" {
		args = append(args, "-deployment", f.deployment)
	}
	return strings.Join(args, " ")
}

func howMany(n int) string { return english.Plural(n, "box", "boxes") }

// showNeedy prints the rows that need a person.
func showNeedy(all []status.Row) {
	rows := slices.DeleteFunc(slices.Clone(all), func(r status.Row) bool { return !r.NeedsPerson() })
	if len(rows) > 0 {
		page := screen.On(os.Stderr)
		page.Table(boxTable(status.Troubles(rows), all, time.Now()))
		_ = page.Print(os.Stderr)
	}
}

// showFollowed shows how far the boxes have come with a promote. Where nothing can be drawn again, it is one
// line, which only changes when a box has come further.
func showFollowed(page *screen.Page, f *verb.Followed, now time.Time) {
	what, n, p := status.ReleaseName(f.Pointer), f.Tally, f.Pointer
	if !page.Moves {
		page.Line(screen.Plain, "%s: %s", what, n)
		if r := f.Rollout; r != nil && r.State != status.RolloutOpen {
			page.Line(screen.Plain, "%s: %s", what, r.Describe(time.Time{}))
		}
		blocked := slices.DeleteFunc(n.InOrder(p), func(r status.Row) bool { return !r.Blocked() })
		for _, same := range status.Troubles(blocked) {
			page.Line(screen.Plain, "%s: %s", names(same), same[0].Note())
		}
		return
	}
	left := ""
	if d := n.Remaining(p, now); d > 0 {
		left = ", about " + phrase.Short(d) + " left"
	}
	page.Line(screen.Strong, "%s%s", what, left)
	page.Line(screen.Plain, "%s", n)
	if r := f.Rollout; r != nil && r.State != status.RolloutOpen {
		page.Line(rolloutTones[r.State], "%s", r.Describe(now))
	}
	t := screen.Table{Most: noteLines, Columns: []screen.Column{{Title: "BOX", Gives: true}, {Title: "STATE", Toned: true},
		{Title: "", Gives: true}}}
	for _, r := range n.InOrder(p) {
		row := screen.Row{Tone: tones[r.Verdict().Health], Cells: []string{boxName(r), string(r.State), ""}}
		switch begins := r.Begins(p); {
		case r.Verdict().Health == status.Healthy:
			continue
		case r.Verdict().Health == status.NeedsPerson, r.Blocked():
			row.Notes = []string{r.Note()}
		case r.Code() == reason.Spread && (p.Payload.Rollout != nil || r.Reason.List().Has(reason.Turn)):
			row.Cells[2] = "waits for its turn"
		case r.Code() == reason.Spread && begins.After(now):
			row.Cells[2] = "begins " + phrase.When(begins, now)
		case r.Code() == reason.Spread:
			row.Cells[2] = "begins now"
		default:
			row.Cells[2] = r.Note()
		}
		t.Rows = append(t.Rows, row)
	}
	if len(t.Rows) > 0 {
		page.Table(t)
	}
}

// aimed is a command for a channel.
func aimed(t contract.Target, args ...string) []string {
	if t.Channel != verb.DefaultChannel {
		args = append(args, "-channel", string(t.Channel))
	}
	return args
}
