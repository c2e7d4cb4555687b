package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/status"
	"sluice/internal/ui/change"
)

// steerFlags are those of `sluice pause` and `sluice continue`. Neither asks: each undoes the other, but for -now.
type steerFlags struct {
	*access
	output
	request verb.Steer
}

func newSteerFlags(command string, action verb.SteerAction) *steerFlags {
	f := &steerFlags{access: newSigning(command), request: verb.Steer{Action: action}}
	f.set.Var(name{&f.request.Channel}, "channel", "`name` of the channel; default: stable")
	f.set.BoolVar(&f.request.Strand, "strand", false, "sign even if some boxes of the channel are too old to read it")
	f.jsonFlag(f.set)
	f.planFlag(f.set)
	f.set.Bool("yes", false, "has no effect: nothing is asked")
	return f
}

func pause() *ffcli.Command {
	f := newSteerFlags("pause", verb.Pause)
	return &ffcli.Command{Name: "pause", ShortHelp: "let no more boxes begin with a promote",
		ShortUsage: "sluice pause [COMPONENT] [-channel stable] [-plan]", FlagSet: f.set,
		LongHelp: "Boxes that have begun finish, and those that have the promote keep it. Without COMPONENT it pauses\n" +
			"every promote of the channel that some box has yet to begin. For what 'sluice set' has changed, the\n" +
			"component is box. 'sluice continue', a rollback or the next promote ends the pause.",
		Exec: f.run}
}

func continueVerb() *ffcli.Command {
	f := newSteerFlags("continue", verb.Continue)
	now := f.set.Bool("now", false, "skip the waves that are left, the spread and the windows; groups keep their order")
	program.IgnoreVariable(f.set, "now") // it is exported for promotes, and here it would overrule a failure
	return &ffcli.Command{Name: "continue", ShortHelp: "go on with a rollout that is paused or stalled",
		ShortUsage: "sluice continue [COMPONENT [-now]] [-channel stable] [-plan]", FlagSet: f.set,
		LongHelp: "Ends a pause, and replaces the witnesses that do not answer. A rollout that has stopped because\n" +
			"witnesses failed goes on only with -now. Without COMPONENT it is for all rollouts of the channel.",
		Exec: func(ctx context.Context, operands []string) error {
			if *now {
				f.request.Action = verb.SkipWaves
			}
			return f.run(ctx, operands)
		}}
}

// A steered is one rollout of the JSON.
type steered struct {
	Component contract.Component `json:"component"`
	Channel   contract.Channel   `json:"channel"`
	Version   contract.Version   `json:"version"`
	Changed   bool               `json:"changed"`
	Waiting   []contract.Label   `json:"waiting"`
	Replaced  []contract.Label   `json:"replaced"`
	Chosen    []contract.Label   `json:"chosen"`
}

func (f *steerFlags) run(ctx context.Context, operands []string) (err error) {
	request := f.request
	request.Channel = cmp.Or(request.Channel, verb.DefaultChannel)
	if request.Component, err = component(operands); err != nil {
		return err
	}
	s, err := f.openToSign(ctx)
	if err != nil {
		return err
	}
	plan, err := request.Plan(ctx, s)
	if err != nil {
		return err
	}
	steps := plan.Steps
	if d := dialogOf(ctx); d != nil && len(steps) > 0 {
		if err := d.agree(ctx, f.card(steps)); err != nil {
			return err
		}
	}
	if !f.plan {
		steps, err = plan.Commit(ctx)
	}
	all := []steered{}
	var lines []string
	var taken []contract.Target
	for _, step := range plan.Unchanged {
		lines = append(lines, fmt.Sprintf("Nothing changes for %s: %s.", rolloutName(step.Rollout), unchangedBecause(step)))
		lines = append(lines, f.groupWaits(step)...)
		all = append(all, steeredOf(step, false))
	}
	unchanged := len(lines)
	for _, step := range steps {
		lines = slices.Concat(lines, f.stepLines(step), f.groupWaits(step))
		taken = append(taken, step.Rollout.Target())
		all = append(all, steeredOf(step, true))
	}
	if len(all) == 0 && err == nil {
		lines = append(lines, fmt.Sprintf("Nothing changes: no rollout is under way on channel %s.", request.Channel))
	}
	f.sayLines(lines)
	if err == nil || len(taken) > 0 {
		result := resultOf(slices.Concat(lines[unchanged:], lines[:unchanged])) // what has happened comes first
		result.Promoted = taken
		dialogOf(ctx).done(result)
	}
	return errors.Join(err, f.result(map[string]any{"schema": contract.One, "steered": all}))
}

