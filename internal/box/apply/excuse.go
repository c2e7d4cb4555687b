package apply

import (
	"context"
	"slices"

	"sluice/internal/box/node"
	"sluice/internal/box/probe"
	"sluice/internal/contract"
)

// recordExcused keeps what the journal knows of probes that decided nothing, for the time after the soak.
func (r *roll) recordExcused() error {
	if len(r.journal.Failing) == 0 {
		return r.State.DropExcused()
	}
	// Also if only units are in the list: without a record, a result that is unproved excuses every probe.
	probes := slices.DeleteFunc(slices.Clone(r.journal.Failing), r.target.Manifest.Ships)
	return r.State.SaveExcused(r.journal.Target, probes)
}

// endExcuses asks the probes that the good build is excused from. One that passes counts from then on, also after the
// next boot. The caller holds the lock.
func (a *Applier) endExcuses(ctx context.Context, good node.Build, applied contract.Applied) error {
	var left []string
	ended := false
	for _, target := range probe.Targets(good.Manifest, good.Set) {
		if !a.State.Excused(applied, target.Probe) {
			continue
		}
		running, err := target.Running(ctx, a.Manager)
		if err == nil && !running.None() && a.askOnce(ctx, target.Probe) == nil {
			ended = true
			continue
		}
		left = append(left, target.String())
	}
	if !ended {
		return nil
	}
	return a.State.SaveExcused(applied.Build, left)
}
