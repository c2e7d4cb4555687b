package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// followers are the heartbeats, and what follows from a setup that a box is about to take: between
// 'sluice set edge=stable' and its next word, it follows edge already. They come with the pointers of
// what they follow.
func (o *Operator) followers(ctx context.Context, beats []beat) pointers {
	shown := pointers{}
	o.show(ctx, shown, beats)
	setups, more := map[contract.Channel]contract.Setup{}, false
	for i, b := range beats {
		own, there := b.Components[layout.Box]
		ch := contract.Channel(own.Channel)
		p := shown[contract.Target{Component: layout.Box, Channel: ch}].pointer
		if b.err != nil || !there || p == nil || own.Held {
			continue
		}
		age, _ := b.age(o.Now())
		seen := observation{ComponentStatus: own, pointer: p, now: o.Now(), age: age, due: turn(p)}
		if s, _ := seen.describe(); s != Waiting && s != Rolling {
			continue
		}
		if _, known := setups[ch]; !known { // who can't read it sees what boxes report
			setups[ch], _, _ = o.SetupOf(ctx, p.Payload.Current)
		}
		all := maps.Clone(b.Components)
		for c, next := range setups[ch].For(b.Label).Components() {
			if _, reported := all[c]; !reported {
				all[c] = contract.ComponentStatus{Channel: string(next)}
			}
		}
		beats[i].Components, beats[i].setupDue, more = all, turn(p), true
	}
	if more {
		o.show(ctx, shown, beats)
	}
	return shown
}

// deciding returns the heartbeats that count for what is promoted: those of accepted boxes, or
// of all while nobody has accepted any. Whoever has an old deployment file can report, too.
func (o *Operator) deciding(ctx context.Context) ([]beat, error) {
	beats, err := o.heartbeats(ctx)
	accepted := slices.DeleteFunc(slices.Clone(beats), func(b beat) bool { return b.accepted.At.IsZero() })
	if len(accepted) > 0 {
		return accepted, err
	}
	return beats, err
}

// readable returns an error that names the boxes of a channel which can't read a
// pointer, or the manifests that it leads to. A box that can't read the current pointer
// either is not stranded by the new one, so it is not listed.
func (o *Operator) readable(ctx context.Context, old, p contract.Pointer, manifest contract.Step) error {
	step, member := p.Needs()
	if o.Strand {
		return nil
	}
	if had, _ := old.Needs(); !old.PromotedAt.IsZero() && had.Max(step) == had {
		step = contract.One
	}
	return o.stranded(ctx, func(b beat) bool {
		return b.Components[p.Component].Channel == string(p.Channel)
	}, needed{contract.PointerLadder, step, member}, needed{contract.ManifestLadder, manifest, "its bundle"})
}

// needed is a version that a box must be able to read, and why.
type needed struct {
	ladder  contract.Ladder
	step    contract.Step
	because string
}

// stranded returns an error that names the boxes which can't read what they need. Every
// build reads 1.0, so that needs no look at the store.
func (o *Operator) stranded(ctx context.Context, of func(beat) bool, needs ...needed) error {
	needs = slices.DeleteFunc(needs, func(n needed) bool { return n.step.Max(contract.One) == contract.One })
	if len(needs) == 0 {
		return nil
	}
	beats, err := o.deciding(ctx)
	if err != nil {
		return err
	}
	for _, n := range needs {
		var labels []string
		for _, b := range beats {
			if b.err == nil && of(b) && b.Speaks.Check(n.ladder, n.step) != nil {
				labels = append(labels, string(b.label))
			}
		}
		if len(labels) > 0 {
			return outcome.Refuse(reason.UpgradeNeeded,
				"these boxes are too old to read %s %s, which is needed because of %s: %s. Update component sluice there "+
					"first. With -strand they are left behind", n.ladder, n.step, n.because, strings.Join(labels, ", "))
		}
	}
	for _, b := range beats {
		if errors.Is(b.err, store.ErrTransient) {
			return fmt.Errorf("can't tell whether box %s can read this: %w. Try again, or leave that check out with -strand",
				b.label, b.err)
		}
		if b.err != nil {
			o.Tell(fmt.Sprintf("can't tell whether box %s can read this: %s", b.label, unreadable(b.err)))
		}
	}
	return nil
}