func unchangedBecause(step verb.SteerStep) string {
	switch {
	case step.Rollout.State == status.RolloutOpen && len(step.Waiting) == 0:
		return "no box has yet to begin"
	case step.Rollout.State == status.RolloutOpen:
		return "it is not paused, and no box waits for a wave"
	}
	return step.Rollout.Describe(time.Now())
}

func steeredOf(step verb.SteerStep, changed bool) steered {
	list := func(labels []contract.Label) []contract.Label { return append([]contract.Label{}, labels...) }
	return steered{Component: step.Rollout.Component, Channel: step.Rollout.Channel, Version: step.Rollout.Version,
		Changed: changed, Waiting: list(step.Waiting), Replaced: list(step.Replaced), Chosen: list(step.Chosen)}
}

// steerWords are the words for each action.
var steerWords = map[verb.SteerAction]struct{ done, planned, button, effect string }{
	verb.Pause: {"Paused", "To pause", "Pause",
		"no more boxes begin. Those that have begun finish, and those that have the release keep it"},
	verb.Continue: {"Continued", "To continue", "Continue",
		"boxes begin again, each when it is its turn"},
	verb.SkipWaves: {"Continued without waves", "To continue without waves", "Skip the waves of",
		"all boxes that are left begin at once, whatever their waves and windows. Groups keep their order"},
}

// stepFacts say whom a step is about.
func stepFacts(step verb.SteerStep) (all facts) {
	if len(step.Waiting) > 0 {
		all.add("yet to begin", "%s", boxes(step.Waiting, maxNamed))
	}
	if len(step.Replaced) > 0 {
		all.add("no longer a witness", "%s", status.Some(step.Replaced))
	}
	if len(step.Chosen) > 0 {
		all.add("new witness", "%s", status.Some(step.Chosen))
	}
	return all
}

// stepWarnings say which failure a step overrules.
func stepWarnings(step verb.SteerStep) []string {
	if step.Rollout.State != status.RolloutStopped {
		return nil
	}
	return []string{fmt.Sprintf("It was %s.", step.Rollout.Describe(time.Now()))}
}

func (f *steerFlags) stepLines(step verb.SteerStep) []string {
	did := steerWords[f.request.Action].done
	if f.plan {
		did = steerWords[f.request.Action].planned
	}
	lines := append([]string{fmt.Sprintf("%s: %s.", did, rolloutName(step.Rollout))}, stepWarnings(step)...)
	for _, fact := range stepFacts(step) {
		lines = append(lines, strings.ToUpper(fact.Name[:1])+fact.Name[1:]+": "+strings.Join(fact.Lines, "; "))
	}
	return lines
}

func (f *steerFlags) card(steps []verb.SteerStep) change.Card {
	words := steerWords[f.request.Action]
	card := change.Card{Danger: f.request.Action == verb.SkipWaves}
	var rollouts []string
	var all facts
	all.add("changes", "%s", words.effect)
	for _, step := range steps {
		rollouts = append(rollouts, rolloutName(step.Rollout))
		if len(steps) > 1 {
			all.add("rollout", "%s", rolloutName(step.Rollout))
		}
		all = append(all, stepFacts(step)...)
		card.Warnings = slices.Concat(card.Warnings, stepWarnings(step), f.groupWaits(step))
	}
	card.Facts = all
	card.Title = words.button + " " + strings.Join(rollouts, ", ")
	card.Button = card.Title
	if len(steps) > 1 {
		card.Button = fmt.Sprintf("%s %d rollouts", words.button, len(steps))
	}
	return card
}

// groupWaits names the boxes that go on waiting, whatever `sluice continue` does.
func (f *steerFlags) groupWaits(step verb.SteerStep) (lines []string) {
	if f.request.Action == verb.Pause || len(step.InGroups) == 0 {
		return nil
	}
	for _, same := range status.Troubles(step.InGroups) {
		lines = append(lines, fmt.Sprintf("%s: %s", names(same), same[0].Note()))
	}
	return append(lines, "Groups keep their order."+
		hint(" To take a dead member out: sluice set "+contract.GroupKey+"= -box LABEL"))
}

func rolloutName(r status.Rollout) string { return status.PromoteName(r.Target(), string(r.Version)) }
