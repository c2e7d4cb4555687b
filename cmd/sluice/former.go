package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"path"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/token"
)

// This file has spellings of earlier releases, for the scripts that use them. Help does not show them, and a console
// runs none of these verbs for others.

func formerVerbs() []*ffcli.Command {
	return []*ffcli.Command{
		{Name: "door", ShortHelp: program.HiddenVerb, ShortUsage: "sluice door token LABEL",
			Subcommands: []*ffcli.Command{doorToken()}},
	}
}

func doorToken() *ffcli.Command {
	a := newRecording("door token")
	below := a.set.String("fleet", "", "`name` of the box's fleet, if the store has it below fleets/NAME")
	revoke := a.set.Bool("revoke", false, "remove the box's token instead; its client certificates stay valid")
	run := func(ctx context.Context, operand string) error {
		label, err := labelOperand(operand)
		if err != nil {
			return err
		}
		if _, err := contract.Parse[contract.Label](*below); *below != "" && err != nil {
			return outcome.Usage("-fleet: %w", err)
		}
		home, s, err := a.tokenStore(ctx)
		if err != nil {
			return err
		}
		if !*revoke {
			plan, err := verb.Token{Label: label, Fleet: contract.Label(*below)}.PlanForBox(ctx, home, s)
			if err != nil {
				return err
			}
			plan.History = a.recorder(ctx, home)
			return commitToken(ctx, output{}, plan, home)
		}
		found, err := token.RevokeInFleet(ctx, s, label, *below)
		if err == nil && !found {
			err = fmt.Errorf("box %s has no token", label)
		}
		verb.KeepTokens(ctx, home, s)
		if err != nil {
			return err
		}
		if history := a.recorder(ctx, home); history != nil {
			history.Record(ctx, contract.Act{Kind: contract.ActBoxTokenRevoked, Names: []contract.Label{label}})
		}
		return nil
	}
	return &ffcli.Command{Name: "token", ShortHelp: "make the token of a box, as 'sluice token' does",
		ShortUsage: "sluice door token LABEL > FILE", FlagSet: a.set,
		Exec: program.Operand("give one box: sluice door token LABEL", run)}
}

// formerChannelFlag adds -channel to `sluice status`. Unlike a word, it matches only channels, and may match no box.
func formerChannelFlag(set *flag.FlagSet, channel *string) {
	set.StringVar(channel, "channel", "", "show only this `channel`")
	program.Hide(set, "channel")
}

// formerInit gives `sluice init -key NAME.pub` its meaning in the first release: NAME.key signs, the deployment file is
// written to the current folder, and one machine begins many deployments without naming them.
func (a *access) formerInit(key, out *string) {
	stem, isPublic := strings.CutSuffix(*key, ".pub")
	if !isPublic {
		return
	}
	*key = stem + ".key"
	*out = cmp.Or(*out, "deployment.json")
	if _, err := profile.HomeWith(a.store, nil); a.deployment != "" || !errors.Is(err, profile.ErrUnknown) {
		return
	}
	folder, _, _ := strings.Cut(a.store, "?")
	for _, name := range []string{profile.DefaultName, path.Base(folder)} { // if both are taken, init asks for a name
		if _, err := profile.NewHomeOf(name); a.store != "" && err == nil {
			a.deployment = name
			return
		}
	}
}

// nameOtherFleets tells whoever looks at a whole bucket by its URL that the fleets in it are not shown. The first
// release showed them, on the word of the bucket.
func (a *access) nameOtherFleets(shown *profile.Home) {
	const fleets = "/" + contract.FleetsPrefix
	if a.deployment != "" || strings.Contains(a.storeURL(shown), fleets) {
		return
	}
	names, _ := profile.Names() // the verb has read them already, and said what is wrong
	for _, name := range names {
		h, err := profile.FindHome(name, "")
		if len(names) > 1 && err == nil && strings.Contains(h.Deployment.Store, fleets) {
			tell("Each fleet below fleets/ is a deployment of its own. To see them, too: sluice status -deployment all")
			return
		}
	}
}
