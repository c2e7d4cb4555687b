package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/verb"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
)

// warnOf prints what an operator has to know of a promote even with -yes.
func warnOf(p forecast.Proposal) {
	for _, text := range allWarnings(p) {
		program.Eprintf("warning: %s\n", text)
	}
	if p.Follow() > 0 && len(p.Reaches) == 0 {
		program.Eprintf("warning: %s %s reaches no box for now. To see why: sluice status %[1]s\n", p.Component, p.To)
	}
	if p.Follow() == 0 && !slices.Contains(p.Followed, p.Channel) {
		program.Eprintf("warning: %s\n", p.WhyNobody())
	}
	if len(p.Readers) > 0 {
		program.Eprintf("Who can read the secrets: %s\n", boxes(p.Readers, maxReaders))
	}
}

// showProposal shows what a promote changes, whom it reaches, and what restarts there.
func showProposal(page *screen.Page, p forecast.Proposal, rollout verb.Rollout, now time.Time) {
	if len(p.Changes) > 0 {
		page.Line(screen.Strong, "For boxes on channel %s:", p.Channel)
	} else {
		page.Line(screen.Strong, "%s", proposalTitle(p))
	}
	for _, change := range p.Changes {
		page.Line(screen.Plain, "  %s", change)
	}
	for _, fact := range proposalFacts(p, rollout, now) {
		for _, line := range fact.Lines {
			page.Item(fact.Name, "%s", line)
		}
	}
	for _, text := range allWarnings(p) {
		page.Item("warning", "%s", text)
	}
}

func proposalTitle(p forecast.Proposal) string {
	switch {
	case len(p.Changes) > 0:
		return fmt.Sprintf("The setup of boxes on channel %s", p.Channel)
	case p.From == "":
		return fmt.Sprintf("%s on %s: %s, the first there", p.Component, p.Channel, p.To)
	case p.From == p.To:
		return fmt.Sprintf("%s on %s: %s again", p.Component, p.Channel, p.To)
	}
	return fmt.Sprintf("%s on %s: %s → %s", p.Component, p.Channel, p.From, p.To)
}

// proposalFacts say whom a promote reaches, what restarts there, and when.
func proposalFacts(p forecast.Proposal, rollout verb.Rollout, now time.Time) (all facts) {
	if p.Source != nil {
		all.add("so far", "%s", soFar(*p.Source))
	}
	all.add("reaches", "%s", reaches(p))
	for _, apart := range []struct {
		name string
		rows []status.Row
	}{{"held", p.Held}, {"too old", p.Old}, {"no bundle", p.Without}} {
		if len(apart.rows) > 0 {
			all.add(apart.name, "%s", names(apart.rows))
		}
	}
	if len(p.Silent) > 0 {
		text := names(p.Silent)
		if len(p.Silent) == 1 {
			text += ", last seen " + p.Silent[0].Seen(now)
		}
		all.add("silent", "%s", text)
	}
	if len(p.Readers) > 0 {
		all.add("readers", "%s", boxes(p.Readers, maxReaders))
	}
	all.addRemovals(p)
	all.addUnits(p)
	if p.Data != nil {
		all.add("data", "%s", dataOf(p, now))
	}
	if len(p.Reaches) > 0 {
		all.add("begins", "%s", begins(p, rollout))
	}
	all.addWaves(p)
	all.addGroups(p)
	if rollout.Life != nil && *rollout.Life > 0 {
		all.add("expires", "after %s, unless you refresh it", phrase.Exact(*rollout.Life))
	}
	return all
}

// soFar says what has come of a release on the channel that it is taken from.
func soFar(record status.Record) string {
	var parts []string
	if len(record.Healthy) > 0 {
		parts = append(parts, "healthy on "+boxes(record.Healthy, maxNamed))
	}
	if len(record.Failed) > 0 {
		parts = append(parts, "failed on "+boxes(record.Failed, maxNamed))
	}
	if len(parts) == 0 {
		parts = append(parts, "no accepted box is healthy on it")
	} else if record.Others > 0 {
		parts = append(parts, "no result from "+howMany(record.Others))
	}
	return fmt.Sprintf("on %s: %s", record.Channel, strings.Join(parts, "; "))
}

