package repo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// ReleaseDigest says what a release is, whenever and from where it was promoted.
func ReleaseDigest(r contract.Release) contract.Digest {
	bundles := map[contract.Platform]contract.Digest{}
	for platform, a := range r.Artifacts {
		bundles[platform] = a.SHA256
	}
	return contract.Sum(contract.EncodeJSON([]any{r.Version, bundles}))
}

// A Upload is a release whose bundles were checked, but are not in the store yet.
type Upload struct {
	Component       contract.Component
	Release         contract.Release
	ManifestVersion contract.Step // the newest version of a manifest among the bundles
	Files           map[contract.Platform]string
	Declares        contract.Manifest // of one of the bundles: they hardly differ
}

// ReadBundles checks bundles of one version, one for each platform.
func ReadBundles(files []string, now time.Time) (Upload, error) {
	p := Upload{Release: contract.Release{Artifacts: map[contract.Platform]contract.Artifact{}, Source: "file",
		ReleasedAt: contract.At(now)}, Files: map[contract.Platform]string{}}
	for _, file := range files {
		info, err := bundle.InspectFile(file)
		if st, serr := os.Stat(file); serr == nil && st.IsDir() {
			return p, outcome.Guide("%q is a folder: make a bundle of it first, with 'sluice bundle %[1]s'", file)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return p, userfile.Explain(file, "'sluice bundle DIR' makes a bundle", err)
		}
		if errors.Is(err, zstd.ErrMagicMismatch) {
			return p, outcome.Guide("%q is no bundle: 'sluice bundle DIR' makes one", file)
		}
		if err != nil {
			return p, outcome.Refuse(reason.BadBundle, "%w", err)
		}
		m := info.Manifest
		if p.Component == "" {
			p.Component = m.Component
			p.Release.Version = m.Version
		}
		if m.Component != p.Component || m.Version != p.Release.Version {
			return p, outcome.Usage("%q is %s %s, but the first bundle is %s %s: promote one version at a time", file,
				m.Component, m.Version, p.Component, p.Release.Version)
		}
		if other, twice := p.Files[m.Platform]; twice {
			return p, outcome.Usage("%q and %q are both for platform %s", other, file, m.Platform)
		}
		p.Files[m.Platform] = file
		p.ManifestVersion = p.ManifestVersion.Max(m.Schema)
		p.Declares = m
		p.Release.Artifacts[m.Platform] = contract.Artifact{Key: contract.BootstrapKey(m.Component, m.Version,
			AssetName(m.Component, m.Version, m.Platform)),
			Size: info.Size, SHA256: info.SHA256, TarSize: info.TarSize, ManifestSHA256: info.ManifestSHA256}
	}
	return p, nil
}

// Mirror copies the bundles of a plan to the store, except those that are there
// already. If the store has other bytes under the same version, Mirror fails: a version
// never changes. It tells progress how many of all bytes are done.
func (u Upload) Mirror(ctx context.Context, s store.Store, progress func(done, total int64)) error {
	var done, total int64
	for _, a := range u.Release.Artifacts {
		total += a.Size
	}
	for platform, file := range u.Files {
		a := u.Release.Artifacts[platform]
		if err := MirrorFile(ctx, s, file, a, func(n int64) { progress(done+n, total) }); err != nil {
			return err
		}
		done += a.Size
		progress(done, total)
	}
	return nil
}

// Keep copies the bundles of a plan again that were removed since they were mirrored: no pointer named them yet. The
// caller has promoted the plan, so from now on nobody removes them.
func (u Upload) Keep(ctx context.Context, s store.Store) error {
	for platform, a := range u.Release.Artifacts {
		body, err := s.Open(ctx, a.Key, 0)
		if err == nil {
			err = body.Close()
		} else if file := u.Files[platform]; store.IsNotExist(err) && file != "" {
			err = MirrorFile(ctx, s, file, a, func(int64) {})
		}
		if err != nil {
			return fmt.Errorf("%s %s is promoted, but boxes may not get it: promote it again: %w", u.Component,
				u.Release.Version, err)
		}
	}
	return nil
}

// MirrorFile copies a bundle to the store, if it is not there yet.
func MirrorFile(ctx context.Context, s store.Store, file string, a contract.Artifact, progress func(int64)) error {
	same, err := Present(ctx, s, a)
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
	_, err = s.Put(ctx, a.Key, &Meter{f, 0, progress}, a.Size, store.Condition{IfNone: true})
	if errors.Is(err, store.ErrConflict) { // another operator promotes the same
		if same, err := Present(ctx, s, a); same || err != nil {
			return err
		}
	}
	return err
}

// Present reports whether the store has exactly this artifact.
func Present(ctx context.Context, s store.Store, a contract.Artifact) (bool, error) {
	body, err := s.Open(ctx, a.Key, 0)
	if store.IsNotExist(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer body.Close()
	if body.Size != a.Size { // a hostile store could keep us reading for ever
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

// Meter reports how many bytes were read.
type Meter struct {
	io.Reader
	N      int64
	Report func(int64)
}

func (m *Meter) Read(p []byte) (int, error) {
	n, err := m.Reader.Read(p)
	m.N += int64(n)
	m.Report(m.N)
	return n, err
}

// ReadAt reads bytes that are not verified yet: its reader is a file.
func (m *Meter) ReadAt(p []byte, at int64) (int, error) { return m.Reader.(io.ReaderAt).ReadAt(p, at) }

// Seek is for an upload that begins again: its reader is a file.
func (m *Meter) Seek(offset int64, whence int) (int64, error) {
	n, err := m.Reader.(io.Seeker).Seek(offset, whence)
	m.N = n
	return n, err
}

// MaxAsset is how many bytes a bundle may have.
const MaxAsset = 1 << 30

// DigestSuffix follows the key of a bundle that was removed: what it was, in the form of sha256sum(1).
const DigestSuffix = ".sha256"

const maxDigest = 1 << 10 // bytes of such an object

// AssetName returns the name of a bundle's file.
func AssetName(c contract.Component, v contract.Version, p contract.Platform) string {
	return fmt.Sprintf("%s_%s_%s%s", c, v, p, bundle.Suffix)
}

// unchanged returns an error if a bundle was removed from the store that had other bytes.
func unchanged(ctx context.Context, s store.Store, a contract.Artifact) error {
	was, err := s.Get(ctx, a.Key+DigestSuffix, maxDigest, "")
	if store.IsNotExist(err) {
		return nil
	}
	if err == nil && !strings.HasPrefix(string(was.Data), string(a.SHA256)+" ") {
		err = outcome.Refuse(reason.Mutated, "%q was in the store before, with other bytes (%s says which): a version "+
			"never changes, release a new one", a.Key, a.Key+DigestSuffix)
	}
	return err
}
