package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/ui/change"
)

func trustAccept() *ffcli.Command {
	a := newSigning("trust accept")
	var out output
	out.planFlag(a.set)
	out.jsonFlag(a.set)
	fingerprint := a.set.String("fingerprint", "",
		"accept one box without a question, if it has this `key`, as 'sluice enroll' has printed it")
	program.IgnoreVariable(a.set, "fingerprint")
	run := func(ctx context.Context, operands []string) error {
		var request verb.AcceptBoxes
		for _, operand := range operands {
			request.Labels = append(request.Labels, contract.Label(operand)) // the plan says which names there are
		}
		if program.Typed(a.set, "fingerprint") { // also if it is empty: a script has failed to get it
			request.Fingerprint = fingerprint
		}
		if err := request.Check(); err != nil {
			return err
		}
		s, err := a.openToSign(ctx)
		if err != nil {
			return err
		}
		plan, err := request.Plan(ctx, s)
		if err != nil {
			return err
		}
		out.sayLines(slices.Concat(notAccepted(plan), newBoxLines(plan)))
		if out.plan || len(plan.Boxes) == 0 {
			dialogOf(ctx).done(resultOf(notAccepted(plan)))
			return out.result(acceptDocument(plan, verb.AcceptResult{}))
		}
		if d := dialogOf(ctx); d != nil {
			err = d.agree(ctx, acceptCard(plan))
		} else if request.Fingerprint == nil {
			err = ask(ctx, "do you know each of these boxes?", "a script gives one LABEL, and its -fingerprint")
		}
		if err != nil {
			return err
		}
		result, err := plan.Commit(ctx)
		for _, label := range result.Changed {
			s.Notice(fmt.Sprintf("%s says something else since you were asked, so it is not accepted.", label) +
				hint(" Run 'sluice trust accept "+string(label)+"'"))
		}
		if err != nil {
			return err
		}
		lines := []string{fmt.Sprintf("Boxes accepted: %d.", len(result.Accepted))}
		for _, kind := range result.NeedSecrets {
			how := hint(fmt.Sprintf("run 'sluice set -again -channel %s'", kind))
			lines = append(lines, fmt.Sprintf("They can't read the secrets yet that they need: %s.",
				cmp.Or(how, "encrypt those of channel "+string(kind)+" again")))
		}
		out.sayLines(lines)
		dialogOf(ctx).done(resultOf(lines))
		return out.result(acceptDocument(plan, result))
	}
	return &ffcli.Command{Name: "accept", ShortHelp: "trust new boxes",
		ShortUsage: "sluice trust accept [LABEL…] [-plan]\n  sluice trust accept LABEL -fingerprint KEY", FlagSet: a.set,
		LongHelp: "Whoever has the deployment file can report as a box. Accept only boxes that you know. From then on,\n" +
			"a name belongs to that box's keys, and its failures count for 'sluice update -halt-after'. There is no\n" +
			"-yes: a script gives the -fingerprint that it has got from the box itself, with 'sluice box -json'.",
		Exec: run}
}

// notAccepted says what a plan leaves as it is.
func notAccepted(plan *verb.AcceptPlan) (lines []string) {
	for _, label := range verb.Labels(plan.ChangedKind) {
		how := cmp.Or(hint("run 'sluice trust accept "+string(label)+"'"), "accept it by its name")
		lines = append(lines, fmt.Sprintf("%s was accepted as another kind of box, and now follows channel %s of "+
			"component box. If you have made it so, %s.", label, plan.ChangedKind[label].Kind, how))
	}
	if plan.Already != "" {
		lines = append(lines, fmt.Sprintf("%s is accepted with this key already.", plan.Already))
	} else if len(plan.Boxes) == 0 {
		lines = append(lines, "There is no new box.")
	}
	return lines
}

func newBoxLines(plan *verb.AcceptPlan) (lines []string) {
	for _, label := range verb.Labels(plan.Boxes) {
		box := plan.Boxes[label]
		lines = append(lines, fmt.Sprintf("%s, which follows channel %s of component box, with key %s", label,
			cmp.Or(box.Kind, "-"), box.Fingerprint()))
	}
	return lines
}

func acceptCard(plan *verb.AcceptPlan) change.Card {
	var all facts
	for _, line := range newBoxLines(plan) {
		all.add("accepts", "%s", line)
	}
	all.add("afterwards", "each name belongs to its key, gets the secrets of its kind, and counts in rollouts")
	title := "Accept " + count(verb.Labels(plan.Boxes))
	return change.Card{Title: title, Button: title, Facts: all, Warnings: append(notAccepted(plan),
		"Whoever has the deployment file can report as a box. Accept only boxes whose keys you know.")}
}

// A newBox is one of those that `sluice trust accept -json` prints.
type newBox struct {
	Label       contract.Label   `json:"label"`
	Kind        contract.Channel `json:"kind"`
	Fingerprint string           `json:"fingerprint"`
	Accepted    bool             `json:"accepted"`
}

func acceptDocument(plan *verb.AcceptPlan, result verb.AcceptResult) any {
	boxes := []newBox{}
	for _, label := range verb.Labels(plan.Boxes) {
		box := plan.Boxes[label]
		boxes = append(boxes, newBox{Label: label, Kind: box.Kind, Fingerprint: box.Fingerprint(),
			Accepted: slices.Contains(result.Accepted, label)})
	}
	return map[string]any{"schema": contract.One, "new_boxes": boxes}
}
