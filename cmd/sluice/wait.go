package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/ui/screen"
)

// defaultWait is how long -wait waits for the boxes.
const defaultWait = 30 * time.Minute

// A guard follows the boxes of a promote, and rolls it back once too many have failed.
type guard struct {
	wait      bool
	haltAfter int // accepted boxes; 0: it only watches
	timeout   time.Duration
	urgent    bool        // going back, boxes don't wait until they may update
	rolls     fleet.Parts // because of a new setup
	repeats   bool        // the command asks for what was promoted before it
}

// flags adds the flags of a guard. least is the lowest -halt-after that the verb accepts.
func (g *guard) flags(set *flag.FlagSet, least int, help string) {
	set.BoolVar(&g.wait, "wait", false, "follow the boxes until all have finished; exit 1 if one failed")
	set.DurationVar(&g.timeout, "timeout", defaultWait, "how long -wait and -halt-after follow the boxes")
	set.Func("halt-after", help, func(s string) (err error) {
		if g.haltAfter, err = strconv.Atoi(s); err != nil || g.haltAfter < least {
			return fmt.Errorf("%q must be a number of boxes, at least 1", s)
		}
		if g.haltAfter == 0 { // it may be the mistake of a script
			tell("warning: with -halt-after 0, nothing halts this promote")
		}
		return nil
	})
}

func (g *guard) check() error {
	if g.timeout <= 0 {
		return outcome.Usage("-timeout %s: it must be positive", g.timeout)
	}
	return nil
}

// follows reports whether the command is to wait for the boxes.
func (g *guard) follows() bool { return g.wait || g.haltAfter > 0 }

// followAgain is for a command that finds promoted what it asks for. A script that tries again must hear how that has
// ended on the boxes, and not that there was nothing to do.
func (g *guard) followAgain(ctx context.Context, o *operator, op *fleet.Operator, p fleet.Shown) error {
	g.repeats = true
	return g.follow(ctx, o, op, []fleet.Shown{p})
}

// follow waits for the boxes of all promotes at once.
func (g *guard) follow(ctx context.Context, o *operator, op *fleet.Operator, promoted []fleet.Shown) error {
	limited, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	var all []*fleet.Followed
	for _, p := range promoted {
		all = append(all, &fleet.Followed{Shown: p, Rolls: g.rolls})
		if g.haltAfter > 0 && !g.mayHalt(p.Pointer) {
			program.Eprintf("warning: %s was promoted before, so -halt-after only tells of failures, and rolls nothing back\n",
				release(p.Pointer))
		}
	}
	view, told, ends := screen.NewLive(os.Stderr), "", make([]error, len(all))
	defer func(tell func(string)) { op.Tell = tell }(op.Tell)
	op.Tell = func(text string) { told = text } // nothing else may print there
	op.Follow(limited, all, g.haltAfter, func() {
		_ = view.Draw(func(page *screen.Page) { // who can't read it can still wait
			for _, f := range all {
				waiting(page, f, time.Now())
			}
			if told != "" {
				page.Line(screen.Plain, "%s", told)
			}
		})
		told = ""
		for i, f := range all { // at once: others may take long
			if ends[i] == nil && g.halts(f) {
				ends[i] = g.halt(ctx, o, op, f)
			}
		}
	})
	for i, f := range all {
		if n := f.Tally.Held; n > 0 {
			program.Eprintf("Held by their owners: %d boxes. They take this after 'sluice resume' there.\n", n)
		}
		if !view.Window().Moves { // otherwise they are there already
			needy(f.Tally.Rows)
		}
		if ends[i] == nil {
			ends[i] = g.ended(ctx, o, f)
		}
	}
	return errors.Join(ends...)
}

// needy prints the rows that need a person.
func needy(all []fleet.Row) {
	rows := slices.DeleteFunc(slices.Clone(all), func(r fleet.Row) bool { return !r.NeedsPerson() })
	if len(rows) > 0 {
		page := screen.On(os.Stderr)
		page.Table(boxTable(fleet.Troubles(rows), all, time.Now()))
		_ = page.Print(os.Stderr)
	}
}

// mayHalt reports whether failures roll a promote back. Boxes can't send a channel back any further than to
// what the promote has replaced: a captured one says that it failed, whatever was promoted.
func (g *guard) mayHalt(p contract.Pointer) bool {
	return g.haltAfter > 0 && !g.repeats && p.Payload.Audit[0].From != string(p.Payload.Current.Version)
}

// halts reports whether a promote is to be rolled back.
func (g *guard) halts(f *fleet.Followed) bool {
	return g.mayHalt(f.Pointer) && f.Err == nil && f.Tally.Proven >= g.haltAfter
}

// halt rolls a promote back. It returns an error in any case: the promote has failed.
func (g *guard) halt(ctx context.Context, o *operator, op *fleet.Operator, f *fleet.Followed) error {
	back, err := op.Rollback(ctx, f.Shown,
		fleet.Return{To: fleet.Back(f.Pointer, f.Tally.Rows), Urgent: g.urgent})
	if err != nil {
		return fmt.Errorf("%s: %s failed, and rolling back failed too: %w%s", release(f.Pointer), howMany(f.Tally.Failed),
			err, g.unguarded(o, f.Pointer))
	}
	return fmt.Errorf("halted: %s failed to update to %s; %s is current again", howMany(f.Tally.Failed),
		release(f.Pointer), back.Payload.Current.Version)
}

func howMany(n int) string { return english.Plural(n, "box", "boxes") }

// release names what a pointer promotes.
func release(p contract.Pointer) string {
	return what(p.Target(), string(p.Payload.Current.Version))
}

