package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/verb"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/ui/screen"
)

// promoteFlags are what update, set and rollback have in common: each makes a verb.Plan, which carryOut commits.
type promoteFlags struct {
	*access
	output
	channel    contract.Channel
	rollout    verb.Rollout // without what the flags below say
	spread     time.Duration
	life, bake life
	waitJSON   bool
}

// defaultWait is how long -wait waits for the boxes.
const defaultWait = 30 * time.Minute

// Help texts of flags that several verbs have.
const (
	nowHelp     = "boxes don't wait until they may update (SLUICE_WINDOW); one that is held still does nothing"
	strandHelp  = "promote even if some boxes of the channel are too old to read it"
	expiresHelp = "boxes install nothing from the pointer after this `time`, such as 14d, unless you refresh it; " +
		"0: never ends"
)

func newPromoteFlags(command string) *promoteFlags {
	f := &promoteFlags{access: newSigning(command)}
	f.yesFlag()
	f.set.Var(name{&f.channel}, "channel", "`name` of the channel; default: stable")
	f.set.BoolVar(&f.json, "json", false, "print the new pointer as JSON")
	f.set.BoolVar(&f.rollout.Strand, "strand", false, strandHelp)
	f.set.BoolVar(&f.rollout.Guard.Wait, "wait", false, "follow the boxes until all have finished; exit 1 if one failed")
	f.set.BoolVar(&f.waitJSON, "wait-json", false, "as -wait, and print as JSON how it has ended")
	config.DurationFlag(f.set, &f.rollout.Guard.Timeout, "timeout", defaultWait, "how long -wait and -halt-after "+
		"follow the boxes; unless it is given, they also wait for waves, and -halt-after for the spread")
	return f
}

// haltFlag adds -halt-after. least is the lowest number that the verb accepts.
func (f *promoteFlags) haltFlag(least int, help string) {
	f.set.Func("halt-after", help, func(text string) error {
		boxes, err := strconv.Atoi(text)
		if err != nil || boxes < least {
			return fmt.Errorf("%q must be a number of boxes, at least 1", text)
		}
		if boxes == 0 { // it may be the mistake of a script
			tell("warning: with -halt-after 0, nothing halts this promote")
		}
		f.rollout.Guard.HaltAfter = boxes
		return nil
	})
}

// newReleaseFlags adds the flags of a verb that promotes something new.
func (f *promoteFlags) newReleaseFlags() {
	f.set.Var(&f.life, "expires", expiresHelp)
	config.DurationFlag(f.set, &f.spread, "spread", 0, "boxes begin one after the other, within this time; "+
		"0s: all at once; default: 30s for each box after the first, at most 5m")
	f.set.BoolVar(&f.plan, "plan", false, "only say what would change and restart, and which box would begin when")
	f.set.Var(name{&f.rollout.At}, "at", "promote with this `time`, which -plan printed")
	f.haltFlag(0, "follow the boxes, and roll back once `N` accepted ones have failed; it implies waves")
	f.waveFlags()
}

// wantedRollout returns what the flags say of how boxes take the promote.
func (f *promoteFlags) wantedRollout() verb.Rollout {
	rollout := f.rollout
	rollout.Life = f.life.Duration
	rollout.Bake = f.bake.Duration
	rollout.Guard.Patient = !given(f.set, "timeout")
	rollout.Guard.Wait = rollout.Guard.Wait || f.waitJSON
	if given(f.set, "spread") {
		rollout.Spread = &f.spread
	}
	if !rollout.Guard.Follows() {
		warnUnused(f.set, "without -wait or -halt-after", "timeout")
	}
	return rollout
}

// brief reports whether nobody is shown what a promote does.
func (f *promoteFlags) brief() bool { return f.yes && !f.plan }

// say prints for a person. Standard output may be for either kind of JSON.
func (f *promoteFlags) say(format string, args ...any) {
	output{json: f.json || f.waitJSON}.say(format, args...)
}

