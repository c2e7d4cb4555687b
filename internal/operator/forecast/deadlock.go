package forecast

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// A move is what boxes run of a component, and what they are to run.
type move struct {
	name       contract.Component
	runs, next contract.Version
	read       func(contract.Version) contract.Manifest
}

// deadlock returns an error if two components could only wait for each other. a can't go first, because its next
// release does not run with what b is now, and neither can b, because what a is now does not run with b's next one.
func deadlock(a, b move) error {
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

// CheckDeadlock returns an error if boxes could never take one of the plans, because it and another release could only
// wait for each other. rows are those of all boxes.
func CheckDeadlock(ctx context.Context, s *repo.Snapshot, plans []repo.Upload, ch contract.Channel,
	rows []status.Row) error {
	planned := func(c contract.Component, on contract.Channel) (repo.Upload, bool) {
		for _, p := range plans {
			if p.Component == c && on == ch {
				return p, true
			}
		}
		return repo.Upload{}, false
	}
	for _, p := range plans {
		if err := checkCycle(ctx, s, p, ch, planned); err != nil {
			return err
		}
	}
	moving := func(r *status.Row) move {
		m := move{name: contract.Component(r.Component), runs: contract.Version(r.Running), next: contract.Version(r.Target)}
		plan, is := planned(m.name, contract.Channel(r.Channel))
		if is {
			m.next = plan.Release.Version
		}
		m.read = func(v contract.Version) contract.Manifest {
			if is && v == plan.Release.Version {
				return plan.Declares
			}
			return s.ManifestOf(ctx, r.Pointer, v)
		}
		return m
	}
	boxes := map[string][]*status.Row{}
	seen := map[[5]string]bool{}
	trusted := status.Trusted(rows)
	for i := range rows {
		if trusted(rows[i]) {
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
				a := moving(own)
				b := moving(other)
				if err := cmp.Or(deadlock(a, b), deadlock(b, a)); err != nil {
					return fmt.Errorf("%w. Such a box is %s", err, label)
				}
			}
		}
	}
	return nil
}

// checkCycle returns an error if a release needs a component that needs it: a new box could install neither.
func checkCycle(ctx context.Context, s *repo.Snapshot, u repo.Upload, ch contract.Channel,
	planned func(contract.Component, contract.Channel) (repo.Upload, bool)) error {
	for _, name := range slices.Sorted(maps.Keys(u.Declares.Needs)) {
		other, is := planned(name, ch)
		if !is {
			head, err := s.Head(ctx, contract.Target{Component: name, Channel: ch})
			if err != nil || head.PromotedAt.IsZero() {
				continue // it may be on another channel, or come later
			}
			other.Declares = s.ManifestOf(ctx, &head.Pointer, head.Payload.Current.Version)
		}
		if _, back := other.Declares.Needs[u.Component]; back {
			return outcome.Refuse(reason.Needs, "%s %s needs %s, and %[3]s needs %[1]s: a new box could install neither. Let "+
				"only one of them need the other", u.Component, u.Release.Version, name)
		}
	}
	return nil
}
