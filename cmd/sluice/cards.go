package main

import (
	"fmt"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/verb"
	"sluice/internal/ui/change"
)

// This file has the cards and results of the verbs that make a verb.Plan.

// A wording is how a verb speaks of its plan.
type wording struct {
	question func([]forecast.Proposal) string // at a terminal
	button   func(all []forecast.Proposal, whom string) string
	back     bool // it is a rollback
}

func promoteWording(to fmt.Stringer) wording {
	return wording{question: promoteQuestion(to), button: func(all []forecast.Proposal, whom string) string {
		if all[0].Component == layout.Box {
			return "Apply to " + whom
		}
		return fmt.Sprintf("Promote %s to %s", all[0].To, whom)
	}}
}

func rollbackWording(in fmt.Stringer) wording {
	return wording{question: rollbackQuestion(in), back: true, button: func(all []forecast.Proposal, whom string) string {
		if len(all) > 1 || all[0].Component == layout.Box {
			return "Roll back " + whom
		}
		return fmt.Sprintf("Roll back %s to %s", whom, all[0].To)
	}}
}

// planCard returns the card of a plan that has steps.
func planCard(plan *verb.Plan, words wording, now time.Time) change.Card {
	all := plan.Proposals()
	card := change.Card{Button: words.button(all, whomReached(all)), Danger: words.back}
	var titles []string
	var said facts
	for _, p := range all {
		titles = append(titles, proposalTitle(p))
		if len(all) > 1 {
			said.add("component", "%s", proposalTitle(p))
		}
		for _, line := range p.Changes {
			said.add("changes", "%s", change.WithoutSecretIDs(line))
		}
		said = append(said, proposalFacts(p, plan.Rollout, now)...)
		card.Warnings = append(card.Warnings, allWarnings(p)...)
		for _, effect := range p.Effects {
			card.Danger = card.Danger || effect.Removes()
		}
	}
	card.Title = strings.Join(titles, "; ")
	card.Facts = said
	return card
}

// whomReached counts the boxes that take a plan by themselves. If there are none, it names the channel.
func whomReached(all []forecast.Proposal) string {
	reached := map[string]bool{}
	for _, p := range all {
		for _, row := range p.Reaches {
			reached[row.Label] = true
		}
	}
	if len(reached) == 0 {
		return "channel " + string(all[0].Channel)
	}
	return howMany(len(reached))
}

// planResult says what has come of a plan.
func planResult(plan *verb.Plan, written verb.Result) change.Result {
	var lines []string
	var promoted []contract.Target
	for _, head := range written.Promoted {
		promoted = append(promoted, head.Target())
		lines = append(lines, promotedLines(head.Pointer)...)
	}
	for _, skip := range plan.Skips {
		lines = append(lines, skip.Text)
	}
	result := resultOf(lines)
	result.Promoted = promoted
	return result
}

// resultOf returns the result for what a terminal is told: the first line says what has happened.
func resultOf(lines []string) change.Result {
	if len(lines) == 0 {
		return change.Result{Text: "Nothing changes."}
	}
	return change.Result{Text: lines[0], Notes: lines[1:]}
}