// carryOut shows a plan, commits it once the person at the terminal has agreed, and follows the boxes.
func (f *promoteFlags) carryOut(ctx context.Context, plan *verb.Plan, words wording) error {
	defer plan.Close()
	if err := f.showSkips(plan.Skips); err != nil {
		return err
	}
	if f.plan {
		return f.showPlan(plan)
	}
	if len(plan.Steps) > 0 {
		if err := f.agree(ctx, plan, words); err != nil {
			return err
		}
	}
	result, err := plan.Commit(ctx, terminalProgress{})
	if err != nil && len(result.Promoted) == 0 {
		return err
	}
	dialogOf(ctx).done(planResult(plan, result))
	for _, head := range result.Promoted {
		err = errors.Join(err, f.showPromoted(head.Pointer))
	}
	return errors.Join(err, f.follow(ctx, plan, result))
}

// showSkips says what stays as it is. A script that reads JSON gets the pointer, as it did when that was promoted.
func (f *promoteFlags) showSkips(skips []verb.Skip) (err error) {
	for _, skip := range skips {
		f.say("%s\n", skip.Text)
		if f.json && !f.plan && skip.Cause == verb.Unchanged {
			err = errors.Join(err, program.PrintJSON(skip.Head.Encode()))
		}
	}
	return err
}

// showPromoted prints what is promoted now.
func (f *promoteFlags) showPromoted(p contract.Pointer) error {
	if f.json {
		return program.PrintJSON(p.Encode())
	}
	for _, line := range promotedLines(p) {
		f.say("%s\n", line)
	}
	return nil
}

// promotedLines say what is promoted now, and how it goes on.
func promotedLines(p contract.Pointer) []string {
	version := p.Payload.Current.Version
	lines := []string{fmt.Sprintf("%s is %s on %s.", p.Component, version, p.Channel)}
	if p.Component == layout.Box {
		lines[0] = fmt.Sprintf("The setup is promoted for boxes on channel %s, as version %s.", p.Channel, version)
	}
	if at := p.Payload.ExpiresAt; !at.IsZero() {
		lines = append(lines, fmt.Sprintf("It expires at %s, unless you refresh it.", at.Format(time.RFC3339)))
	}
	if len(p.Rollout().Waves) > 0 {
		lines = append(lines, wavesPromoted(p))
	} else if p.Payload.Spread > 0 {
		lines = append(lines, fmt.Sprintf("All boxes begin within %s.", phrase.Exact(time.Duration(p.Payload.Spread))))
	}
	return lines
}

// showPlan prints what would happen, and when.
func (f *promoteFlags) showPlan(plan *verb.Plan) error {
	at := plan.At
	page := screen.On(os.Stdout)
	for _, p := range plan.Proposals() {
		slots := p.Schedule(at.Time)
		if f.json || f.waitJSON {
			document := map[string]any{"schema": contract.One, "component": p.Component, "channel": p.Channel,
				"version": p.To, "promoted_at": at, "boxes": slots, "effects": p.Effects}
			if planned := p.Waves(); planned != nil {
				document["waves"] = planned
				document["bake"] = p.Rollout.Bake
			}
			if p.Source != nil {
				document["source"] = p.Source
			}
			if err := (output{json: true}).result(document); err != nil {
				return err
			}
			continue
		}
		showProposal(page, p, plan.Rollout, time.Now())
		if p.Spread > 0 || p.Waves() != nil {
			schedule(page, slots, at)
		}
	}
	return page.Print(os.Stdout)
}

// agree shows what is to change, and asks whether it may. With -yes it shows only the warnings.
func (f *promoteFlags) agree(ctx context.Context, plan *verb.Plan, words wording) error {
	if d := dialogOf(ctx); d != nil {
		return d.agree(ctx, planCard(plan, words, time.Now()))
	}
	if f.yes {
		for _, p := range plan.Proposals() {
			warnOf(p)
		}
		return nil
	}
	page := screen.On(os.Stderr)
	for _, p := range plan.Proposals() {
		showProposal(page, p, plan.Rollout, time.Now())
	}
	if err := page.Print(os.Stderr); err != nil {
		return err
	}
	return confirm(ctx, false, words.question(plan.Proposals()))
}

// promoteQuestion returns what update and set ask.
func promoteQuestion(to fmt.Stringer) func([]forecast.Proposal) string {
	return func(proposals []forecast.Proposal) string {
		if len(proposals[0].Changes) > 0 {
			return fmt.Sprintf("Promote this to %s?", to)
		}
		var releases []string
		for _, p := range proposals {
			releases = append(releases, fmt.Sprintf("%s %s", p.Component, p.To))
		}
		return fmt.Sprintf("Promote %s to %s?", strings.Join(releases, ", "), to)
	}
}
