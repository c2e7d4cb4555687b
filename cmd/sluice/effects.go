package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/phrase"
	"sluice/internal/reason"
)

// Limits of what a plan prints.
const (
	maxGroups = 5 // lines that begin with the same word
	maxUnread = 5 // files in one warning
)

// addRemovals says which components leave boxes.
func (f *facts) addRemovals(p forecast.Proposal) {
	removals := map[contract.Component]forecast.Effects{}
	for _, e := range p.Effects {
		if e.Removes() {
			removals[e.Component] = append(removals[e.Component], e)
		}
	}
	for _, c := range slices.Sorted(maps.Keys(removals)) {
		var from []contract.Label
		var units []string
		for _, e := range removals[c] {
			from = append(from, e.Label)
			units = append(units, e.Stops...)
		}
		slices.Sort(units)
		stops := ""
		if len(units) > 0 {
			stops = ", and stops " + unitList(slices.Compact(units))
		}
		f.add("removes", "%s from %s%s; its data stays", c, count(from), stops)
	}
}

// addUnits says what happens to units, and where.
func (f *facts) addUnits(p forecast.Proposal) {
	quiet := len(p.Effects) > 0 && !slices.ContainsFunc(p.Effects, forecast.Effect.Removes)
	for _, list := range []struct {
		name string
		pick func(forecast.Effect) []string
	}{
		{"restarts", func(e forecast.Effect) []string { return e.Restarts }},
		{"reloads", func(e forecast.Effect) []string { return e.Reloads }},
		{"starts", func(e forecast.Effect) []string { return e.Starts }},
		{"stops", stopsOfRoll},
	} {
		groups := p.Effects.Group(list.pick)
		quiet = quiet && len(groups) == 0
		for _, line := range describe(groups, func(g forecast.Group) string {
			if units := unitList(g.Items); len(groups) > 1 || !p.AllOf(g.Boxes) {
				return fmt.Sprintf("%s on %s", units, boxes(g.Boxes, maxNamed))
			}
			return unitList(g.Items)
		}) {
			f.add(list.name, "%s", line)
		}
	}
	doubts := p.Effects.Group(func(e forecast.Effect) []string { return e.Unsure })
	if quiet && len(doubts) == 0 {
		f.add("restarts", "nothing")
	}
	for _, line := range describe(doubts, onBoxes) {
		f.add("unsure", "%s", line)
	}
}

// unitList names units. A template does not run itself.
func unitList(units []string) string {
	named := slices.Clone(units)
	for i, name := range units {
		if strings.Contains(name, "@.") {
			named[i] = "the running instances of " + name
		}
	}
	return strings.Join(named, ", ")
}

// stopsOfRoll leaves out what stops with a removal, which has a line of its own.
func stopsOfRoll(e forecast.Effect) []string {
	if e.Removes() {
		return nil
	}
	return e.Stops
}

// describe returns a line for each of the largest groups.
func describe(groups []forecast.Group, line func(forecast.Group) string) (lines []string) {
	for _, g := range groups[:min(len(groups), maxGroups)] {
		lines = append(lines, line(g))
	}
	if len(groups) > maxGroups {
		lines = append(lines, "and more on other boxes"+hint(": -plan -json lists all"))
	}
	return lines
}

func onBoxes(g forecast.Group) string {
	return fmt.Sprintf("on %s: %s", phrase.Some(g.Boxes, maxNamed), strings.Join(g.Items, "; "))
}

// shownApart are the obstacles for which the question lists the boxes anyway.
var shownApart = []reason.Code{reason.Held, reason.Silent}

// allWarnings returns what an operator has to know even with -yes.
func allWarnings(p forecast.Proposal) []string {
	effects := p.Effects
	details := func(obstacles []forecast.Obstacle) (texts []string) {
		for _, o := range obstacles {
			if !slices.Contains(shownApart, o.Code) {
				texts = append(texts, o.Detail)
			}
		}
		return texts
	}
	refused := effects.Group(func(e forecast.Effect) []string { return details(e.Refused) })
	waiting := effects.Group(func(e forecast.Effect) []string { return details(e.Waits) })
	unread := effects.Group(func(e forecast.Effect) []string { return e.Unread })
	return slices.Concat(p.Warnings,
		describe(refused, func(g forecast.Group) string {
			return fmt.Sprintf("%s. So it is refused on %s", strings.Join(g.Items, "; "), phrase.Some(g.Boxes, maxNamed))
		}),
		describe(waiting, func(g forecast.Group) string {
			return fmt.Sprintf("%s. Until then it waits on %s", strings.Join(g.Items, "; "), phrase.Some(g.Boxes, maxNamed))
		}),
		describe(unread, func(g forecast.Group) string {
			files := strings.Join(g.Items[:min(len(g.Items), maxUnread)], ", ")
			if len(g.Items) > maxUnread {
				files += " and others"
			}
			return fmt.Sprintf("no service restarts or reloads for the change of %s on %s, so a mistake there shows only "+
				"later. If a service reads that, list it in inputs or reload", files, phrase.Some(g.Boxes, maxNamed))
		}))
}
