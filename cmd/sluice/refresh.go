package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

func refresh() *ffcli.Command {
	o := newOperator("refresh")
	o.channel = ""
	o.set.Lookup("channel").Usage = "`name` of the channel; default: stable, or without COMPONENT all"
	life := o.lifeFlag()
	return &ffcli.Command{Name: "refresh", ShortHelp: "renew pointers before they expire",
		ShortUsage: "sluice refresh [COMPONENT [-channel stable]] [-expires 14d]", FlagSet: o.set,
		LongHelp: "Signs the pointer again with a new expiry time. Its lifetime stays the same, unless -expires gives " +
			"another. No box changes what it runs. Without COMPONENT it renews every pointer that expires, or " +
			"those of one channel if -channel is given.\n\n" +
			"Without both it also removes releases from the store that no pointer has named for 90 days. Their " +
			"digests stay, so that no version comes back with other bytes.",
		Exec: func(ctx context.Context, args []string) error {
			c, err := component(args)
			if err != nil {
				return err
			}
			op, err := o.open(ctx)
			if err != nil {
				return err
			}
			targets, failed := []contract.Target{{Component: c, Channel: cmp.Or(o.channel, "stable")}}, error(nil)
			if c == "" {
				targets, failed = op.Expiring(ctx)
				targets = slices.DeleteFunc(targets, func(t contract.Target) bool {
					return o.channel != "" && t.Channel != o.channel
				})
			}
			switch {
			case failed != nil || len(targets) > 0:
			case o.channel != "" || life.Duration != nil && *life.Duration > 0:
				// A timer with a mistake in it would do nothing for ever.
				failed = outcome.Usage("no such pointer expires: there is nothing to renew. To let one expire, name its COMPONENT")
			default:
				program.Eprintf("no pointer expires: there is nothing to renew\n")
			}
			for _, t := range targets { // if one fails, the others are still refreshed
				p, err := op.Refresh(ctx, t, life.Duration)
				if err != nil {
					failed = errors.Join(failed, err)
					continue
				}
				if err := o.refreshed(p.Pointer); err != nil {
					return err
				}
			}
			if c == "" && o.channel == "" {
				sweep(ctx, op)
			}
			return failed
		}}
}

// sweep removes old releases from the store, and says so. That it can't is no reason to fail: pointers expire,
// and a full store does no harm yet.
func sweep(ctx context.Context, op *fleet.Operator) {
	gone, err := op.Sweep(ctx)
	for _, release := range gone {
		program.Eprintf("removed %s from the store: no pointer has named it for 90 days\n", release)
	}
	if err != nil {
		program.Eprintf("warning: old releases stay in the store: %s\n", err.Error())
	}
}

func (o *operator) refreshed(p contract.Pointer) error {
	if o.json {
		return program.PrintJSON(p.Encode())
	}
	expires := "never expires"
	if at := p.Payload.ExpiresAt; !at.IsZero() {
		expires = "expires at " + at.Format(time.RFC3339)
	}
	program.Printf("%s %s on %s %s\n", p.Component, p.Payload.Current.Version, p.Channel, expires)
	return nil
}
