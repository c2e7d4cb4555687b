package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/rotate"
	"sluice/internal/program"
)

func trustPublish() *ffcli.Command {
	a := newSigning("trust publish")
	a.yesFlag()
	strand := a.set.Bool("strand", false, "publish the document even if some boxes are too old to read it")
	var out output
	out.planFlag(a.set)
	out.jsonFlag(a.set)
	run := func(ctx context.Context, file string) error {
		d, err := rotate.ReadDraft(file)
		if err != nil {
			return err
		}
		s, err := a.openToSign(ctx)
		if err != nil {
			return err
		}
		p, err := rotate.Prepare(ctx, s, d, *strand)
		if err != nil {
			return err
		}
		showPublication(out, p)
		if !out.plan {
			if err := confirm(ctx, a.yes, fmt.Sprintf("publish trust document %d in %s?", p.Set.Number, s.Store)); err != nil {
				return err
			}
			if err := p.Publish(ctx); err != nil {
				return err
			}
			out.say("Trust document %d is published. Pointers signed again: %d.\n", p.Set.Number, len(p.Anew))
			if p.ReplacesEnrolment() && p.Set.Enrols(s.Home.Deployment.Enrolment) && s.Home.File() != "" {
				out.say("The old deployment file enrolls no box any more. The new one is %s: keep a copy, and let "+
					"colleagues run 'sluice join' with it.\n", s.Home.File())
			}
		}
		signed := []contract.Target{}
		for _, r := range p.Anew {
			signed = append(signed, r.Pointer.Target())
		}
		return out.result(map[string]any{"schema": contract.One, "trust_document": p.Set.Number, "signed_again": signed,
			"skipped": append([]string{}, p.Skipped...), "enrolments": keptBoxes(p)})
	}
	return &ffcli.Command{Name: "publish", ShortHelp: "publish a signed trust document",
		ShortUsage: "sluice trust publish FILE [-key NAME.key] [-plan]", FlagSet: a.set,
		LongHelp: "Pointers that would become invalid are signed again with the keys given. Their promote times stay, so\n" +
			"no box changes what it runs. Read the list before you say yes: after a theft, it includes what was\n" +
			"promoted with the stolen key. If the command is interrupted, run it again.",
		Exec: program.Operand(whichDraft, run)}
}

// A keptBox is a box that nobody has accepted, and that is still heard under a new enrolment key.
type keptBox struct {
	Label       contract.Label `json:"label"`
	Fingerprint string         `json:"fingerprint"`
}

func keptBoxes(p *rotate.Publication) []keptBox {
	boxes := []keptBox{}
	for _, label := range slices.Sorted(maps.Keys(p.NewBoxes)) {
		boxes = append(boxes, keptBox{label, p.NewBoxes[label].Fingerprint()})
	}
	return boxes
}

// showPublication shows all that the operator is about to sign.
func showPublication(out output, p *rotate.Publication) {
	out.sayLines(rotate.Describe(p.Set.Document))
	for _, r := range p.Anew {
		pointer, by := r.Pointer, "-"
		if audit := pointer.Payload.Audit; len(audit) > 0 {
			by = audit[0].Actor
		}
		out.say("to sign again: %s %s on %s, promoted at %s by %s\n", pointer.Component,
			cmp.Or(pointer.Payload.Current.Version, "-"), pointer.Channel, pointer.PromotedAt.Format(time.RFC3339), by)
		if len(r.New) > 0 {
			out.say("  NEW to this machine: %s\n", r.New)
		}
	}
	if p.Boxes > 0 {
		out.say("to sign again: the list of %d accepted boxes\n", p.Boxes)
	}
	for _, label := range p.Strange {
		out.say("  %s was accepted on another machine or by invitation, or its keys have changed. If you don't know it: "+
			"sluice forget %[1]s\n",
			label)
	}
	for _, terms := range p.Withdrawn {
		out.say("to withdraw: the invitation of %s, which a removed key may have made. If it is yours and its box has come, "+
			"run 'sluice invite' first\n", terms.Name)
	}
	for _, terms := range p.Staying {
		out.say("stays: the invitation %s, for %d boxes. If you don't know it: sluice forget %[1]s\n", terms.Name, terms.Uses)
	}
	if p.ReplacesEnrolment() {
		out.say("It replaces the enrolment key.\n")
	}
	for _, box := range keptBoxes(p) {
		out.say("to sign again: new box %s, with key %s. If you don't know it: sluice forget %[1]s\n", box.Label,
			box.Fingerprint)
	}
	if warning := rotate.NoSpare(p.Set.Document); warning != "" {
		out.say("%s\n", warning)
	}
	for _, line := range p.Skipped {
		out.say("not signed again, so boxes will not accept it: %s\n", line)
	}
}
