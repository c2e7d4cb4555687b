package verb

import (
	"context"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/upstream"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A Vendor publishes signed releases.
type Vendor struct {
	URL       string
	KeyFile   string
	Version   string              // "": the newest, unless the channel has it or has gone back from it
	Platforms []contract.Platform // none: those of the boxes
}

func (v Vendor) uploads(ctx context.Context, u Update, p *Plan, progress Progress) ([]repo.Upload, error) {
	releases, err := upstream.OpenReleases(v.URL, v.KeyFile)
	if err != nil {
		return nil, err
	}
	tag := v.Version
	if tag == "" {
		if tag, err = releases.Latest(ctx); err != nil {
			return nil, err
		}
	}
	sums, err := releases.Sums(ctx, tag)
	if err != nil {
		return nil, err
	}
	components := slices.Sorted(maps.Keys(sums.Bundles()))
	if u.Component != "" {
		components = []contract.Component{u.Component}
	}
	if len(components) == 0 {
		return nil, outcome.Refuse(reason.NoArtifact, "release %s has no bundles: ask its vendor", sums.Tag)
	}
	var uploads []repo.Upload
	for _, c := range components {
		platforms, err := v.platforms(ctx, p.snapshot, sums, c)
		if err != nil {
			return nil, err
		}
		if skipped, err := v.skips(ctx, p, contract.Target{Component: c, Channel: u.Channel}, sums, platforms); err != nil {
			return nil, err
		} else if skipped {
			continue
		}
		upload, err := download(ctx, releases, sums, c, platforms, progress)
		if err != nil {
			return nil, err
		}
		uploads = append(uploads, upload)
	}
	p.finish = func() error { return releases.Forget(sums) }
	return uploads, nil
}

// skips reports whether the newest release needs no promote: a timer may ask for it every night.
func (v Vendor) skips(ctx context.Context, p *Plan, t contract.Target, sums upstream.Sums,
	platforms []contract.Platform) (bool, error) {
	if v.Version != "" {
		return false, nil
	}
	head, err := p.snapshot.Head(ctx, t)
	switch {
	case err != nil:
		return false, err
	case head.WentBack(sums.Version):
		p.skip(head, RolledBack, "%s was rolled back from %s on %s: to promote it again, add -version %[2]s.", t.Component,
			sums.Version, t.Channel)
	case p.Rollout.changesNothing(head, sums.Matches(head.Payload.Current, t.Component, platforms), p.snapshot.Now()):
		p.skip(head, Unchanged, "%s is %s on %s already, the newest release.", t.Component, sums.Version, t.Channel)
	default:
		return false, nil
	}
	return true, nil
}

// download gets the bundles of a component, and shows the progress of each.
func download(ctx context.Context, releases *upstream.Releases, sums upstream.Sums, c contract.Component,
	platforms []contract.Platform, progress Progress) (repo.Upload, error) {
	var report func(done, total int64)
	end := func() {}
	current := ""
	releases.Progress = func(asset string, done, total int64) {
		if asset != current {
			end()
			report, end = progress.Copy(asset)
			current = asset
		}
		report(done, total)
	}
	defer func() { end() }()
	return releases.Ingest(ctx, sums, c, platforms, time.Now())
}

// platforms returns those that a component is promoted for.
func (v Vendor) platforms(ctx context.Context, s *repo.Snapshot, sums upstream.Sums, c contract.Component) (
	[]contract.Platform, error) {
	if len(v.Platforms) > 0 {
		return v.Platforms, nil
	}
	offered := sums.Bundles()[c]
	if slices.Contains(offered, contract.Any) {
		return []contract.Platform{contract.Any}, nil
	}
	needed, err := NeededPlatforms(ctx, s, c)
	switch {
	case err != nil || len(needed) > 0:
		return needed, err
	case len(offered) == 0:
		return nil, outcome.Refuse(reason.NoArtifact, "release %s has no bundle of %s", sums.Tag, c)
	}
	return offered, nil
}

// forgotten is how long a box may be silent before its platform is left out of NeededPlatforms.
const forgotten = 30 * 24 * time.Hour

// NeededPlatforms returns the platforms of the boxes that follow a component, or of all boxes
// if none does. It is empty if no box has reported yet.
func NeededPlatforms(ctx context.Context, s *repo.Snapshot, c contract.Component) ([]contract.Platform, error) {
	beats, err := s.TrustedHeartbeats(ctx)
	if err != nil {
		return nil, err
	}
	var followers, all []contract.Platform
	for _, b := range beats {
		if age, _ := b.Age(s.Now()); b.Err != nil || age > forgotten {
			continue
		}
		all = append(all, b.Platform)
		if _, follows := b.Components[c]; follows {
			followers = append(followers, b.Platform)
		}
	}
	if len(followers) > 0 {
		all = followers
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}
