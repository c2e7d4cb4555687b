package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/operator/profile"
	"sluice/internal/operator/rotate"
	"sluice/internal/program"
)

func trustSign() *ffcli.Command {
	a := newSigning("trust sign")
	a.yesFlag()
	var out output
	out.jsonFlag(a.set)
	return &ffcli.Command{Name: "sign", ShortHelp: "sign the next trust document; needs no store",
		ShortUsage: "sluice trust sign FILE -key NAME.key", FlagSet: a.set,
		LongHelp: "The document must come right after the newest that this machine trusts. Where nothing is known of the\n" +
			"deployment, name its file: -deployment deployment.json.",
		Exec: program.Operand(whichDraft, func(ctx context.Context, file string) error {
			d, err := rotate.ReadDraft(file)
			if err != nil {
				return err
			}
			h, err := a.home(ctx)
			if errors.Is(err, profile.ErrUnknown) {
				return fmt.Errorf("%w.\nWithout a store, bring the deployment file along: sluice trust sign %s -deployment "+
					"deployment.json", err, file)
			}
			if err != nil {
				return err
			}
			before, err := rotate.Precedes(h, d)
			if err != nil {
				return err
			}
			private, err := a.signingKeys(h)
			if err != nil {
				return err
			}
			out.sayLines(rotate.Describe(d.Document))
			if err := confirm(ctx, a.yes, fmt.Sprintf("sign %s?", file)); err != nil {
				return err
			}
			if err := d.SignAfter(before, private); err != nil {
				return err
			}
			if err := d.Save(file); err != nil {
				return err
			}
			out.sayLines(signedBy(d))
			return out.printDraft(d)
		})}
}