// ended returns an error unless all boxes have taken a promote. If some may yet fail, it says that nobody looks.
func (g *guard) ended(ctx context.Context, o *operator, f *fleet.Followed) error {
	err := g.failure(ctx, o, f)
	finished := f.Err == nil && len(f.Tally.Rows) > 0 && f.Tally.Left+f.Tally.Lost == 0
	if err == nil || finished {
		return err
	}
	if errors.Is(err, fleet.ErrSuperseded) {
		return fmt.Errorf("%w. This command does not watch the new one: see 'sluice status -watch'", err)
	}
	return fmt.Errorf("%w%s", err, g.unguarded(o, f.Pointer))
}

// failure returns why not all boxes have taken a promote.
func (g *guard) failure(ctx context.Context, o *operator, f *fleet.Followed) error {
	late := func(format string, args ...any) error {
		return &outcome.Error{Outcome: outcome.Deferred, Code: reason.Late, Err: fmt.Errorf(format, args...)}
	}
	what, n := release(f.Pointer), f.Tally
	switch {
	case ctx.Err() != nil && !f.Over:
		return fmt.Errorf("nobody watches any more, and %s stays promoted", what)
	case f.Err != nil:
		return f.Err
	case len(n.Rows) == 0:
		return fmt.Errorf("%s: no box follows this channel", what)
	case n.Failed > 0 && n.Failed == n.Down:
		return fmt.Errorf("%s: a service is down with it on %s. To go back: %s", what, howMany(n.Down),
			o.rollbackCommand(f.Target()))
	case n.Failed > 0 && f.Component == layout.Box:
		return fmt.Errorf("%s did not take what changes: what was there before stays", howMany(n.Failed))
	case n.Failed > 0:
		return fmt.Errorf("%s failed to update to %s", howMany(n.Failed), what)
	case n.Lost > 0:
		return late("%s can't be heard, and may have failed to update to %s", howMany(n.Lost), what)
	case n.Left > 0:
		return late("%s did not finish %s within %s", howMany(n.Left), what, screen.Exact(g.timeout))
	}
	return nil
}

// unguarded says how to go on watching.
func (g *guard) unguarded(o *operator, p contract.Pointer) string {
	if !g.mayHalt(p) {
		return ". See 'sluice status -watch'"
	}
	flags := []string{"-halt-after", strconv.Itoa(g.haltAfter)}
	if g.urgent {
		flags = append(flags, "-now")
	}
	return ". Nobody rolls it back now if boxes fail. To guard it again: " + o.rollbackCommand(p.Target(), flags...)
}

// rollbackCommand returns the command line that rolls a target back.
func (o *operator) rollbackCommand(t contract.Target, flags ...string) string {
	args := aimed(t, append([]string{"sluice", "rollback", string(t.Component)}, flags...)...)
	if o.deployment != "" {
		args = append(args, "-deployment", o.deployment)
	}
	return strings.Join(args, " ")
}

// resume takes up the guard of a promote again, which somebody has stopped.
func (g *guard) resume(ctx context.Context, o *operator, op *fleet.Operator, p fleet.Shown) error {
	if len(p.Payload.Audit) == 0 || p.Payload.Audit[0].Action != "promote" {
		return outcome.Usage("the last change of %s on %s was no promote: there is nothing to halt", p.Component, p.Channel)
	}
	rows, err := op.Status(ctx)
	if err != nil {
		return err
	}
	if err := op.Propose(ctx, p, p.Payload.Current, contract.One, rows).CanHalt(g.haltAfter); err != nil {
		return err
	}
	if p.Component == layout.Box && len(p.Payload.History) > 0 {
		back, err := op.ProposeBack(ctx, p, fleet.Return{}, rows, true)
		if err != nil {
			return err
		}
		g.rolls = back.Rolls // a setup has changed what going back from it would
	}
	return g.follow(ctx, o, op, []fleet.Shown{p})
}

// waiting shows how far the boxes have come with a promote. Where nothing can be drawn again, it is one
// line, which only changes when a box has come further.
func waiting(page *screen.Page, f *fleet.Followed, now time.Time) {
	what, n, p := release(f.Pointer), f.Tally, f.Pointer
	if !page.Moves {
		page.Line(screen.Plain, "%s: %s", what, n)
		for _, same := range fleet.Troubles(slices.DeleteFunc(n.InOrder(p), func(r fleet.Row) bool { return !r.Blocked() })) {
			page.Line(screen.Plain, "%s: %s", names(same), same[0].Note())
		}
		return
	}
	left := ""
	if d := n.Remaining(p, now); d > 0 {
		left = ", about " + screen.Short(d) + " left"
	}
	page.Line(screen.Strong, "%s%s", what, left)
	page.Line(screen.Plain, "%s", n)
	t := screen.Table{Most: noteLines, Columns: []screen.Column{{Title: "BOX", Gives: true}, {Title: "STATE", Toned: true},
		{Title: "", Gives: true}}}
	for _, r := range n.InOrder(p) {
		row := screen.Row{Tone: tones[r.Verdict().Health], Cells: []string{boxName(r), string(r.State), ""}}
		switch begins := r.Begins(p); {
		case r.Verdict().Health == fleet.Healthy:
			continue
		case r.Verdict().Health == fleet.NeedsPerson, r.Blocked():
			row.Notes = []string{r.Note()}
		case r.Code() == reason.Spread && begins.After(now):
			row.Cells[2] = "begins " + screen.When(begins, now)
		case r.Code() == reason.Spread:
			row.Cells[2] = "begins now"
		default:
			row.Cells[2] = r.Note()
		}
		t.Rows = append(t.Rows, row)
	}
	if len(t.Rows) > 0 {
		page.Table(t)
	}
}
