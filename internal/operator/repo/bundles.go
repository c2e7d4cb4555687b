package repo

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// ReleasesOf returns the releases that a pointer names, the newest first.
func ReleasesOf(p *contract.Pointer) []contract.Release {
	if p == nil {
		return nil
	}
	return append([]contract.Release{p.Payload.Current}, p.Payload.History...)
}

// Unpack unpacks a release into an empty folder, if the store has what was signed. limit is in bytes.
func (s *Snapshot) Unpack(ctx context.Context, c contract.Component, r contract.Release, limit int64,
	dir string) error {
	a, _ := r.For(contract.Here())
	object, err := s.Store.Get(ctx, a.Key, limit, "")
	if err == nil && contract.Sum(object.Data) != a.SHA256 {
		err = outcome.Refuse(reason.DigestMismatch, "%q of %s is not what was signed: find out who writes there", a.Key,
			s.Store)
	}
	if err == nil {
		_, err = bundle.Unpack(&durable.Disk{}, bytes.NewReader(object.Data), dir, a, c, r.Version)
	}
	return err
}

// ManifestOf returns the manifest of a version of a pointer. The zero value, which needs nothing, stands for one that
// can't be read.
func (s *Snapshot) ManifestOf(ctx context.Context, p *contract.Pointer, v contract.Version) (m contract.Manifest) {
	if p == nil {
		return m
	}
	for _, r := range append([]contract.Release{p.Payload.Current}, p.Payload.History...) {
		if r.Version != v || len(r.Artifacts) == 0 {
			continue
		}
		m, err := s.Manifest(ctx, r)
		if err != nil {
			s.Notice(fmt.Sprintf("warning: can't tell what %s %s needs: %s", p.Component, v, err))
		}
		return m
	}
	return m
}

// Manifest reads the manifest of a release for one of its platforms: they hardly differ.
func (s *Snapshot) Manifest(ctx context.Context, r contract.Release) (contract.Manifest, error) {
	if len(r.Artifacts) == 0 {
		return contract.Manifest{}, fmt.Errorf("release %s has no bundle", r.Version)
	}
	a := r.Artifacts[slices.Min(slices.Collect(maps.Keys(r.Artifacts)))]
	return onceFor(s.manifests, a.ManifestSHA256, func() (contract.Manifest, error) {
		body, err := s.Store.Open(ctx, a.Key, 0)
		if err != nil {
			return contract.Manifest{}, err
		}
		defer body.Close()
		return bundle.Manifest(body, a.ManifestSHA256)
	})
}

// Secrets are those of a release of component box, by id. They are encrypted, unless said otherwise.
type Secrets map[contract.SecretID][]byte

// Setup returns what a channel of component box promotes, its secrets, and its pointer. Before there
// is a release, all are empty.
func (s *Snapshot) Setup(ctx context.Context, ch contract.Channel) (contract.Setup, Secrets, Head, error) {
	head, err := s.Head(ctx, contract.Target{Component: layout.Box, Channel: ch})
	if err != nil || head.PromotedAt.IsZero() {
		return contract.Setup{"": {}}, nil, head, err
	}
	setup, secrets, err := s.SetupOf(ctx, head.Payload.Current)
	if err != nil && s.replacing {
		return contract.Setup{"": {}}, nil, head, nil
	}
	if err != nil {
		return nil, nil, head, fmt.Errorf("reading what boxes run on channel %s: %w. 'sluice set -replace' begins a new "+
			"setup, for which you name all that they run", ch, err)
	}
	return setup, secrets, head, nil
}

// SetupOf reads a release of component box, and its secrets.
func (s *Snapshot) SetupOf(ctx context.Context, r contract.Release) (contract.Setup, Secrets, error) {
	artifact, _ := r.For(contract.Here())
	read, err := onceFor(s.setups, artifact.SHA256, func() (readSetup, error) {
		setup, secrets, err := s.unpackSetup(ctx, r)
		return readSetup{setup, secrets}, err
	})
	return read.setup, read.secrets, err
}

// A readSetup is what a release of component box has.
type readSetup struct {
	setup   contract.Setup
	secrets Secrets
}

func (s *Snapshot) unpackSetup(ctx context.Context, r contract.Release) (contract.Setup, Secrets, error) {
	dir, err := os.MkdirTemp("", "sluice-setup-")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(dir)
	if err := s.Unpack(ctx, layout.Box, r, contract.MaxSetupRelease, dir); err != nil {
		return nil, nil, err
	}
	data, err := durable.ReadFile(filepath.Join(dir, contract.SetupName), contract.MaxSetup)
	if err != nil {
		return nil, nil, err
	}
	setup, err := contract.DecodeSetup(data)
	secrets := Secrets{}
	for _, id := range setup.Secrets() {
		if err == nil {
			secrets[id], err = durable.ReadFile(filepath.Join(dir, id.File()), contract.MaxSealed)
		}
	}
	return setup, secrets, err
}
