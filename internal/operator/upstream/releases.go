// Package upstream downloads a vendor's public releases, and checks them against the vendor's signature.
package upstream

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/proxy"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// Names of a public release, below <base>/ and <base>/<tag>/.
const (
	LatestFile = "latest.txt"
	sumsFile   = "SHA256SUMS"
	sigSuffix  = ".minisig"
)

// Limits of a public release.
const (
	maxLatest  = 256     // bytes of latest.txt
	maxSums    = 1 << 20 // bytes of SHA256SUMS
	maxSig     = 4 << 10 // bytes of its signature
	headerTime = 30 * time.Second
)

// Releases are the public releases of a vendor. The vendor's key is trusted. The server
// that has the files is not.
type Releases struct {
	Base   string // URL
	Vendor VendorKey
	Cache  string // folder for downloads, until they are mirrored; an interrupted one is resumed
	// Progress gets how many of all bytes of one asset are there.
	Progress func(asset string, done, total int64)

	client *http.Client
	lock   *durable.Lock // on the release that this run downloads
}

// OpenReleases checks the URL of the releases and reads the vendor's key.
func OpenReleases(base, vendorKey string) (*Releases, error) {
	u, err := url.Parse(base)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, outcome.Config("-releases (or SLUICE_RELEASES) must be like https://releases.example.com/router")
	}
	if vendorKey == "" {
		return nil, outcome.Config("no vendor's key given: use -vendor-key FILE, or set SLUICE_VENDOR_KEY")
	}
	key, err := ReadVendorKey(vendorKey)
	if err != nil {
		return nil, err
	}
	cache, err := os.UserCacheDir() // not /tmp: others could write there
	if err != nil {
		return nil, outcome.Config("no folder for downloads: set HOME or XDG_CACHE_HOME: %w", err)
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DialContext = (&net.Dialer{Timeout: headerTime}).DialContext
	transport.ResponseHeaderTimeout = headerTime
	transport.DisableCompression = true
	base = strings.TrimSuffix(base, "/")
	// Each URL has its own folder, because two vendors may use the same tags.
	return &Releases{Base: base, Vendor: key, Cache: filepath.Join(cache, "sluice", "releases",
		string(contract.Sum([]byte(base)))), Progress: func(string, int64, int64) {},
		client: &http.Client{Transport: store.Patient{RoundTripper: proxy.FromEnvironment().Transport(transport)}}}, nil
}

// version returns the version that a vendor's tag stands for. A tag may begin with a v.
func version(tag string) (contract.Version, error) {
	v, err := contract.Parse[contract.Version](strings.TrimPrefix(tag, "v"))
	if err != nil {
		return v, outcome.Refuse(reason.BadBundle, "%q can't be the tag of a release: %w", tag, err)
	}
	return v, nil
}

// Latest returns the tag of the newest release.
func (r *Releases) Latest(ctx context.Context) (string, error) {
	data, err := r.get(ctx, LatestFile, maxLatest)
	if store.IsNotExist(err) {
		return "", outcome.Config("%s has no %s: use -version V", r.Base, LatestFile)
	}
	if err != nil {
		return "", err
	}
	tag := strings.TrimSpace(string(data))
	_, err = version(tag)
	return tag, err
}

// Sums holds the digests of a release's assets by name, which the vendor has signed.
type Sums struct {
	Tag     string
	Version contract.Version
	digests map[string]contract.Digest
}

// Sums reads and checks the digests of one version, whose tag may begin with a v.
func (r *Releases) Sums(ctx context.Context, tag string) (Sums, error) {
	v, err := version(tag)
	if err != nil {
		return Sums{}, err
	}
	tags := []string{tag}
	if !strings.HasPrefix(tag, "v") {
		tags = []string{"v" + tag, tag}
	}
	for _, tag := range tags {
		data, err := r.get(ctx, tag+"/"+sumsFile, maxSums)
		if store.IsNotExist(err) {
			continue
		}
		if err != nil {
			return Sums{}, err
		}
		sig, err := r.get(ctx, tag+"/"+sumsFile+sigSuffix, maxSig)
		if store.IsNotExist(err) {
			return Sums{}, outcome.Refuse(reason.BadSignature,
				"release %s has no %s%s, so nobody can check it: ask its vendor", tag, sumsFile, sigSuffix)
		}
		if err != nil {
			return Sums{}, err
		}
		if err := r.Vendor.Verify(data, sig); err != nil {
			return Sums{}, fmt.Errorf("%w: %s of release %s. Nothing was promoted. Check that SLUICE_VENDOR_KEY is the right "+
				"key; if it is, somebody has changed the file", err, sumsFile, tag)
		}
		digests, err := parseSums(data)
		if err != nil {
			return Sums{}, outcome.Refuse(reason.BadBundle, "%s of release %s: %w", sumsFile, tag, err)
		}
		return Sums{tag, v, digests}, nil
	}
	return Sums{}, outcome.Refuse(reason.NoArtifact, "%s has no release %s", r.Base, tag)
}