// dataOf says what a rollback means for the data of the services.
func dataOf(p forecast.Proposal, now time.Time) string {
	text, then := fmt.Sprintf("stays as %s has written it, so %s must be able to read that", p.From, p.To), ""
	if len(p.Data.Boxes) > 0 {
		then = hint(": -with-data puts that back, too")
	}
	if p.Data.Returns {
		text = fmt.Sprintf("goes back to what %s had, and what was written since then is put aside", p.To)
		then = ". A box without one stays on what it runs"
	}
	if len(p.Data.Boxes) == 0 {
		return fmt.Sprintf("%s. No box is known to have a copy of what %s had%s", text, p.To, then)
	}
	return fmt.Sprintf("%s. A copy of what %s had, at most %s old, may still be on %s%s", text, p.To,
		phrase.Short(now.Sub(p.Data.Oldest)), names(p.Data.Boxes), then)
}

// count counts boxes, or names the one.
func count(boxes []contract.Label) string {
	if len(boxes) == 1 {
		return string(boxes[0])
	}
	return fmt.Sprintf("%d boxes", len(boxes))
}

func reaches(p forecast.Proposal) string {
	switch {
	case len(p.Reaches) > 0:
		return boxes(labels(p.Reaches), maxNamed)
	case p.Follow() > 0:
		return "no box for now"
	case len(p.Followed) == 0:
		return fmt.Sprintf("nobody: no box follows %s", p.Component) +
			hint(fmt.Sprintf(". To change that: sluice set %s=%s", p.Component, p.Channel))
	}
	return "nobody: " + p.WhyNobody()
}

func begins(p forecast.Proposal, rollout verb.Rollout) string {
	windows := p.Effects.Group(func(e forecast.Effect) []string {
		if e.Window == "" {
			return nil
		}
		return []string{e.Window}
	})
	text := "at once"
	switch {
	case rollout.Urgent && len(windows) == 0:
		return "at once, whatever their windows"
	case len(windows) == 1 && p.AllOf(windows[0].Boxes) && len(p.Changes) == 0:
		return "only in the window " + windows[0].Items[0]
	case p.Waves() != nil:
		text = "in waves, each once the one before is healthy"
	case p.Spread > 0:
		text = fmt.Sprintf("one after the other, within %s", phrase.Exact(p.Spread))
	}
	for _, w := range windows {
		what := count(w.Boxes)
		if rollout.Urgent { // it is for values
			what = "installs and removals on " + what
		} else if len(p.Changes) > 0 { // they know it at once
			what = "the services of " + what
		}
		text += fmt.Sprintf("; %s only in the window %s", what, w.Items[0])
	}
	return text
}

// schedule prints which box begins when.
func schedule(page *screen.Page, slots []forecast.Slot, at contract.Time) {
	t := screen.Table{Columns: []screen.Column{{Title: "BOX", Gives: true}, {Title: "WAVE"}, {Title: "BEGINS"}}}
	for _, s := range slots {
		wave, begins := "", s.At.Local().Format("15:04:05 MST")
		if s.At.Sub(at.Time) >= 12*time.Hour {
			begins = s.At.Local().Format("Jan 2 ") + begins
		}
		if s.Wave > 0 {
			wave = strconv.Itoa(s.Wave)
		}
		if s.Wave > 1 {
			begins = "after " + begins
		}
		t.Rows = append(t.Rows, screen.Row{Cells: []string{string(s.Label), wave, begins}})
	}
	if len(slots) > 0 {
		page.Table(t)
	}
	page.Line(screen.Plain, "To do exactly this, run the same command now, with -at %s instead of -plan.", at)
}
