package verb

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/status"
)

// Update promotes a release.
type Update struct {
	Source    Source
	Component contract.Component // "": that of the files, or all of a vendor's release
	Channel   contract.Channel
	Rollout   Rollout
	Replace   bool // also in the place of a pointer that is not trusted
	Brief     bool // only the plan's warnings are shown: see forecast.Request
}

// A Source is where releases come from: Files, Vendor or OtherChannel.
type Source interface {
	// uploads returns what is to be promoted, and notes in the plan what is not.
	uploads(ctx context.Context, u Update, p *Plan, progress Progress) ([]repo.Upload, error)
}

// CanaryChannel is the channel on which releases are expected first.
const CanaryChannel contract.Channel = "canary"

// Check returns what is wrong with the request, without looking at the store.
func (u Update) Check() error { return u.Rollout.check() }

// Plan reads the releases, and finds out what their promote does.
func (u Update) Plan(ctx context.Context, s *repo.Snapshot, progress Progress) (*Plan, error) {
	if err := u.Check(); err != nil {
		return nil, err
	}
	if u.Replace {
		s = s.Replacing()
	}
	p := newPlan(s, u.Rollout)
	uploads, err := u.Source.uploads(ctx, u, p, progress)
	if err != nil || len(uploads) == 0 {
		return p, err
	}
	if err := p.useRows(s.Rows(ctx)); err != nil {
		return nil, err
	}
	if err := forecast.CheckDeadlock(ctx, s, uploads, u.Channel, p.rows); err != nil {
		return nil, err
	}
	for _, upload := range uploads {
		target := contract.Target{Component: upload.Component, Channel: u.Channel}
		if err := s.Signs(target); err != nil {
			return nil, err
		}
		heads, errs := s.Heads(ctx, target, contract.Target{Component: upload.Component, Channel: CanaryChannel})
		if errs[0] != nil {
			return nil, errs[0]
		}
		step, err := p.propose(ctx, heads[0], p.rows, anyBox, forecast.Request{Upload: upload, Brief: u.Brief})
		if err != nil {
			return nil, err
		}
		if err := p.checkReaders(ctx, step); err != nil {
			return nil, err
		}
		step.Warnings = append(releaseWarnings(upload, heads[0], heads[1], errs[1]), step.Warnings...)
		step.Source = p.source
		step.Warnings = slices.Concat(p.olderWarnings(ctx, upload.Release, heads[0]), step.Warnings,
			p.failedElsewhere(target, upload.Release.Version))
	}
	return p, p.checkGuard(p.Proposals()...)
}

func anyBox(*status.Row) bool { return true }

// releaseWarnings say what is unusual about a release, given what is on its channel and on the canary's.
func releaseWarnings(upload repo.Upload, head, canary repo.Head, canaryErr error) (warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	version := upload.Release.Version
	what := fmt.Sprintf("%s %s", upload.Component, version)
	switch {
	case canaryErr != nil: // only this depends on it
		warn("can't tell whether %s was on channel %s: %s", what, CanaryChannel, canaryErr)
	case canary.PromotedAt.IsZero(), head.Channel == CanaryChannel:
	case canary.WentBack(version):
		warn("%s was rolled back on channel %s", what, CanaryChannel)
	case canary.Had(version):
	case !canary.Audited(version):
		warn("%s was never on channel %s", what, CanaryChannel)
	case len(canary.Payload.History) < contract.MaxHistory: // otherwise it may only be old
		warn("%s was given up on channel %s: see 'sluice history %s'", what, CanaryChannel, upload.Component)
	}
	for _, platform := range slices.Sorted(maps.Keys(head.Payload.Current.Artifacts)) {
		if _, there := upload.Release.For(platform); !there && platform != contract.Any {
			warn("channel %s has a bundle for %s now, and then has none. To keep it, give a bundle for each platform",
				head.Channel, platform)
		}
	}
	if head.WentBack(version) {
		warn("%s was rolled back on channel %s", what, head.Channel)
	} else if head.Had(version) && head.Payload.Current.Version != version {
		warn("%s was on channel %s before", what, head.Channel)
	}
	return warnings
}
