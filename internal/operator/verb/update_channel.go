package verb

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/internal/trust"
)

// OtherChannel is what another channel has now. Its bundles are in the store already.
type OtherChannel struct {
	Channel contract.Channel
	// With MinAge a timer can run the update. Then this machine must have found the release on the other channel for that
	// long, an accepted box must be healthy on it there, none may have failed it, and no operator may have gone back from
	// it.
	MinAge *time.Duration
}

func (from OtherChannel) uploads(ctx context.Context, u Update, p *Plan, _ Progress) ([]repo.Upload, error) {
	s := p.snapshot
	source, err := from.head(ctx, s, u)
	if err != nil {
		return nil, err
	}
	head, err := s.Head(ctx, contract.Target{Component: u.Component, Channel: u.Channel})
	if err != nil {
		return nil, err
	}
	release := source.Payload.Current
	same := repo.ReleaseDigest(head.Payload.Current) == repo.ReleaseDigest(release)
	if u.Rollout.changesNothing(head, same, s.Now()) {
		p.skip(head, Unchanged, "%s is %s on %s already, as on %s.", u.Component, release.Version, u.Channel, from.Channel)
		return nil, nil
	}
	rows, err := s.Rows(ctx)
	if err == nil {
		var rollout status.Rollout
		rollout, err = s.Rollout(ctx, source.Pointer, rows)
		record := status.RecordOf(source.Pointer, rows, rollout.Evidence)
		p.source = &record
	}
	if err != nil && from.MinAge != nil {
		return nil, err
	}
	if from.MinAge != nil {
		if err := skipUnlessProven(ctx, p, source, head, *from.MinAge); err != nil || len(p.Skips) > 0 {
			return nil, err
		}
	}
	upload := repo.Upload{Component: u.Component, Release: release}
	for platform, artifact := range release.Artifacts {
		m, err := s.Manifest(ctx, contract.Release{Artifacts: map[contract.Platform]contract.Artifact{platform: artifact}})
		if err != nil {
			return nil, fmt.Errorf("%s %s for %s: %w", u.Component, release.Version, platform, err)
		}
		upload.ManifestVersion = upload.ManifestVersion.Max(m.Schema)
		upload.Declares = m
	}
	return []repo.Upload{upload}, nil
}

// head returns the pointer of the other channel.
func (from OtherChannel) head(ctx context.Context, s *repo.Snapshot, u Update) (repo.Head, error) {
	if u.Component == layout.Box {
		return repo.Head{}, outcome.Guide("-from is for releases: to change what boxes run, use 'sluice set'")
	}
	if from.Channel == u.Channel {
		return repo.Head{}, outcome.Usage("-from %s: the release would go to that channel, too. Give another one with "+
			"-channel", from.Channel)
	}
	target := contract.Target{Component: u.Component, Channel: from.Channel}
	head, err := s.Head(ctx, target)
	switch {
	case err != nil:
		return head, err
	case head.PromotedAt.IsZero():
		err := s.NotPromoted(ctx, target)
		var unknown *outcome.Explained
		if errors.As(err, &unknown) && unknown.Input == outcome.InputChannel {
			unknown.Input = outcome.InputFrom
		}
		return head, err
	}
	// An attacker who can write to the store may replay what was withdrawn.
	return head, trust.Expired(target, head.Payload.ExpiresAt, contract.At(s.Now()))
}

// skipUnlessProven skips a release that may not go from source to head unattended.
func skipUnlessProven(ctx context.Context, p *Plan, source, head repo.Head, minAge time.Duration) error {
	s := p.snapshot
	version := source.Payload.Current.Version
	if s.Delegated(source) { // a thief with that key could choose the times, too
		return outcome.Config("%s %s was promoted with a key that is only for channel %s, so it can't decide what %s "+
			"gets: promote it without -min-age", source.Component, version, source.Channel, head.Channel)
	}
	first, err := since(ctx, s, source)
	if err != nil {
		return err
	}
	switch due := first.Add(minAge); {
	case len(p.source.Failed) > 0:
		p.skip(head, FailedThere, "%s: it is not promoted to %s.", failedOn(source.Component, version, *p.source),
			head.Channel)
	case source.Rollout().Paused():
		p.skip(head, FailedThere, "%s is paused: it is not promoted to %s.", status.ReleaseName(source.Pointer), head.Channel)
	case due.After(s.Now()):
		p.skip(head, TooYoung, "%s is %s on %s only since %s, as far as this machine knows: it can be promoted to %s from "+
			"%s on.", source.Component, version, source.Channel, first.Format(time.RFC3339), head.Channel,
			due.Format(time.RFC3339))
	case head.WentBack(version):
		p.skip(head, RolledBack, "%s was rolled back from %s on %s: to promote it again, leave out -min-age.",
			source.Component, version, head.Channel)
	case len(p.source.Healthy) == 0:
		p.skip(head, Unproven, "No accepted box is healthy on %s, so nothing says that it works: it is not promoted to %s. "+
			"See 'sluice status %s %s'.", status.ReleaseName(source.Pointer), head.Channel, source.Component, source.Channel)
	}
	return nil
}

func failedOn(c contract.Component, version contract.Version, record status.Record) string {
	return fmt.Sprintf("%s %s has failed on channel %s, on %s", c, version, record.Channel, status.Some(record.Failed))
}

// CurrentFile has since when this machine has found the current releases on their channels.
const CurrentFile = "current.json"

// since returns when the current release came to the channel. Promoting it again changes nothing. It is never before
// this machine first found it there: the signed times may be those of a thief, which an operator has signed again
// since.
func since(ctx context.Context, s *repo.Snapshot, head repo.Head) (contract.Time, error) {
	if s.Home.Dir == "" {
		return contract.Time{}, outcome.Config("-min-age counts from when this machine first saw the release, and it " +
			"remembers nothing: run 'sluice join' first")
	}
	at := head.PromotedAt
	for _, a := range head.Payload.Audit {
		if a.To != string(head.Payload.Current.Version) {
			break
		}
		at = a.At
	}
	release, err := s.Home.Lock(ctx)
	if err != nil {
		return at, err
	}
	defer release()
	last, err := s.Home.Ages(CurrentFile)
	if err != nil {
		return at, err
	}
	here := head.Target().String() + "/"
	current := here + string(repo.ReleaseDigest(head.Payload.Current))
	releases := []string{}
	for name := range last.Since { // one for each target
		if !strings.HasPrefix(name, here) {
			releases = append(releases, name)
		}
	}
	next := profile.Aged(last, append(releases, current), contract.At(s.Now()))
	if found := next.Since[current]; found.After(at.Time) {
		at = found
	}
	return at, userfile.Disk.WriteFile(s.Home.Path(CurrentFile), next.Encode(), 0o600)
}
