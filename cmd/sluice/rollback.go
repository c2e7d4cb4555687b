package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
)

func rollback() *ffcli.Command {
	o := newOperator("rollback")
	o.asks()
	g := &guard{}
	// With -halt-after 0 it would go back at once.
	g.flags(o.set, 1, "go back only once `N` accepted boxes have failed, and follow them until then")
	var to contract.Version
	o.set.Var(name{&to}, "to", "`version` to go back to; default: the last one before that a box has run")
	o.set.BoolVar(&g.urgent, "now", false, nowHelp)
	plan := o.set.Bool("plan", false, "only say what would change and restart")
	program.IgnoreVariable(o.set, "plan")
	withData := o.set.Bool("with-data", false, "put back the data that the services had then, too")
	return &ffcli.Command{Name: "rollback", ShortHelp: "go back to an earlier release",
		ShortUsage: "sluice rollback [COMPONENT [-to VERSION]] [-with-data] [-channel stable] [-now] [-plan] [-wait]\n" +
			"  sluice rollback COMPONENT -halt-after N [-channel stable] [-now]", FlagSet: o.set,
		LongHelp: "Without COMPONENT it undoes the last update of the channel as a whole: all components that were " +
			"promoted together.",
		Exec: func(ctx context.Context, args []string) error {
			c, err := component(args)
			if err = errors.Join(err, g.check()); err != nil {
				return err
			}
			if c == "" && (to != "" || g.haltAfter > 0) {
				return outcome.Guide("-to and -halt-after are for one component: sluice rollback COMPONENT")
			}
			if to != "" && g.haltAfter > 0 {
				return outcome.Usage("-to goes back now, and -halt-after only if boxes fail: give one of them")
			}
			if *withData && g.haltAfter > 0 {
				return outcome.Usage("-halt-after goes back only if boxes fail, and leaves their data alone: give it without " +
					"-with-data")
			}
			if *plan && g.haltAfter > 0 {
				return outcome.Usage("-halt-after goes back only if boxes fail, and -plan not at all: give one of them")
			}
			op, err := o.open(ctx)
			if err != nil {
				return err
			}
			if c == "" {
				all, err := op.LastUpdate(ctx, o.channel)
				if err != nil {
					return err
				}
				return o.back(ctx, op, all, fleet.Return{Urgent: g.urgent, WithData: *withData}, g, *plan)
			}
			p, err := op.Look(ctx, contract.Target{Component: c, Channel: o.channel})
			if err != nil {
				return err
			}
			if g.haltAfter > 0 {
				return g.resume(ctx, o, op, p)
			}
			return o.back(ctx, op, []fleet.Shown{p}, fleet.Return{To: to, Urgent: g.urgent, WithData: *withData}, g, *plan)
		}}
}

// back rolls pointers back, once the person at the terminal has agreed: to a version, or to what boxes have run.
// With planOnly it shows what that would do.
func (o *operator) back(ctx context.Context, op *fleet.Operator, all []fleet.Shown, how fleet.Return, g *guard,
	planOnly bool) error {
	rows, err := op.Status(ctx)
	if err != nil { // the one before, then
		program.Eprintf("warning: can't tell what the boxes run: %s\n", err.Error())
	}
	goal, says, steps := map[contract.Component]fleet.Return{}, []fleet.Proposal{}, []string{}
	for _, p := range all {
		if err := op.Signs(p.Target()); err != nil {
			return err
		}
		r := how
		r.To = how.Goal(p.Pointer, rows)
		if _, err := op.Earlier(ctx, p.Pointer, r); err != nil && len(all) == 1 {
			return err
		} else if err != nil { // the others can go back
			program.Eprintf("warning: %s\n", err.Error())
			continue
		}
		proposal, err := op.ProposeBack(ctx, p, r, rows, o.yes && !planOnly)
		if err != nil {
			return err
		}
		if fleet.NeverRan(p.Pointer, r.To, rows) {
			proposal.Warnings = append(proposal.Warnings, fmt.Sprintf("no box has reported that it ran %s %s", p.Component,
				r.To))
		}
		r.WithData = proposal.Data != nil && proposal.Data.Returns
		goal[p.Component], says = r, append(says, proposal)
		if len(proposal.Rolls) > 0 {
			g.rolls = proposal.Rolls
		}
		step := fmt.Sprintf("%s back from %s to %s", p.Component, p.Payload.Current.Version, r.To)
		if r.To == p.Payload.Current.Version {
			step = fmt.Sprintf("%s back to %s with its data", p.Component, r.To)
		}
		steps = append(steps, step)
	}
	if len(steps) == 0 {
		return outcome.Refuse(reason.NoArtifact, "there is nothing to go back to")
	}
	if how.WithData && !slices.ContainsFunc(says, func(p fleet.Proposal) bool { return p.Data != nil }) {
		return outcome.Usage("there is no data to put back: no manifest here has \"data\". Roll back without -with-data")
	}
	if planOnly {
		return o.showPlan(says, terms{urgent: how.Urgent}, contract.At(time.Now()))
	}
	if err := o.agree(ctx, says, terms{urgent: how.Urgent}, fmt.Sprintf("Roll %s on channel %s of %s?",
		strings.Join(steps, ", "), o.channel, op.Store)); err != nil {
		return err
	}
	var errs []error
	var promoted []fleet.Shown
	for _, p := range all { // if one fails, the others still go back
		r, goes := goal[p.Component]
		if !goes {
			continue
		}
		if ctx.Err() != nil {
			errs = append(errs, fmt.Errorf("stopped before %s went back", p.Component))
			break
		}
		step, end := program.Finishing(ctx)
		back, err := op.Rollback(step, p, r)
		end()
		if errs = append(errs, err); err == nil {
			promoted, errs = append(promoted, back), append(errs, o.changed(back.Pointer))
		}
	}
	if g.wait && len(promoted) > 0 {
		errs = append(errs, g.follow(ctx, o, op, promoted))
	}
	return errors.Join(errs...)
}
