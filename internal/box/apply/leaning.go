package apply

import (
	"context"
	"fmt"

	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A component that needs this one has passed its gate with one build of it. Another one could break it, and nobody
// would have looked. So a roll takes those components through their own gates, too: their services start again with
// the new build, and it stays only if they come up, stay up, and answer their probes.

// A dependant is such a component, with what is needed to judge it.
type dependant struct {
	record.State
	build node.Build
}

// findDependants finds the components that run here and need this one.
func (r *roll) findDependants() error {
	if r.onlyRestarts { // they have proved themselves with this very build
		return nil
	}
	found, err := r.State.Dependants()
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	r.dependants = nil
	for _, d := range found {
		build, err := node.New(d.State, d.Manifest, d.Build)
		if err != nil { // its probes can't be asked, but its services can be watched
			r.report(err)
			build.Manifest.Gate.Probes = nil
		}
		r.dependants = append(r.dependants, dependant{d.State, build})
	}
	return nil
}

// alone returns an error while a component rolls that leans on this one, or the other way round. The caller holds
// host.lock, and opens the journal before it lets go.
func (r *roll) alone() error {
	if !r.revalues && !r.onlyRestarts { // then it stays the version that it was
		if err := r.State.Fits(r.target.Manifest); err != nil {
			return err
		}
	}
	busy, err := r.State.Busy(r.target.Manifest)
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	if busy != "" {
		return outcome.Defer(reason.Needs, "%s is being updated, and one of the two needs the other: this one is next", busy)
	}
	return r.findDependants()
}

// leaning returns a judge for each component that needs this one.
func (r *roll) leaning() []*judge {
	var out []*judge
	for _, d := range r.dependants {
		a := *r.Applier
		a.State = d.State
		// There is no other build of it: what failed before the roll fails for other reasons.
		o := &roll{Applier: &a, journal: r.journal, target: d.build, good: d.build, started: r.started}
		j := o.newJudge(d.build)
		j.units, j.needs = r.maker().Running(d.build), r.State.Name
		out = append(out, j)
	}
	return out
}

// told says which component a finding is about, if it is not the one that rolls.
func (j *judge) told(err error) error {
	if err == nil || j.needs == "" {
		return err
	}
	return fmt.Errorf("%s, which needs %s: %w", j.State.Name, j.needs, err)
}

// failingProbes are the probes of a build that fail now.
func (j *judge) failingProbes(ctx context.Context) (failing []string) {
	for _, p := range j.build.Manifest.Gate.Probes {
		if j.askStubbornly(ctx, p) != nil {
			failing = append(failing, p.String())
		}
	}
	return failing
}
