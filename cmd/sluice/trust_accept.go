package main

import (
	"cmp"
	"context"
	"slices"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
)

func trustAccept() *ffcli.Command {
	a := newSigning("trust accept")
	var out output
	out.planFlag(a.set)
	out.jsonFlag(a.set)
	run := func(ctx context.Context, operands []string) error {
		var request verb.AcceptBoxes
		for _, operand := range operands {
			request.Labels = append(request.Labels, contract.Label(operand)) // the plan says which names there are
		}
		s, err := a.openToSign(ctx)
		if err != nil {
			return err
		}
		plan, err := request.Plan(ctx, s)
		if err != nil {
			return err
		}
		showAcceptPlan(out, plan)
		if out.plan || len(plan.Boxes) == 0 {
			return out.result(acceptDocument(plan, verb.AcceptResult{}))
		}
		if err := ask(ctx, "do you know each of these boxes?", "only a person can tell"); err != nil {
			return err
		}
		result, err := plan.Commit(ctx)
		for _, label := range result.Changed {
			program.Eprintf("%s says something else since you were asked, so it is not accepted. Run 'sluice trust accept "+
				"%[1]s'\n", label)
		}
		if err != nil {
			return err
		}
		out.say("Boxes accepted: %d.\n", len(result.Accepted))
		for _, kind := range result.NeedSecrets {
			out.say("They can't read the secrets yet that they need: run 'sluice set -again -channel %s'.\n", kind)
		}
		return out.result(acceptDocument(plan, result))
	}
	return &ffcli.Command{Name: "accept", ShortHelp: "trust new boxes",
		ShortUsage: "sluice trust accept [LABEL…] [-plan]", FlagSet: a.set,
		LongHelp: "Whoever has the deployment file can report as a box. Accept only boxes that you know. From then on,\n" +
			"a name belongs to that box's keys, and its failures count for 'sluice update -halt-after'. There is no\n" +
			"-yes: only a person can know a box.",
		Exec: run}
}

func showAcceptPlan(out output, plan *verb.AcceptPlan) {
	for _, label := range verb.Labels(plan.ChangedKind) {
		out.say("%s was accepted as another kind of box, and now follows channel %s of component box. If you have "+
			"made it so, run 'sluice trust accept %[1]s'.\n", label, plan.ChangedKind[label].Kind)
	}
	if len(plan.Boxes) == 0 {
		out.say("There is no new box.\n")
	}
	for _, label := range verb.Labels(plan.Boxes) {
		box := plan.Boxes[label]
		out.say("%s, which follows channel %s of component box, with key %s\n", label, cmp.Or(box.Kind, "-"),
			box.Fingerprint())
	}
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
