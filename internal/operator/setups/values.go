package setups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// A MissingBundleError says that the store lacks the bundle of a channel's current release, as it does after a restore.
// Only its manifest tells which values the release takes.
type MissingBundleError struct {
	Target  contract.Target
	Version contract.Version
}

func (e *MissingBundleError) Error() string {
	return fmt.Sprintf("can't check the value: %s %s is promoted on %s, but its bundle is missing from the store. Upload "+
		"it again first, with a -file for each platform: sluice update -file FILE -channel %[3]s",
		e.Target.Component, e.Version, e.Target.Channel)
}

// promotedReleases are the releases of a component that boxes can get.
type promotedReleases struct {
	manifests []contract.Manifest // of the current release of each channel, and then of their histories
	missing   error               // a *MissingBundleError, if manifests lacks a current release
}

// CheckValues returns an error if no release that boxes can get takes a value that is new in a setup:
// it is mistyped, or its release has yet to be promoted.
func CheckValues(ctx context.Context, s *repo.Snapshot, before, after contract.Setup) error {
	releases := map[contract.Component]promotedReleases{}
	for label, section := range after {
		for key, value := range section {
			component, name, valued := strings.Cut(key, ".")
			if !valued || before[label][key] == value {
				continue
			}
			c := contract.Component(component)
			if _, read := releases[c]; !read {
				all, err := readReleases(ctx, s, c)
				if err != nil {
					return err
				}
				releases[c] = all
			}
			if err := checkDeclared(releases[c].manifests, name, value); err != nil {
				// Without the value: it may be a secret that was typed in the wrong place.
				return outcome.Usage("%s: %w", key, cmp.Or(releases[c].missing, err))
			}
		}
	}
	return nil
}

// checkDeclared returns an error if none of the releases takes a value: that of the newest.
func checkDeclared(releases []contract.Manifest, name, value string) error {
	var first error
	declared := map[string]bool{}
	for _, m := range releases {
		for other := range m.Values {
			declared[other] = true
		}
		if v, there := m.Values[name]; there {
			err := v.Takes(value)
			if err == nil {
				return nil
			}
			if v.Secret && contract.SecretOf(value) == "" {
				err = outcome.Explain(err, outcome.InputValue, "it is a secret: set it as one")
			}
			first = cmp.Or(first, outcome.About(outcome.InputValue, err))
		}
	}
	if first != nil {
		return first
	}
	return outcome.About(outcome.InputName, undeclared(name, releases, declared))
}

func undeclared(name string, releases []contract.Manifest, declared map[string]bool) error {
	switch {
	case len(releases) == 0:
		return errors.New("nothing of this component is promoted: promote it first")
	case len(declared) == 0:
		return errors.New("no promoted release of this component declares values: add it to 'values' in its manifest.json, " +
			"and promote that first")
	}
	return fmt.Errorf("no promoted release declares %s, only %s", name, strings.Join(slices.Sorted(maps.Keys(declared)),
		", "))
}

// readReleases reads the manifests of all channels of a component.
func readReleases(ctx context.Context, s *repo.Snapshot, c contract.Component) (promotedReleases, error) {
	keys, err := s.Store.List(ctx, contract.PointersOf(c))
	if err != nil {
		return promotedReleases{}, err
	}
	var targets []contract.Target
	for _, key := range keys {
		if _, ch, major, ok := contract.ParsePointerKey(key); ok && major == contract.WrittenMajor {
			targets = append(targets, contract.Target{Component: c, Channel: ch})
		}
	}
	heads, errs := s.Heads(ctx, targets...)
	var current, former []contract.Release
	currentOn := map[contract.Version]contract.Target{}
	for i, head := range heads {
		if outcome.IsRefused(errs[i]) { // boxes take nothing from there either
			s.Notice(errs[i].Error())
			continue
		}
		if errs[i] != nil {
			return promotedReleases{}, errs[i]
		}
		current = append(current, head.Payload.Current)
		former = append(former, head.Payload.History...)
		currentOn[head.Payload.Current.Version] = targets[i]
	}
	var releases promotedReleases
	known := map[contract.Version]bool{}
	for _, r := range append(current, former...) {
		if known[r.Version] || len(r.Artifacts) == 0 {
			continue
		}
		known[r.Version] = true
		manifest, err := s.Manifest(ctx, r)
		switch {
		case err == nil:
			releases.manifests = append(releases.manifests, manifest)
		case store.IsNotExist(err): // an old one may have been removed
			if target, isCurrent := currentOn[r.Version]; isCurrent && releases.missing == nil {
				releases.missing = &MissingBundleError{Target: target, Version: r.Version}
			}
		case errors.Is(err, bundle.ErrBad): // no box takes it
			s.Notice(fmt.Sprintf("reading the manifest of %s %s: %s", c, r.Version, err))
		default:
			return promotedReleases{}, err
		}
	}
	return releases, nil
}
