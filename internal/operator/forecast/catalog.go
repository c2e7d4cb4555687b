package forecast

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/impact"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
)

// A catalog reads the releases and setups that a plan is about, each of them once. A plan is advice, so what can't be
// read stops no promote: the plan then says that it is unsure.
type catalog struct {
	*repo.Snapshot
	local     map[string]string // files of bundles that are not in the store yet, by their keys
	skipUnits bool              // see Request.Brief

	pointers map[contract.Target]*contract.Pointer
	setups   map[contract.Version]contract.Setup
	releases map[contract.Digest]*impact.Build
	builds   map[buildKey]*build
}

func newCatalog(s *repo.Snapshot) *catalog {
	return &catalog{Snapshot: s, local: map[string]string{}, pointers: map[contract.Target]*contract.Pointer{},
		setups: map[contract.Version]contract.Setup{}, releases: map[contract.Digest]*impact.Build{},
		builds: map[buildKey]*build{}}
}

// pointer returns what is promoted on a channel; nil if nothing that boxes would take.
func (c *catalog) pointer(ctx context.Context, t contract.Target) *contract.Pointer {
	p, known := c.pointers[t]
	if known || !t.Channel.Valid() {
		return p
	}
	if head, err := c.Head(ctx, t); err == nil && !head.PromotedAt.IsZero() {
		p = &head.Pointer
	}
	c.pointers[t] = p
	return p
}

// setup reads a release of component box; nil if it can't be read.
func (c *catalog) setup(ctx context.Context, r contract.Release) contract.Setup {
	setup, known := c.setups[r.Version]
	if !known {
		var err error
		if setup, _, err = c.SetupOf(ctx, r); err != nil {
			c.Notice(fmt.Sprintf("warning: can't tell which values boxes have with %s %s: %s", layout.Box, r.Version, err))
		}
		c.setups[r.Version] = setup
	}
	return setup
}

// release returns the build that a release has for a platform, without values; nil if there is none, or it can't be
// read.
func (c *catalog) release(ctx context.Context, r contract.Release, platform string) *impact.Build {
	artifact, there := r.For(contract.Platform(platform))
	if !there {
		return nil
	}
	b, known := c.releases[artifact.ManifestSHA256]
	if known {
		return b
	}
	var m contract.Manifest
	if c.readBundle(ctx, artifact, func(r io.Reader) (err error) {
		m, err = bundle.Manifest(r, artifact.ManifestSHA256)
		return err
	}) {
		b = &impact.Build{Manifest: m, UnitFile: c.unitFiles(ctx, artifact)}
	}
	c.releases[artifact.ManifestSHA256] = b
	return b
}

// unitFiles returns a function that reads the unit files of a bundle on first use; nil if they are skipped.
func (c *catalog) unitFiles(ctx context.Context, artifact contract.Artifact) func(name string) []byte {
	if c.skipUnits && c.local[artifact.Key] == "" {
		return nil
	}
	all := sync.OnceValue(func() (files map[string][]byte) {
		c.readBundle(ctx, artifact, func(r io.Reader) (err error) {
			files, err = bundle.UnitFiles(r, artifact)
			return err
		})
		return files
	})
	return func(name string) []byte { return all()[name] }
}

// readBundle reports whether read succeeded, and tells the operator if not.
func (c *catalog) readBundle(ctx context.Context, artifact contract.Artifact, read func(io.Reader) error) bool {
	var body io.ReadCloser
	var err error
	if file := c.local[artifact.Key]; file != "" {
		body, err = os.Open(file)
	} else {
		body, err = c.Store.Open(ctx, artifact.Key, 0)
	}
	if err == nil {
		defer body.Close()
		err = read(body)
	}
	if err != nil {
		c.Notice(fmt.Sprintf("warning: can't tell what restarts with %q: %s", artifact.Key, err))
	}
	return err == nil
}

// A build is a release with the values of a box. Boxes with the same values share one.
type build struct {
	impact.Build
	values contract.Digest // of its environment; "" if it has none, or can't have one
	unfit  error           // why a box can't run it with these values
}

type buildKey struct {
	release *impact.Build
	values  string
}

// build returns a release with the values that a setup has for a box.
func (c *catalog) build(release *impact.Build, setup contract.Setup, label contract.Label) *build {
	key := buildKey{release: release}
	var values map[string]string
	if len(release.Manifest.Values) > 0 {
		values = setup.For(label).Values(release.Manifest.Component)
		key.values = fmt.Sprintf("%q", values)
	}
	b := c.builds[key]
	if b == nil {
		b = &build{Build: *release}
		b.Environment, b.values, b.unfit = release.Manifest.Environment(values)
		c.builds[key] = b
	}
	return b
}
