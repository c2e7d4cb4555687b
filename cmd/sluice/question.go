package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/ui/screen"
)

// A setupChange is what the question says of component box, in the place of versions.
type setupChange struct {
	shown         fleet.Shown
	before, after contract.Setup
	changes       []string
	readers       []contract.Label
}

// proposed is a plan, what it replaces, and what that changes.
type proposed struct {
	fleet.Plan
	shown fleet.Shown
	says  fleet.Proposal
}

// propose finds out what a plan changes.
func (u *updating) propose(ctx context.Context, plan fleet.Plan, rows []fleet.Row, setup *setupChange) (proposed,
	error) {
	p, t := proposed{Plan: plan}, contract.Target{Component: plan.Component, Channel: u.channel}
	if err := u.op.Signs(t); err != nil {
		return p, err
	}
	var unusual []string
	if setup != nil {
		p.shown = setup.shown
	} else {
		shown, errs := u.op.Looks(ctx, t, contract.Target{Component: plan.Component, Channel: fleet.CanaryChannel})
		if errs[0] != nil {
			return p, errs[0]
		}
		p.shown, unusual = shown[0], u.warnings(plan, shown[0], shown[1], errs[1])
	}
	p.says = u.op.Propose(ctx, p.shown, plan.Release, plan.Manifest, rows)
	life := p.shown.Payload.Life() // not positive: it never expires
	if u.life.Duration != nil {
		life = *u.life.Duration
	}
	switch { // nobody should begin after it has expired
	case u.urgent:
		p.says.Spread = 0
	case !given(u.set, "spread") && life > 0:
		p.says.Spread = min(p.says.Spread, life/2)
	case given(u.set, "spread"):
		if p.says.Spread = u.spread; life > 0 && u.spread >= life {
			return p, outcome.Usage("-spread must be shorter than %s, after which the pointer expires: some boxes would "+
				"begin too late. Or give it longer with -expires", screen.Exact(life))
		}
	}
	forecast := fleet.Forecast{Plan: plan, Urgent: u.urgent, Brief: u.yes && !u.plan}
	p.says.Warnings = unusual
	if setup != nil {
		forecast.Setup = setup.after
		p.says.Changes = setup.changes
		p.says.Readers = setup.readers
		p.says.Warnings = append(fleet.Blind(u.channel, setup.after, rows),
			u.op.Retries(ctx, u.channel, setup.before, setup.after, rows)...)
	}
	if u.plan || !u.yes { // nobody should agree to what is refused afterwards
		if err := u.op.Refuses(ctx, p.shown, plan); err != nil {
			return p, err
		}
	}
	u.op.Foresee(ctx, &p.says, forecast, rows)
	return p, nil
}

// warnings say what is unusual about a release, given what is on the channel and on the canary's.
func (u *updating) warnings(plan fleet.Plan, shown, canary fleet.Shown, err error) (out []string) {
	what := fmt.Sprintf("%s %s", plan.Component, plan.Release.Version)
	if err != nil { // only this depends on it
		out = append(out, fmt.Sprintf("can't tell whether %s was on channel %s: %s", what, fleet.CanaryChannel, err))
	} else if !canary.PromotedAt.IsZero() && !canary.Had(plan.Release.Version) && u.channel != fleet.CanaryChannel {
		out = append(out, fmt.Sprintf("%s was never on channel %s", what, fleet.CanaryChannel))
	}
	for _, platform := range slices.Sorted(maps.Keys(shown.Payload.Current.Artifacts)) {
		if _, there := plan.Release.For(platform); !there && platform != contract.Any {
			out = append(out, fmt.Sprintf("channel %s has a bundle for %s now, and then has none. To keep it, give -file "+
				"for each platform", u.channel, platform))
		}
	}
	if shown.WentBack(plan.Release.Version) {
		out = append(out, fmt.Sprintf("%s was rolled back on channel %s", what, u.channel))
	} else if shown.Had(plan.Release.Version) && shown.Payload.Current.Version != plan.Release.Version {
		out = append(out, fmt.Sprintf("%s was on channel %s before", what, u.channel))
	}
	return out
}