var sumsLine = regexp.MustCompile(`^([0-9a-f]{64}) [ *]([A-Za-z0-9][A-Za-z0-9._-]{0,254})$`)

// parseSums reads what sha256sum(1) writes.
func parseSums(data []byte) (map[string]contract.Digest, error) {
	out := map[string]contract.Digest{}
	lines := bufio.NewScanner(bytes.NewReader(data))
	for lines.Scan() {
		m := sumsLine.FindStringSubmatch(lines.Text())
		if m == nil {
			return nil, fmt.Errorf("%q is not a line with a digest and a name", lines.Text())
		}
		if other, twice := out[m[2]]; twice && other != contract.Digest(m[1]) {
			return nil, fmt.Errorf("%q has two digests", m[2])
		}
		out[m[2]] = contract.Digest(m[1])
	}
	return out, lines.Err()
}

// Bundles returns the platforms that a release has bundles for, by component.
func (s Sums) Bundles() map[contract.Component][]contract.Platform {
	out := map[contract.Component][]contract.Platform{}
	for _, name := range slices.Sorted(maps.Keys(s.digests)) {
		if c, p, ok := s.bundle(name); ok {
			out[c] = append(out[c], p)
		}
	}
	return out
}

// bundle returns the component and platform in the name of an asset.
func (s Sums) bundle(name string) (contract.Component, contract.Platform, bool) {
	first, rest, _ := strings.Cut(name, "_"+string(s.Version)+"_")
	c, cerr := contract.Parse[contract.Component](first)
	p, perr := contract.Parse[contract.Platform](strings.TrimSuffix(rest, bundle.Suffix))
	return c, p, cerr == nil && perr == nil && repo.AssetName(c, s.Version, p) == name
}

// Matches reports whether a channel has this release of a component for all these platforms.
func (s Sums) Matches(r contract.Release, c contract.Component, platforms []contract.Platform) bool {
	return r.Version == s.Version && !slices.ContainsFunc(platforms, func(p contract.Platform) bool {
		return r.Artifacts[p].SHA256 != s.digests[repo.AssetName(c, s.Version, p)]
	})
}

// Ingest downloads the bundles of a component for some platforms, and checks them
// against the digests that the vendor signed. It resumes earlier downloads. It copies
// nothing to the store yet.
func (r *Releases) Ingest(ctx context.Context, s Sums, c contract.Component, platforms []contract.Platform,
	now time.Time) (repo.Upload, error) {
	if err := r.own(ctx, s.Tag); err != nil {
		return repo.Upload{}, err
	}
	for _, p := range platforms { // before anything is downloaded
		if _, there := s.digests[repo.AssetName(c, s.Version, p)]; !there {
			return repo.Upload{}, outcome.Refuse(reason.NoArtifact, "release %s has no %s: ask its vendor, or promote "+
				"only other platforms with -platform", s.Tag, repo.AssetName(c, s.Version, p))
		}
	}
	var files []string
	for _, p := range platforms {
		file, err := r.download(ctx, s, repo.AssetName(c, s.Version, p))
		if err != nil {
			return repo.Upload{}, err
		}
		files = append(files, file)
	}
	plan, err := repo.ReadBundles(files, now)
	if err != nil {
		return plan, err
	}
	if plan.Component != c || plan.Release.Version != s.Version {
		return plan, outcome.Refuse(reason.BadBundle, "the bundles of %s %s contain %s %s: ask the vendor", c,
			s.Version, plan.Component, plan.Release.Version)
	}
	for _, p := range platforms {
		name := repo.AssetName(c, s.Version, p)
		a, there := plan.Release.Artifacts[p]
		if !there {
			return plan, outcome.Refuse(reason.BadBundle, "%s is not for platform %s: ask the vendor", name, p)
		}
		if a.SHA256 != s.digests[name] {
			return plan, outcome.Refuse(reason.DigestMismatch, "%s has changed on this machine since it was checked", name)
		}
	}
	plan.Release.Source = "release:" + s.Tag
	return plan, nil
}

// own locks the downloads of a release until this run ends. Two runs would write the
// same file.
func (r *Releases) own(ctx context.Context, tag string) error {
	if r.lock != nil {
		return nil
	}
	if err := os.MkdirAll(r.Cache, 0o700); err != nil {
		return err
	}
	now, cancel := context.WithCancel(ctx)
	cancel() // don't wait for another run
	lock, err := durable.Acquire(now, filepath.Join(r.Cache, tag+".lock"))
	if err != nil {
		return outcome.Defer(reason.IO, "another run is downloading release %s: %w", tag, err)
	}
	r.lock = lock
	return nil
}

