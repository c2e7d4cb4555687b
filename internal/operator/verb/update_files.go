package verb

import (
	"context"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// Files are bundles on this machine: one version, with a file for each platform. They are promoted also if the channel
// has them already, so that boxes which have given up try again: but not in the middle of their own rollout.
type Files struct {
	Paths     []string
	Platforms []contract.Platform // for which there must be one
	IfNew     bool                // not if the channel has the release, or has had it. So a timer can promote them
}

func (f Files) uploads(ctx context.Context, u Update, p *Plan, _ Progress) ([]repo.Upload, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var reading sync.WaitGroup // a large bundle takes as long to read as a fleet to list
	reading.Go(func() { p.snapshot.ReadAhead(ctx) })
	defer reading.Wait()
	upload, err := repo.ReadBundles(f.Paths, p.snapshot.Now())
	if err == nil {
		err = f.check(upload, u.Component)
	}
	if err != nil {
		cancel()
		return nil, outcome.About(outcome.InputBundles, err)
	}
	reading.Wait() // a snapshot is for one goroutine at a time
	head, err := p.snapshot.Head(ctx, contract.Target{Component: upload.Component, Channel: u.Channel})
	if err == nil && (f.IfNew && skipUnlessNew(p, head, upload.Release) || skipIfUnderWay(ctx, p, head, upload.Release)) {
		return nil, nil
	}
	return []repo.Upload{upload}, nil // if the pointer can't be read, the plan says so
}

// skipUnlessNew skips a release that the channel has, or from which an operator has gone on or back.
func skipUnlessNew(p *Plan, head repo.Head, release contract.Release) (skipped bool) {
	same := repo.ReleaseDigest(head.Payload.Current) == repo.ReleaseDigest(release)
	switch {
	case p.Rollout.changesNothing(head, same, p.snapshot.Now()):
		p.skip(head, Unchanged, "%s is %s on %s already.", head.Component, release.Version, head.Channel)
	case head.Audited(release.Version) && head.Payload.Current.Version != release.Version:
		p.skip(head, RolledBack, "%s %s was on %s before: to promote it again, leave out -if-new.", head.Component,
			release.Version, head.Channel)
	default:
		return false
	}
	return true
}

// skipIfUnderWay skips a release whose rollout runs or is paused. A command that was interrupted is given again, and a
// new promote would end the pause, and try the release on other witnesses before the first have answered.
func skipIfUnderWay(ctx context.Context, p *Plan, head repo.Head, release contract.Release) (skipped bool) {
	s := p.snapshot
	if !status.HasRollout(head.Pointer) || p.Rollout.allAtOnce() {
		return false
	}
	same := repo.ReleaseDigest(head.Payload.Current) == repo.ReleaseDigest(release)
	if !p.Rollout.changesNothing(head, same, s.Now()) {
		return false
	}
	rows, err := s.Rows(ctx)
	if err != nil {
		return false // the promote reads them too, and tells of this
	}
	rollout, err := s.Rollout(ctx, head.Pointer, rows)
	if err != nil || rollout.State != status.RolloutRunning && !head.Rollout().Paused() {
		return false
	}
	p.skip(head, Unchanged, "%s is promoted already: %s.", status.ReleaseName(head.Pointer), rollout.Describe(s.Now()))
	return true
}

func (f Files) check(upload repo.Upload, want contract.Component) error {
	if upload.Component == layout.Box {
		return outcome.Guide("component box is what boxes run: change it with 'sluice set'")
	}
	if want != "" && want != upload.Component {
		return outcome.Usage("the bundle is for component %s, not for %s", upload.Component, want)
	}
	for _, name := range f.Platforms {
		if _, there := upload.Release.Artifacts[name]; !there {
			return outcome.Usage("none of the bundles is for platform %s", name)
		}
	}
	return nil
}
