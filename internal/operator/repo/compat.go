package repo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
)

// readable returns an error that names the boxes of a channel which can't read a
// pointer, or the manifests that it leads to. A box that can't read the current pointer
// either is not stranded by the new one, so it is not listed.
func (s *Snapshot) readable(ctx context.Context, old, p contract.Pointer, manifest contract.Step) error {
	step, member := p.Needs()
	if had, _ := old.Needs(); !old.PromotedAt.IsZero() && had.Max(step) == had {
		step = contract.One
	}
	return s.CheckBoxesRead(ctx, func(b status.Heartbeat) bool {
		return b.Components[p.Component].Channel == string(p.Channel)
	}, Requirement{contract.PointerLadder, step, member}, Requirement{contract.ManifestLadder, manifest, "its bundle"})
}

// CheckReadable returns an error that names the boxes of a channel which can read a pointer, and not the next.
func (s *Snapshot) CheckReadable(ctx context.Context, old, next contract.Pointer) error {
	return s.readable(ctx, old, next, contract.One)
}

// Requirement is a version that a box must be able to read, and why.
type Requirement struct {
	Ladder  contract.Ladder
	Step    contract.Step
	Because string
}

// CheckBoxesRead returns an error that names the boxes which can't read what they need. Every
// build reads 1.0, so that needs no look at the store.
func (s *Snapshot) CheckBoxesRead(ctx context.Context, of func(status.Heartbeat) bool, needs ...Requirement) error {
	needs = slices.DeleteFunc(needs, func(n Requirement) bool { return n.Step.Max(contract.One) == contract.One })
	if len(needs) == 0 {
		return nil
	}
	beats, err := s.TrustedHeartbeats(ctx)
	if err != nil {
		return err
	}
	for _, n := range needs {
		var labels []string
		for _, b := range beats {
			if b.Err == nil && of(b) && b.Speaks.Check(n.Ladder, n.Step) != nil {
				labels = append(labels, string(b.Box))
			}
		}
		if len(labels) > 0 {
			return outcome.Refuse(reason.UpgradeNeeded,
				"these boxes are too old to read %s %s, which is needed because of %s: %s. Update component sluice there "+
					"first. With -strand they are left behind", n.Ladder, n.Step, n.Because, strings.Join(labels, ", "))
		}
	}
	for _, b := range beats {
		if errors.Is(b.Err, store.ErrTransient) {
			return fmt.Errorf("can't tell whether box %s can read this: %w. Try again, or leave that check out with -strand",
				b.Box, b.Err)
		}
		if b.Err != nil {
			s.Notice(fmt.Sprintf("can't tell whether box %s can read this: %s", b.Box, status.UnreadableReason(b.Err)))
		}
	}
	return nil
}

// CheckUpload returns the error with which the promote of a plan would end, as far as that can be told without writing.
func (s *Snapshot) CheckUpload(ctx context.Context, head Head, plan Upload, strand bool) error {
	for platform := range plan.Files {
		artifact := plan.Release.Artifacts[platform]
		same, err := Present(ctx, s.Store, artifact)
		if err == nil && !same {
			err = unchanged(ctx, s.Store, artifact)
		}
		if err != nil {
			return err
		}
	}
	if strand {
		return nil
	}
	next := head.Pointer
	next.Payload.Current = plan.Release
	next.Payload.WithData = nil
	next.Payload.Rollout = nil
	return s.readable(ctx, head.Pointer, next, plan.ManifestVersion)
}