// somebody returns an error if there is nobody to wait for, or too few who could halt it.
func (u *updating) somebody(says []fleet.Proposal) error {
	if !slices.ContainsFunc(says, func(p fleet.Proposal) bool { return p.Follow() > 0 }) {
		return fmt.Errorf("there is nobody to wait for: %s. Nothing was promoted", nobody(says[0]))
	}
	for _, p := range says {
		if err := p.CanHalt(u.haltAfter); err != nil {
			return err
		}
	}
	return nil
}

// question asks for what the proposals say.
func question(says []fleet.Proposal, store string) string {
	what := []string{"this"}
	if len(says[0].Changes) == 0 {
		what = nil
		for _, p := range says {
			what = append(what, fmt.Sprintf("%s %s", p.Component, p.To))
		}
	}
	return fmt.Sprintf("Promote %s to %s?", strings.Join(what, ", "), store)
}

// showPlan prints what would happen if the proposals were promoted at a time, and when.
func (o *operator) showPlan(says []fleet.Proposal, how terms, at contract.Time) error {
	page := screen.On(os.Stdout)
	for _, p := range says {
		slots := p.Schedule(at.Time)
		if o.json {
			if err := program.PrintJSON(contract.EncodeJSON(map[string]any{"component": p.Component, "channel": p.Channel,
				"version": p.To, "promoted_at": at, "boxes": slots, "effects": p.Effects})); err != nil {
				return err
			}
			continue
		}
		propose(page, p, how, time.Now())
		if p.Spread > 0 {
			schedule(page, slots, at)
		}
	}
	return page.Print(os.Stdout)
}

// given reports whether somebody has set a flag.
func given(set *flag.FlagSet, name string) (is bool) {
	set.Visit(func(f *flag.Flag) { is = is || f.Name == name })
	return is
}

// terms are how boxes take a promote.
type terms struct {
	urgent bool
	life   *time.Duration // until it expires; nil: as before
}

// agree shows what is to change, and asks whether it may.
func (a *access) agree(ctx context.Context, ps []fleet.Proposal, t terms, question string) error {
	if a.yes {
		for _, p := range ps {
			for _, text := range allWarnings(p) {
				program.Eprintf("warning: %s\n", text)
			}
			if p.Follow() > 0 && len(p.Reaches) == 0 {
				program.Eprintf("warning: %s %s reaches no box for now. To see why: sluice status %[1]s\n", p.Component, p.To)
			}
			if p.Follow() == 0 && !slices.Contains(p.Followed, p.Channel) {
				program.Eprintf("warning: %s\n", nobody(p))
			}
			if len(p.Readers) > 0 {
				program.Eprintf("Who can read the secrets: %s\n", boxes(p.Readers, maxReaders))
			}
		}
		return nil
	}
	page := screen.On(os.Stderr)
	for _, p := range ps {
		propose(page, p, t, time.Now())
	}
	if err := page.Print(os.Stderr); err != nil {
		return err
	}
	return confirm(ctx, false, question)
}

// propose shows what a promote changes, whom it reaches, and what restarts there.
func propose(page *screen.Page, p fleet.Proposal, t terms, now time.Time) {
	switch {
	case len(p.Changes) > 0:
		page.Line(screen.Strong, "For boxes on channel %s:", p.Channel)
		for _, change := range p.Changes {
			page.Line(screen.Plain, "  %s", change)
		}
	case p.From == "":
		page.Line(screen.Strong, "%s on %s: %s, the first there", p.Component, p.Channel, p.To)
	case p.From == p.To:
		page.Line(screen.Strong, "%s on %s: %s again", p.Component, p.Channel, p.To)
	default:
		page.Line(screen.Strong, "%s on %s: %s → %s", p.Component, p.Channel, p.From, p.To)
	}
	page.Item("reaches", "%s", reaches(p))
	for _, apart := range []struct {
		name string
		rows []fleet.Row
	}{{"held", p.Held}, {"too old", p.Old}, {"no bundle", p.Without}} {
		if len(apart.rows) > 0 {
			page.Item(apart.name, "%s", names(apart.rows))
		}
	}
	if len(p.Silent) > 0 {
		text := names(p.Silent)
		if len(p.Silent) == 1 {
			text += ", last seen " + p.Silent[0].Seen(now)
		}
		page.Item("silent", "%s", text)
	}
	if len(p.Readers) > 0 {
		page.Item("readers", "%s", boxes(p.Readers, maxReaders))
	}
	showRemovals(page, p)
	showUnits(page, p)
	if p.Data != nil {
		page.Item("data", "%s", dataOf(p, now))
	}
	if len(p.Reaches) > 0 {
		page.Item("begins", "%s", begins(p, t))
	}
	if t.life != nil && *t.life > 0 {
		page.Item("expires", "after %s, unless you refresh it", screen.Exact(*t.life))
	}
	for _, text := range allWarnings(p) {
		page.Item("warning", "%s", text)
	}
}

