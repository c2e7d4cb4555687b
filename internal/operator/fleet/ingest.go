package fleet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/klauspost/compress/zstd"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// A Plan is a release whose bundles were checked, but are not in the store yet.
type Plan struct {
	Component contract.Component
	Release   contract.Release
	Manifest  contract.Step // the newest version of a manifest among the bundles
	files     map[contract.Platform]string
	declares  contract.Manifest // of one of the bundles: they hardly differ
}

// Read checks bundles of one version, one for each platform.
func Read(files []string, now time.Time) (Plan, error) {
	p := Plan{Release: contract.Release{Artifacts: map[contract.Platform]contract.Artifact{}, Source: "file",
		ReleasedAt: contract.At(now)}, files: map[contract.Platform]string{}}
	for _, file := range files {
		info, err := bundle.InspectFile(file)
		if st, serr := os.Stat(file); serr == nil && st.IsDir() {
			return p, outcome.Guide("%q is a folder: make a bundle of it first, with 'sluice bundle %[1]s'", file)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return p, explain(file, "'sluice bundle DIR' makes a bundle", err)
		}
		if errors.Is(err, zstd.ErrMagicMismatch) {
			return p, outcome.Guide("%q is no bundle: 'sluice bundle DIR' makes one", file)
		}
		if err != nil {
			return p, outcome.Refuse(reason.BadBundle, "%w", err)
		}
		m := info.Manifest
		if p.Component == "" {
			p.Component, p.Release.Version = m.Component, m.Version
		}
		if m.Component != p.Component || m.Version != p.Release.Version {
			return p, outcome.Usage("%q is %s %s, but the first bundle is %s %s: promote one version at a time", file,
				m.Component, m.Version, p.Component, p.Release.Version)
		}
		if other, twice := p.files[m.Platform]; twice {
			return p, outcome.Usage("%q and %q are both for platform %s", other, file, m.Platform)
		}
		p.files[m.Platform] = file
		p.Manifest = p.Manifest.Max(m.Schema)
		p.declares = m
		p.Release.Artifacts[m.Platform] = contract.Artifact{Key: contract.BootstrapKey(m.Component, m.Version,
			assetName(m.Component, m.Version, m.Platform)),
			Size: info.Size, SHA256: info.SHA256, TarSize: info.TarSize, ManifestSHA256: info.ManifestSHA256}
	}
	return p, nil
}

// Mirror copies the bundles of a plan to the store, except those that are there
// already. If the store has other bytes under the same version, Mirror fails: a version
// never changes. It tells progress how many of all bytes are done.
func (p Plan) Mirror(ctx context.Context, s store.Store, progress func(done, total int64)) error {
	var done, total int64
	for _, a := range p.Release.Artifacts {
		total += a.Size
	}
	for platform, file := range p.files {
		a := p.Release.Artifacts[platform]
		if err := MirrorFile(ctx, s, file, a, func(n int64) { progress(done+n, total) }); err != nil {
			return err
		}
		done += a.Size
		progress(done, total)
	}
	return nil
}

// Keep copies the bundles of a plan again that somebody has removed since they were mirrored: no pointer
// named them yet. The caller has promoted the plan, so from now on nobody removes them.
func (p Plan) Keep(ctx context.Context, s store.Store) error {
	for platform, a := range p.Release.Artifacts {
		body, err := s.Open(ctx, a.Key, 0)
		if err == nil {
			err = body.Close()
		} else if file := p.files[platform]; store.IsNotExist(err) && file != "" {
			err = MirrorFile(ctx, s, file, a, func(int64) {})
		}
		if err != nil {
			return fmt.Errorf("%s %s is promoted, but boxes may not get it: promote it again: %w", p.Component,
				p.Release.Version, err)
		}
	}
	return nil
}

// MirrorFile copies a bundle to the store, if it is not there yet.
func MirrorFile(ctx context.Context, s store.Store, file string, a contract.Artifact, progress func(int64)) error {
	same, err := present(ctx, s, a)
	if same || err != nil {
		return err
	}
	if err := unchanged(ctx, s, a); err != nil {
		return err
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = s.Put(ctx, a.Key, &meter{f, 0, progress}, a.Size, store.Condition{IfNone: true})
	if errors.Is(err, store.ErrConflict) { // another operator promotes the same
		if same, err := present(ctx, s, a); same || err != nil {
			return err
		}
	}
	return err
}

// present reports whether the store has exactly this artifact.
func present(ctx context.Context, s store.Store, a contract.Artifact) (bool, error) {
	body, err := s.Open(ctx, a.Key, 0)
	if store.IsNotExist(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer body.Close()
	if body.Size != a.Size { // whoever writes to the store could keep us reading for ever
		return false, outcome.Refuse(reason.Mutated,
			"%q is already in the store with another size (%d there, %d here): a version "+
				"never changes, release a new one", filepath.Dir(a.Key), body.Size, a.Size)
	}
	digest, size, err := contract.SumOf(body)
	if err != nil {
		return false, fmt.Errorf("comparing %q of %s: %w", a.Key, s, err)
	}
	if size != a.Size || digest != a.SHA256 {
		return false, outcome.Refuse(reason.Mutated,
			"%q is already in the store with other bytes (%s there, %s here): a version never changes, release a new one",
			filepath.Dir(a.Key), digest, a.SHA256)
	}
	return true, nil
}

// meter reports how many bytes were read.
type meter struct {
	io.Reader
	n    int64
	tell func(int64)
}

func (m *meter) Read(p []byte) (int, error) {
	n, err := m.Reader.Read(p)
	m.n += int64(n)
	m.tell(m.n)
	return n, err
}

// ReadAt reads what does not count yet: its reader is a file.
func (m *meter) ReadAt(p []byte, at int64) (int, error) { return m.Reader.(io.ReaderAt).ReadAt(p, at) }

// Seek is for an upload that begins again: its reader is a file.
func (m *meter) Seek(offset int64, whence int) (int64, error) {
	n, err := m.Reader.(io.Seeker).Seek(offset, whence)
	m.n = n
	return n, err
}
