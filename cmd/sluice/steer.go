package main

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/status"
)

// steerFlags are those of `sluice pause` and `sluice continue`. Neither asks: each undoes the other.
type steerFlags struct {
	*access
	output
	request verb.Steer
}

func newSteerFlags(command string, action verb.SteerAction) *steerFlags {
	f := &steerFlags{access: newSigning(command), request: verb.Steer{Action: action}}
	f.set.Var(name{&f.request.Channel}, "channel", "`name` of the channel; default: stable")
	f.set.BoolVar(&f.request.Strand, "strand", false, "sign even if some boxes of the channel are too old to read it")
	f.set.BoolVar(&f.json, "json", false, "print the result as JSON")
	f.set.BoolVar(&f.plan, "plan", false, "only say what would change")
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
		ShortUsage: "sluice continue [COMPONENT] [-channel stable] [-now] [-plan]", FlagSet: f.set,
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
	if !f.plan {
		steps, err = plan.Commit(ctx)
	}
	all := []steered{}
	for _, step := range plan.Unchanged {
		f.say("Nothing changes for %s: %s.\n", rolloutName(step.Rollout), unchangedBecause(step))
		all = append(all, steeredOf(step, false))
	}
	for _, step := range steps {
		f.showStep(step)
		all = append(all, steeredOf(step, true))
	}
	if len(all) == 0 && err == nil {
		f.say("Nothing changes: no rollout is under way on channel %s.\n", request.Channel)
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

func (f *steerFlags) showStep(step verb.SteerStep) {
	verbs := map[verb.SteerAction][2]string{
		verb.Pause:     {"Paused", "To pause"},
		verb.Continue:  {"Continued", "To continue"},
		verb.SkipWaves: {"Continued without waves", "To continue without waves"},
	}[f.request.Action]
	did := verbs[0]
	if f.plan {
		did = verbs[1]
	}
	f.say("%s: %s.\n", did, rolloutName(step.Rollout))
	if len(step.Waiting) > 0 {
		f.say("Yet to begin: %s\n", boxes(step.Waiting, maxNamed))
	}
	if len(step.Replaced) > 0 {
		f.say("No longer a witness: %s\n", status.Some(step.Replaced))
	}
	if len(step.Chosen) > 0 {
		f.say("New witness: %s\n", status.Some(step.Chosen))
	}
}

func rolloutName(r status.Rollout) string { return status.PromoteName(r.Target(), string(r.Version)) }
