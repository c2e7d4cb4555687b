package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/ui/change"
)

var roleMay = map[contract.Role]string{
	contract.RoleViewer: "look, and change nothing",
	contract.RoleBuild:  "look, promote releases, and pause and continue their rollouts",
	contract.RoleOwner:  "do everything that the console can, also let others in",
}

// tokenDialog makes the token of a person or a build server. It prints nothing, which would stay in the console for
// longer than the result does.
func tokenDialog(ctx context.Context, d *dialog, plan *verb.TokenPlan, home *profile.Home) error {
	shown, err := tokensOf(ctx, home, plan.Label)
	if err != nil {
		return err
	}
	if err := d.agree(ctx, tokenCard(plan, shown)); err != nil {
		return err
	}
	// A card that has waited must not bring back somebody who was removed meanwhile.
	now, err := tokensOf(ctx, home, plan.Label)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(shown, now, func(a, b contract.Token) bool { return a.At.Equal(b.At.Time) }) {
		return outcome.Config("somebody has changed the access of %s meanwhile, so no token was made: ask again", plan.Label)
	}
	made, err := plan.Commit(ctx, time.Now())
	if err != nil {
		return err
	}
	d.done(change.Result{Secret: made.Secret,
		Text: fmt.Sprintf("With this token, %s is %s until %s.", plan.Label, plan.Role,
			made.Until.Format(time.DateOnly)),
		Notes: []string{fmt.Sprintf("With it, sign in at %s, or run 'sluice join %[1]s'", d.job.URL)}})
	return nil
}

// tokensOf returns those that somebody has, the oldest first.
func tokensOf(ctx context.Context, home *profile.Home, label contract.Label) ([]contract.Token, error) {
	all, err := verb.Users(ctx, home)
	all = slices.DeleteFunc(all, func(user contract.Token) bool { return user.Label != label })
	slices.SortFunc(all, func(a, b contract.Token) int { return a.At.Compare(b.At.Time) })
	return all, err
}

func tokenCard(plan *verb.TokenPlan, had []contract.Token) change.Card {
	card := change.Card{Title: fmt.Sprintf("A token for %s, as %s", plan.Label, plan.Role),
		Button: "Make a token for " + string(plan.Label)}
	var all facts
	all.add("may", "%s", roleMay[plan.Role])
	if len(plan.Only) > 0 {
		all.add("only", "%s", phrase.Some(texts(plan.Only), maxNamed))
	}
	all.add("valid for", "%s", phrase.Short(plan.Lifetime()))
	switch {
	case plan.Renews:
		card.Button = "Renew your token"
		all.add("your old one", "stays valid until its own end")
	case len(had) > 0:
		card.Danger = true
		card.Button = "Replace the token of " + string(plan.Label)
		all.add("replaces", "the token with which %s is %s now", plan.Label, had[0].Role)
	}
	card.Facts = all
	return card
}
