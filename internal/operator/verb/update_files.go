package verb

import (
	"context"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
)

// Files are bundles on this machine: one version, with a file for each platform. They are promoted also if the channel
// has them already, so that boxes which have given up try again.
type Files struct {
	Paths     []string
	Platforms []contract.Platform // for which there must be one
}

func (f Files) uploads(ctx context.Context, u Update, p *Plan, _ Progress) ([]repo.Upload, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var reading sync.WaitGroup // a large bundle takes as long to read as a fleet to list
	reading.Go(func() { _, _ = p.snapshot.TrustedHeartbeats(ctx) })
	defer reading.Wait()
	upload, err := repo.ReadBundles(f.Paths, p.snapshot.Now())
	if err == nil {
		err = f.check(upload, u.Component)
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return []repo.Upload{upload}, nil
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
