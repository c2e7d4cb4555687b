package graph

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// A State is how one node ended in a walk.
type State string

// The states.
const (
	Done    State = "done"    // its up or down was run, and succeeded
	Already State = "skipped" // its effect was there already
	Failure State = "failed"
	Blocked State = "blocked" // a node that it waits for did not succeed
)

// A Report is one node's end in a walk.
type Report struct {
	Ref   Ref
	State State
	Err   error // of failed and blocked
}

// A Walk is a walk's surroundings.
type Walk struct {
	// Before is told of each change before it is made.
	Before func(label string)
	// FirstFailure ends the walk there: what comes after is blocked. Going
	// forward there is no use in doing more; going back, all that can be done is.
	FirstFailure bool
}

// Change takes down every node that is not wanted, dependants first, and then
// brings up every wanted one, dependencies first, except those that are for
// Finish. One attempt a node, one report a node. What does not depend on a
// failed node still runs.
func (d *Dag) Change(ctx context.Context, w Walk) []Report {
	return d.up(ctx, w, false, d.down(ctx, w, false, nil))
}

// Finish does the rest, once Change has succeeded: the late nodes come up, and
// then the last ones go down.
func (d *Dag) Finish(ctx context.Context, w Walk) []Report {
	return d.down(ctx, w, true, d.up(ctx, w, true, nil))
}

func (d *Dag) up(ctx context.Context, w Walk, late bool, reports []Report) []Report {
	for _, g := range d.groups {
		if g.wanted && g.late == late {
			reports = append(reports, d.run(ctx, w, g, d.missing, reports)...)
		}
	}
	return reports
}

func (d *Dag) down(ctx context.Context, w Walk, last bool, reports []Report) []Report {
	for _, g := range slices.Backward(d.groups) {
		if !g.wanted && g.last == last {
			reports = append(reports, d.run(ctx, w, g, d.standing, reports)...)
		}
	}
	return reports
}

// missing returns a node that ref needs and that did not come up.
func (d *Dag) missing(ref Ref) Ref {
	for _, need := range d.nodes[ref].Needs {
		if d.Wanted(need) && !d.ended[need] {
			return need
		}
	}
	return ""
}

// standing returns a node that needs ref and did not go down.
func (d *Dag) standing(ref Ref) Ref {
	for other, n := range d.nodes {
		if !d.Wanted(other) && !d.ended[other] && slices.Contains(n.Needs, ref) {
			return other
		}
	}
	return ""
}

// run takes one group up or down, except those members that wait for a node in vain.
func (d *Dag) run(ctx context.Context, w Walk, g *group, waitsFor func(Ref) Ref, before []Report) []Report {
	var reports []Report
	end := func(s State, err error, refs ...Ref) {
		for _, ref := range refs {
			reports = append(reports, Report{ref, s, err})
			d.ended[ref] = s == Done || s == Already
		}
	}
	var todo []Ref
	for _, m := range g.members {
		blocker, check := waitsFor(m), d.nodes[m].Check
		switch {
		case w.FirstFailure && Err(before) != nil:
			end(Blocked, errors.New("the walk has ended before it"), m)
		case blocker != "":
			end(Blocked, fmt.Errorf("waits for %s", blocker), m)
		case ctx.Err() != nil:
			end(Blocked, ctx.Err(), m)
		case g.wanted && check != nil && check(ctx).There():
			end(Already, nil, m)
		default:
			todo = append(todo, m)
		}
	}
	if len(todo) == 0 {
		return reports
	}
	if err := d.change(ctx, w, g, todo); err != nil {
		end(Failure, err, todo...)
	} else {
		end(Done, nil, todo...)
	}
	return reports
}

func (d *Dag) change(ctx context.Context, w Walk, g *group, todo []Ref) error {
	if w.Before != nil {
		w.Before(g.label())
	}
	n := d.nodes[todo[0]]
	if n.Batch != nil {
		if do := pick(g.wanted, n.Batch.Up, n.Batch.Down); do != nil {
			return do(ctx, todo)
		}
		return nil
	}
	if do := pick(g.wanted, n.Up, n.Down); do != nil {
		return do(ctx)
	}
	return nil
}

func pick[F any](wanted bool, up, down F) F {
	if wanted {
		return up
	}
	return down
}

// Err joins what went wrong in a walk; nil if every node succeeded. Blocked
// nodes are only told of where nothing failed.
func Err(reports []Report) error {
	var failed, blocked []error
	for _, r := range reports {
		switch r.State {
		case Failure:
			failed = append(failed, fmt.Errorf("%s: %w", r.Ref, r.Err))
		case Blocked:
			blocked = append(blocked, fmt.Errorf("%s: %w", r.Ref, r.Err))
		}
	}
	if len(failed) > 0 {
		return errors.Join(failed...)
	}
	return errors.Join(blocked...)
}
