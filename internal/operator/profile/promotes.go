package profile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

func (h *Home) seenFile(c contract.Component) string { return h.Path("seen", string(c)+".json") }

// Seen returns the newest promotes of a component that this machine knows of. Without a record, those of the deployment
// file apply until there is a newer trust document.
func (h *Home) Seen(c contract.Component) (*contract.Seen, error) {
	first, err := trust.Accepted(h.Deployment.Trust.Encode())
	if err != nil {
		return nil, err
	}
	out := h.Deployment.Floors.Seen(c, first.Number)
	if h.Dir != "" {
		var own contract.Seen
		data, err := durable.ReadFile(h.seenFile(c), contract.MaxRecord)
		if err == nil {
			err = contract.Spoken.DecodeRecord(data, &own)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%q: %w", h.seenFile(c), err)
		}
		for ch, w := range own.Channels {
			if !w.PromotedAt.Before(out.Channels[ch].PromotedAt.Time) {
				out.Channels[ch] = w
			}
		}
	}
	return &out, nil
}

// RememberPromote remembers a promote, if it is newer than the high-water mark that is valid under set.
func (h *Home) RememberPromote(ctx context.Context, set trust.Set, p trust.Pointer) error {
	if h.Dir == "" {
		return nil
	}
	release, err := h.Lock(ctx)
	if err != nil {
		return err
	}
	defer release()
	// A key for one target can sign anything there, so nothing is learned from its promotes.
	if _, err := h.CheckVersions(p.Pointer, !set.Delegated(p.Target(), p.Water().Vouched)); err != nil {
		return err
	}
	seen, err := h.Seen(p.Component)
	if err != nil {
		return err
	}
	valid := set.Counting(p.Component, seen)
	last := valid.Channels[p.Channel]
	mark := p.Water()
	if last.PromotedAt.After(mark.PromotedAt.Time) || last.PromotedAt.Equal(mark.PromotedAt.Time) &&
		last.Trust == mark.Trust {
		return nil
	}
	valid.Channels[p.Channel] = mark
	return userfile.Disk.WriteFile(h.seenFile(p.Component), contract.EncodeRecord(*valid), 0o600)
}

func (h *Home) versionsFile(t contract.Target, platform contract.Platform) string {
	return h.Path("seen", string(t.Component), string(t.Channel), string(platform))
}

// readVersions returns what a file of versions has; nothing if there is none.
func readVersions(path string) (contract.Versions, error) {
	known := contract.Versions{Schema: contract.One}
	data, err := durable.ReadFile(path, contract.MaxRecord)
	if err == nil {
		err = contract.Spoken.DecodeRecord(data, &known)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return known, fmt.Errorf("%q: %w", path, err)
	}
	return known, nil
}

// SignedManifest returns the digest of the manifest with which this machine has seen a version promoted.
func (h *Home) SignedManifest(t contract.Target, platform contract.Platform, v contract.Version) (contract.Digest,
	bool) {
	if h.Dir == "" {
		return "", false
	}
	known, _ := readVersions(h.versionsFile(t, platform)) // know tells of a damaged one
	return known.Versions.Find(v)
}

// CheckVersions compares the releases of a pointer with what this machine knows of their versions on that channel: a
// version never changes. Other bytes that are signed under a known version point to a stolen key. It returns the
// versions that are new here, and remembers them if it is told to.
func (h *Home) CheckVersions(p contract.Pointer, remember bool) (fresh []contract.Version, _ error) {
	if h.Dir == "" {
		return nil, nil
	}
	releases := append(slices.Clone(p.Payload.History), p.Payload.Current)
	platforms := map[contract.Platform]bool{}
	for _, r := range releases {
		for platform := range r.Artifacts {
			platforms[platform] = true
		}
	}
	for platform := range platforms {
		path := h.versionsFile(p.Target(), platform)
		known, err := readVersions(path)
		if err != nil {
			return nil, err
		}
		changed := false // its length tells nothing: a full log loses its oldest entry
		for _, r := range releases {
			a, there := r.Artifacts[platform]
			digest, before := known.Versions.Find(r.Version)
			switch {
			case there && before && digest != a.ManifestSHA256:
				return nil, outcome.Refuse(reason.Mutated,
					"%s for %s is signed with other bytes than before (manifest %s, now %s). "+
						"A version never changes: give your new build another one. If nobody has, a trusted key is "+
						"compromised: see 'A key is stolen' in the guide", r.Version, platform, digest, a.ManifestSHA256)
			case there && !before:
				known.Versions = known.Versions.With(r.Version, a.ManifestSHA256, func(contract.Version) bool { return false })
				changed = true
				if !slices.Contains(fresh, r.Version) {
					fresh = append(fresh, r.Version)
				}
			}
		}
		if remember && changed {
			if err := errors.Join(userfile.Disk.Mkdir(filepath.Dir(path), 0o700),
				userfile.Disk.WriteFile(path, contract.EncodeRecord(known), 0o600)); err != nil {
				return nil, err
			}
		}
	}
	return fresh, nil
}

// Targets returns the channels that this machine has seen a promote of.
func (h *Home) Targets() ([]contract.Target, error) {
	var out []contract.Target
	for t := range h.Deployment.Floors {
		out = append(out, t)
	}
	if h.Dir == "" {
		return out, nil
	}
	files, err := filepath.Glob(h.Path("seen", "*.json"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		c, err := contract.Parse[contract.Component](strings.TrimSuffix(filepath.Base(file), ".json"))
		if err != nil {
			continue
		}
		seen, err := h.Seen(c)
		if err != nil {
			return nil, err
		}
		for ch := range seen.Channels {
			if t := (contract.Target{Component: c, Channel: ch}); !slices.Contains(out, t) {
				out = append(out, t)
			}
		}
	}
	return out, nil
}
