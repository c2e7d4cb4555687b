package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/status"
	"sluice/internal/token"
	"sluice/internal/ui/change"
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
		user, _ := caller()
		request := verb.Forget{Label: label, Caller: user.Label}
		s, err := a.openToSign(ctx)
		if err != nil {
			return forgetUserAlone(ctx, a, out, request, err)
		}
		plan, err := request.Plan(ctx, s)
		if err != nil {
			return err
		}
		if err := carryOutForget(ctx, a, out, plan, " of "+s.Store.String()); err != nil {
			return err
		}
		return showForgetEffects(out, plan)
	}
	return &ffcli.Command{Name: "forget", ShortHelp: "remove a box, so that its name is free again",
		ShortUsage: "sluice forget LABEL|NAME [-plan]", FlagSet: a.set,
		LongHelp: "For a box that is gone, or stolen. Its keys, its token and its client certificates are no longer\n" +
			"trusted. A machine that takes its place can be enrolled under the same name. If it has a client\n" +
			"certificate, run 'sluice token LABEL -allow' first.\n\n" +
			"Also withdraws an invitation, and revokes at once the access of a person or build server to the console.",
		Exec: program.Operand("give one box: sluice forget LABEL", run)}
}

// carryOutForget shows a plan, or asks and commits it. where follows the name of a box.
func carryOutForget(ctx context.Context, a *access, out output, plan *verb.ForgetPlan, where string) (err error) {
	gone := strings.Join(forgotten(plan, where), ", and ")
	for _, text := range forgetWarnings(plan) {
		program.Eprintf("warning: %s\n", text)
	}
	if out.plan {
		out.say("To forget: %s\n", gone)
		return nil
	}
	if d := dialogOf(ctx); d != nil {
		err = d.agree(ctx, forgetCard(plan))
	} else {
		err = confirm(ctx, a.yes, fmt.Sprintf("forget %s?", gone))
	}
	if err != nil {
		return err
	}
	if err := plan.Commit(ctx); err != nil {
		return err
	}
	out.sayLines(forgottenLines(plan))
	dialogOf(ctx).done(resultOf(append(forgottenLines(plan), leftToDo(plan)...)))
	return nil
}

// forgetUserAlone takes a user's access away although the deployment can't be opened. It still fails: a box or an
// invitation may have the name, too.
func forgetUserAlone(ctx context.Context, a *access, out output, request verb.Forget, unopened error) error {
	home, err := profile.FindHome(a.deployment, a.store)
	if err != nil || out.plan || ctx.Err() != nil {
		return unopened
	}
	plan, err := request.PlanForUser(ctx, home)
	if err != nil || plan.User == nil {
		return unopened
	}
	if err := carryOutForget(ctx, a, out, plan, ""); err != nil {
		return err
	}
	out.sayLines(leftToDo(plan))
	return fmt.Errorf("the access of %s is revoked, but the history lacks that, and no box or invitation was looked "+
		"at: %w", request.Label, unopened)
}

// forgotten lists who has the name. where follows that of a box.
func forgotten(plan *verb.ForgetPlan, where string) (all []string) {
	if plan.User != nil {
		all = append(all, fmt.Sprintf("%s, who is %s at the console", plan.Label, plan.User.Role))
	}
	if plan.Box {
		all = append(all, fmt.Sprintf("box %s%s", plan.Label, where))
	}
	if plan.Invited {
		all = append(all, "the invitation "+string(plan.Label))
	}
	return all
}

func forgetWarnings(plan *verb.ForgetPlan) (all []string) {
	for _, rollout := range plan.Stopped {
		all = append(all, fmt.Sprintf("%s has failed on %s, which has stopped its rollout. That failure is forgotten too, "+
			"and the rollout is only paused then", rolloutName(rollout), plan.Label))
	}
	return all
}

// forgottenLines say how things are once a plan is committed.
func forgottenLines(plan *verb.ForgetPlan) (all []string) {
	if plan.User != nil && token.ByProvider(*plan.User) {
		all = append(all, fmt.Sprintf("%s is signed out. They can sign in again until the provider, or the deployment's "+
			"settings on the console, give them no role.", plan.Label))
	} else if plan.User != nil {
		all = append(all, fmt.Sprintf("%s can't use the console any more.", plan.Label))
	}
	if plan.Invited {
		all = append(all, fmt.Sprintf("The invitation %s is withdrawn.", plan.Label))
	}
	if plan.Box {
		all = append(all, fmt.Sprintf("%s is forgotten, and its name is free. No door lets it in. If it reads the store "+
			"itself, it goes on updating until somebody runs 'sluice leave' there.", plan.Label))
	}
	return all
}

// leftToDo says what forgetting leaves for the operator to do.
func leftToDo(plan *verb.ForgetPlan) (all []string) {
	for _, user := range plan.Granted {
		all = append(all, fmt.Sprintf("%s has granted access to %s, who is %s.", plan.Label, user.Label, user.Role)+
			hint(" To revoke it: sluice forget "+string(user.Label)))
	}
	if len(plan.OpenInvitations) > 0 {
		all = append(all, fmt.Sprintf("These invitations stay open, and %s may have made them: %s.", plan.Label,
			status.Some(plan.OpenInvitations))+hint(" 'sluice invite -plan' lists them, and 'sluice forget' withdraws one."))
	}
	for _, key := range plan.Secrets {
		how := hint(fmt.Sprintf("sluice set %s -secret -channel %s", key, plan.Kind))
		all = append(all, "It could read a secret. Change it: "+cmp.Or(how, key))
	}
	return all
}

func forgetCard(plan *verb.ForgetPlan) change.Card {
	var all facts
	for _, line := range forgottenLines(plan) {
		all.add("afterwards", "%s", line)
	}
	return change.Card{Title: "Forget " + strings.Join(forgotten(plan, ""), ", and "),
		Button: "Forget " + string(plan.Label), Danger: true, Facts: all,
		Warnings: append(forgetWarnings(plan), leftToDo(plan)...)}
}

func showForgetEffects(out output, plan *verb.ForgetPlan) error {
	out.sayLines(leftToDo(plan))
	granted := []contract.Label{}
	for _, user := range plan.Granted {
		granted = append(granted, user.Label)
	}
	return out.result(map[string]any{"schema": contract.One, "label": plan.Label, "box": plan.Box,
		"user": plan.User != nil, "invitation": plan.Invited,
		"secrets": append([]string{}, plan.Secrets...), "granted": granted,
		"open_invitations": append([]contract.Label{}, plan.OpenInvitations...)})
}
