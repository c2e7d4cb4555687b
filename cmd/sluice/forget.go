package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
)

func forget() *ffcli.Command {
	a := newSigning("forget")
	a.yesFlag()
	var out output
	out.planFlag(a.set)
	out.jsonFlag(a.set)
	run := func(ctx context.Context, operand string) error {
		label, err := labelOperand(operand)
		if err != nil {
			return err
		}
		s, err := a.openToSign(ctx)
		if err != nil {
			return err
		}
		user, _ := caller()
		plan, err := verb.Forget{Label: label, Caller: user.Label}.Plan(ctx, s)
		if err != nil {
			return err
		}
		var gone []string
		if plan.User != nil {
			gone = append(gone, fmt.Sprintf("%s, who is %s at the console", label, plan.User.Role))
		}
		if plan.Box {
			gone = append(gone, fmt.Sprintf("box %s of %s", label, s.Store))
		}
		if out.plan {
			out.say("To forget: %s\n", strings.Join(gone, ", and "))
			return showForgetEffects(out, plan)
		}
		if err := confirm(ctx, a.yes, fmt.Sprintf("forget %s?", strings.Join(gone, ", and "))); err != nil {
			return err
		}
		if err := plan.Commit(ctx); err != nil {
			return err
		}
		if plan.User != nil {
			out.say("%s can't use the console any more.\n", label)
		}
		if plan.Box {
			out.say("%s is forgotten, and its name is free. No door lets it in. If it reads the store itself, "+
				"it goes on updating until somebody runs 'sluice leave' there.\n", label)
		}
		return showForgetEffects(out, plan)
	}
	return &ffcli.Command{Name: "forget", ShortHelp: "remove a box, so that its name is free again",
		ShortUsage: "sluice forget LABEL|NAME [-plan]", FlagSet: a.set,
		LongHelp: "For a box that is gone, or stolen. Its keys, its token and its client certificates are no longer\n" +
			"trusted. A machine that takes its place can be enrolled under the same name. If it has a client\n" +
			"certificate, run 'sluice token LABEL -allow' first.\n\n" +
			"Also revokes at once the access of a person or build server to the console.",
		Exec: program.Operand("give one box: sluice forget LABEL", run)}
}

// showForgetEffects says what forgetting leaves for the operator to do.
func showForgetEffects(out output, plan *verb.ForgetPlan) error {
	granted := []contract.Label{}
	for _, user := range plan.Granted {
		granted = append(granted, user.Label)
		out.say("%s has granted access to %s, who is %s. To revoke it: sluice forget %[2]s\n", plan.Label,
			user.Label, user.Role)
	}
	for _, key := range plan.Secrets {
		out.say("It could read a secret. Change it: sluice set %s -secret -channel %s\n", key, plan.Kind)
	}
	return out.result(map[string]any{"schema": contract.One, "label": plan.Label, "box": plan.Box,
		"user": plan.User != nil, "secrets": append([]string{}, plan.Secrets...), "granted": granted})
}