// dataOf says what a rollback means for the data of the services.
func dataOf(p fleet.Proposal, now time.Time) string {
	text, then := fmt.Sprintf("stays as %s has written it, so %s must be able to read that", p.From, p.To), ""
	if len(p.Data.Boxes) > 0 {
		then = ": -with-data puts that back, too"
	}
	if p.Data.Returns {
		text = fmt.Sprintf("goes back to what %s had, and what was written since then is put aside", p.To)
		then = ". A box without one stays on what it runs"
	}
	if len(p.Data.Boxes) == 0 {
		return fmt.Sprintf("%s. No box is known to have a copy of what %s had%s", text, p.To, then)
	}
	return fmt.Sprintf("%s. A copy of what %s had, at most %s old, may still be on %s%s", text, p.To,
		screen.Short(now.Sub(p.Data.Oldest)), names(p.Data.Boxes), then)
}

// count counts boxes, or names the one.
func count(boxes []contract.Label) string {
	if len(boxes) == 1 {
		return string(boxes[0])
	}
	return fmt.Sprintf("%d boxes", len(boxes))
}

func reaches(p fleet.Proposal) string {
	switch {
	case len(p.Reaches) > 0:
		return boxes(labels(p.Reaches), maxNamed)
	case p.Follow() > 0:
		return "no box for now"
	}
	return "nobody: " + nobody(p)
}

// nobody says that no box follows a channel, and which ones are followed.
func nobody(p fleet.Proposal) string {
	var others []string
	for _, ch := range p.Followed {
		if ch == p.Channel {
			return "no box has reported yet"
		}
		others = append(others, string(ch))
	}
	if len(others) == 0 {
		return fmt.Sprintf("no box follows %s. To change that: sluice set %[1]s=%s", p.Component, p.Channel)
	}
	return fmt.Sprintf("no box follows %s on %s, only on %s", p.Component, p.Channel, strings.Join(others, ", "))
}

func begins(p fleet.Proposal, t terms) string {
	windows := p.Effects.Group(func(e fleet.Effect) []string {
		if e.Window == "" {
			return nil
		}
		return []string{e.Window}
	})
	text := "at once"
	switch {
	case t.urgent && len(windows) == 0:
		return "at once, whatever their windows"
	case len(windows) == 1 && p.AllOf(windows[0].Boxes) && len(p.Changes) == 0:
		return "only in the window " + windows[0].Items[0]
	case p.Spread > 0:
		text = fmt.Sprintf("one after the other, within %s", screen.Exact(p.Spread))
	}
	for _, w := range windows {
		what := count(w.Boxes)
		if t.urgent { // it is for values
			what = "installs and removals on " + what
		} else if len(p.Changes) > 0 { // they know it at once
			what = "the services of " + what
		}
		text += fmt.Sprintf("; %s only in the window %s", what, w.Items[0])
	}
	return text
}

// schedule prints which box begins when.
func schedule(page *screen.Page, slots []fleet.Slot, at contract.Time) {
	t := screen.Table{Columns: []screen.Column{{Title: "BOX", Gives: true}, {Title: "BEGINS"}}}
	for _, s := range slots {
		t.Rows = append(t.Rows, screen.Row{Cells: []string{string(s.Label), s.At.Local().Format("15:04:05 MST")}})
	}
	if len(slots) > 0 {
		page.Table(t)
	}
	page.Line(screen.Plain, "To do exactly this, run the same command now, with -at %s instead of -plan.", at)
}
