package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/status"
)

func refresh() *ffcli.Command {
	a := newSigning("refresh")
	var request verb.Refresh
	var out output
	var expires life
	a.set.Var(name{&request.Channel}, "channel", "`name` of the channel; default: stable, or without COMPONENT all")
	a.set.Var(&expires, "expires", expiresHelp)
	a.set.BoolVar(&request.Renewal.Strand, "strand", false, strandHelp)
	a.set.BoolVar(&out.json, "json", false, "print the new pointer as JSON")
	out.planFlag(a.set)
	run := func(ctx context.Context, operands []string) (err error) {
		request.Renewal.Life = expires.Duration
		if request.Component, err = component(operands); err != nil {
			return err
		}
		s, err := a.openToPromote(ctx, out.plan)
		if err != nil {
			return err
		}
		plan, unplanned := request.Plan(ctx, s)
		if out.plan {
			return errors.Join(unplanned, showRefreshPlan(out, plan))
		}
		result, err := plan.Commit(ctx)
		for _, head := range result.Completed {
			out.say("The rollout of %s is complete.\n", status.ReleaseName(head.Pointer))
		}
		for _, head := range result.Renewed {
			err = errors.Join(err, showRefreshed(out, head.Pointer))
		}
		return errors.Join(unplanned, err)
	}
	return &ffcli.Command{Name: "refresh", ShortHelp: "renew pointers before they expire",
		ShortUsage: "sluice refresh [COMPONENT [-channel stable]] [-expires 14d] [-plan]", FlagSet: a.set,
		LongHelp: "Signs the pointer again with a new expiry time. Its lifetime stays the same, unless -expires gives " +
			"another. No box changes what it runs. Without COMPONENT it renews every pointer that expires, or " +
			"those of one channel if -channel is given. It also signs rollouts as complete whose waves have all passed: a " +
			"box that comes later then needs no witness.\n\n" +
			"Without both it also removes releases from the store that no pointer has named for 90 days. Their " +
			"digests stay, so that no version comes back with other bytes.",
		Exec: run}
}

func showRefreshPlan(out output, plan *verb.RefreshPlan) error {
	targets := []contract.Target{}
	for _, head := range plan.Heads {
		targets = append(targets, head.Target())
		out.say("To renew: %s\n", expiry(head.Pointer))
	}
	completes := []contract.Target{}
	for _, head := range plan.Completes {
		completes = append(completes, head.Target())
		out.say("To sign as complete: the rollout of %s\n", status.ReleaseName(head.Pointer))
	}
	if plan.Collects {
		out.say("To remove: releases that no pointer has named for 90 days\n")
	}
	return out.result(map[string]any{"schema": contract.One, "renews": targets, "completes": completes,
		"removes_old_releases": plan.Collects})
}

func showRefreshed(out output, p contract.Pointer) error {
	if out.json {
		return program.PrintJSON(p.Encode())
	}
	program.Printf("%s\n", expiry(p))
	return nil
}

// expiry says until when a pointer is valid.
func expiry(p contract.Pointer) string {
	expires := "never expires"
	if at := p.Payload.ExpiresAt; !at.IsZero() {
		expires = "expires at " + at.Format(time.RFC3339)
	}
	return fmt.Sprintf("%s %s on %s %s", p.Component, p.Payload.Current.Version, p.Channel, expires)
}