// Forget removes the downloads of a release. They are in the store now.
func (r *Releases) Forget(s Sums) error { return os.RemoveAll(filepath.Join(r.Cache, s.Tag)) }

// download fetches one asset. The file is named .unverified until its digest is right.
func (r *Releases) download(ctx context.Context, s Sums, name string) (string, error) {
	path := filepath.Join(r.Cache, s.Tag, name)
	if digest, err := digestOf(path); err == nil && digest == s.digests[name] {
		return path, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	part, err := os.OpenFile(path+".unverified", os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return "", err
	}
	defer part.Close()
	if err := r.receive(ctx, s.Tag+"/"+name, name, part); err != nil {
		return "", err
	}
	digest, err := digestOf(part.Name())
	if err != nil {
		return "", err
	}
	if digest != s.digests[name] {
		return "", errors.Join(outcome.Refuse(reason.DigestMismatch,
			"%s of release %s is not the file that its vendor signed (it is %s, not %s). Nothing was promoted. Try again; "+
				"if this stays so, tell the vendor", name, s.Tag, digest, s.digests[name]),
			os.Remove(part.Name())) // to resume it would keep the wrong bytes
	}
	return path, os.Rename(part.Name(), path)
}

func digestOf(path string) (contract.Digest, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	digest, _, err := contract.SumOf(f)
	return digest, err
}

// receive downloads the missing end of an asset.
func (r *Releases) receive(ctx context.Context, rel, name string, part *os.File) error {
	have, err := part.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	a, err := r.ask(ctx, rel, have)
	if store.IsNotExist(err) {
		return outcome.Refuse(reason.NoArtifact, "%s is signed, but %s does not have it: ask the vendor", name, r.Base)
	}
	if err != nil {
		return err
	}
	defer a.Body.Close()
	switch a.StatusCode {
	case http.StatusRequestedRangeNotSatisfiable: // nothing is missing
		return nil
	case http.StatusOK: // the server ignored the range, and begins at the first byte
		have = 0
		if err = part.Truncate(0); err == nil {
			_, err = part.Seek(0, io.SeekStart)
		}
		if err != nil {
			return err
		}
	}
	total := have + a.ContentLength
	if a.ContentLength < 0 {
		return outcome.Defer(reason.Store, "%s does not send the length of %s", r.Base, name)
	}
	if total > repo.MaxAsset {
		return outcome.Refuse(reason.BadBundle, "%s has %d bytes, but the limit is %d", name, total, repo.MaxAsset)
	}
	body := &repo.Meter{Reader: a.Body, N: have, Report: func(done int64) { r.Progress(name, done, total) }}
	var disk *fs.PathError
	if _, err := io.Copy(part, body); errors.As(err, &disk) {
		return err
	} else if err != nil {
		return outcome.Defer(reason.Store, "%s stopped after %d of %d bytes: %w. Run this again to continue", name, body.N,
			total, err)
	}
	return part.Sync()
}

// get reads a whole small file.
func (r *Releases) get(ctx context.Context, rel string, limit int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*headerTime)
	defer cancel()
	a, err := r.ask(ctx, rel, 0)
	if err != nil {
		return nil, err
	}
	defer a.Body.Close()
	data, err := io.ReadAll(io.LimitReader(a.Body, limit+1))
	if err != nil {
		return nil, outcome.Defer(reason.Store, "reading %s/%s: %w", r.Base, rel, err)
	}
	if int64(len(data)) > limit {
		return nil, outcome.Refuse(reason.BadBundle, "%s/%s is over %d bytes", r.Base, rel, limit)
	}
	return data, nil
}

func (r *Releases) ask(ctx context.Context, rel string, offset int64) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.Base+"/"+rel, nil)
	if err != nil {
		return nil, err
	}
	if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	a, err := r.client.Do(req)
	if err != nil {
		return nil, outcome.Defer(reason.Store, "%w", err)
	}
	switch {
	case a.StatusCode == http.StatusOK, offset > 0 &&
		(a.StatusCode == http.StatusPartialContent || a.StatusCode == http.StatusRequestedRangeNotSatisfiable):
		return a, nil
	case a.StatusCode == http.StatusNotFound:
		err = &fs.PathError{Op: "reading", Path: r.Base + "/" + rel, Err: fs.ErrNotExist}
	case a.StatusCode >= 500, a.StatusCode == http.StatusTooManyRequests:
		err = outcome.Defer(reason.Store, "%s/%s: %s", r.Base, rel, a.Status)
	default:
		err = fmt.Errorf("%s/%s: %s", r.Base, rel, a.Status)
	}
	a.Body.Close()
	return nil, err
}
