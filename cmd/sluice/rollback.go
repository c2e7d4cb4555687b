package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/operator/forecast"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
)

func rollback() *ffcli.Command {
	f := newPromoteFlags("rollback")
	var request verb.Rollback
	// With -halt-after 0 it would go back at once.
	f.haltFlag(1, "go back only once `N` accepted boxes have failed, and follow them until then")
	f.set.Var(name{&request.To}, "to", "`version` to go back to; default: the last one before that a box has run")
	f.set.BoolVar(&f.rollout.Urgent, "now", false, nowHelp)
	f.set.BoolVar(&request.WithData, "with-data", false, "put back the data that the services had then, too")
	f.planFlag(f.set)
	run := func(ctx context.Context, operands []string) (err error) {
		request.Channel = cmp.Or(f.channel, verb.DefaultChannel)
		request.Rollout = f.wantedRollout()
		request.Brief = f.brief()
		if request.Component, err = component(operands); err != nil {
			return err
		}
		if err := request.Check(); err != nil {
			return err
		}
		if f.plan && request.Rollout.Guard.HaltAfter > 0 {
			return outcome.Usage("-halt-after goes back only if boxes fail, and -plan not at all: give one of them")
		}
		s, err := f.openToSign(ctx)
		if err != nil {
			return err
		}
		plan, err := request.Plan(ctx, s)
		if err != nil {
			return err
		}
		return f.carryOut(ctx, plan, rollbackWording(s.Store))
	}
	return &ffcli.Command{Name: "rollback", ShortHelp: "go back to an earlier release",
		ShortUsage: "sluice rollback [COMPONENT [-to VERSION]] [-with-data] [-channel stable] [-now] [-plan] [-wait]\n" +
			"  sluice rollback COMPONENT -halt-after N [-channel stable] [-now]", FlagSet: f.set,
		LongHelp: "Without COMPONENT it undoes the last update of the channel as a whole: all components that were " +
			"promoted together.",
		Exec: run}
}

func rollbackQuestion(in fmt.Stringer) func([]forecast.Proposal) string {
	return func(proposals []forecast.Proposal) string {
		var steps []string
		for _, p := range proposals {
			if p.From == p.To {
				steps = append(steps, fmt.Sprintf("%s back to %s with its data", p.Component, p.To))
			} else {
				steps = append(steps, fmt.Sprintf("%s back from %s to %s", p.Component, p.From, p.To))
			}
		}
		return fmt.Sprintf("Roll %s on channel %s of %s?", strings.Join(steps, ", "), proposals[0].Channel, in)
	}
}
