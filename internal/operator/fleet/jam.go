package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A move is what boxes run of a component, and what they are to run.
type move struct {
	name       contract.Component
	runs, next contract.Version
	read       func(contract.Version) contract.Manifest
}

// jam returns an error if two components could only wait for each other. a can't go first, because its next
// release does not run with what b is now, and neither can b, because what a is now does not run with b's next one.
func jam(a, b move) error {
	if a.runs == "" || b.runs == "" || a.runs == a.next || b.runs == b.next {
		return nil
	}
	after, needs := a.read(a.next).Needs[b.name]
	if !needs || after.Has(b.runs) {
		return nil
	}
	now, needs := a.read(a.runs).Needs[b.name]
	if !needs || now.Has(b.next) {
		return nil
	}
	return outcome.Refuse(reason.Needs, "boxes run %[1]s %[2]s, which needs %[4]s %[5]s, and %[1]s %[3]s needs "+
		"%[4]s %[6]s: neither of the two could be updated first. Make a release of %[1]s that runs with both, and says so: "+
		`"needs": {"%[4]s": ["%[7]s", "%[8]s"]}`, a.name, a.runs, a.next, b.name, now, after, b.runs, b.next)
}

// Jammed returns an error if boxes could never take one of the plans, because it and another release could only wait
// for each other. rows are those of all boxes.
func (o *Operator) Jammed(ctx context.Context, plans []Plan, ch contract.Channel, rows []Row) error {
	planned := func(c contract.Component, on contract.Channel) (Plan, bool) {
		for _, p := range plans {
			if p.Component == c && on == ch {
				return p, true
			}
		}
		return Plan{}, false
	}
	for _, p := range plans {
		if err := o.mutual(ctx, p, ch, planned); err != nil {
			return err
		}
	}
	known := map[[3]string]contract.Manifest{}
	moving := func(r *Row) move {
		m := move{name: contract.Component(r.Component), runs: contract.Version(r.Running), next: contract.Version(r.Target)}
		plan, is := planned(m.name, contract.Channel(r.Channel))
		if is {
			m.next = plan.Release.Version
		}
		m.read = func(v contract.Version) contract.Manifest {
			if is && v == plan.Release.Version {
				return plan.declares
			}
			key := [...]string{r.Component, r.Channel, string(v)}
			if _, read := known[key]; !read {
				known[key] = o.released(ctx, r.pointer, v)
			}
			return known[key]
		}
		return m
	}
	boxes, seen, counts := map[string][]*Row{}, map[[5]string]bool{}, counting(rows)
	for i := range rows {
		if counts(rows[i]) {
			boxes[rows[i].Label] = append(boxes[rows[i].Label], &rows[i])
		}
	}
	for _, label := range slices.Sorted(maps.Keys(boxes)) {
		for _, own := range boxes[label] {
			if _, is := planned(contract.Component(own.Component), contract.Channel(own.Channel)); !is {
				continue
			}
			for _, other := range boxes[label] {
				key := [...]string{own.Component, own.Running, other.Component, other.Channel, other.Running}
				if seen[key] || own.Component == other.Component {
					continue
				}
				seen[key] = true
				a, b := moving(own), moving(other)
				if err := cmp.Or(jam(a, b), jam(b, a)); err != nil {
					return fmt.Errorf("%w. Such a box is %s", err, label)
				}
			}
		}
	}
	return nil
}

// mutual returns an error if a release needs a component that needs it: a new box could install neither.
func (o *Operator) mutual(ctx context.Context, p Plan, ch contract.Channel,
	planned func(contract.Component, contract.Channel) (Plan, bool)) error {
	for _, name := range slices.Sorted(maps.Keys(p.declares.Needs)) {
		other, is := planned(name, ch)
		if !is {
			shown, err := o.Look(ctx, contract.Target{Component: name, Channel: ch})
			if err != nil || shown.PromotedAt.IsZero() {
				continue // it may be on another channel, or come later
			}
			other.declares = o.released(ctx, &shown.Pointer, shown.Payload.Current.Version)
		}
		if _, back := other.declares.Needs[p.Component]; back {
			return outcome.Refuse(reason.Needs, "%s %s needs %s, and %[3]s needs %[1]s: a new box could install neither. Let "+
				"only one of them need the other", p.Component, p.Release.Version, name)
		}
	}
	return nil
}

// released returns the manifest of a version of a pointer. The zero value, which needs nothing, stands for one that
// can't be read.
func (o *Operator) released(ctx context.Context, p *contract.Pointer, v contract.Version) (m contract.Manifest) {
	if p == nil {
		return m
	}
	for _, r := range append([]contract.Release{p.Payload.Current}, p.Payload.History...) {
		if r.Version != v || len(r.Artifacts) == 0 {
			continue
		}
		m, err := o.manifest(ctx, r)
		if err != nil {
			o.Tell(fmt.Sprintf("warning: can't tell what %s %s needs: %s", p.Component, v, err))
		}
		return m
	}
	return m
}
