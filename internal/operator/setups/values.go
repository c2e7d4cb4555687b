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

// CheckValues returns an error if no release that boxes can get takes a value that is new in a setup:
// it is mistyped, or its release has yet to be promoted.
func CheckValues(ctx context.Context, o *repo.Snapshot, before, after contract.Setup) error {
	releases := map[contract.Component][]contract.Manifest{}
	for label, section := range after {
		for key, value := range section {
			component, name, valued := strings.Cut(key, ".")
			if !valued || before[label][key] == value {
				continue
			}
			c := contract.Component(component)
			if _, read := releases[c]; !read {
				all, err := allManifests(ctx, o, c)
				if err != nil {
					return err
				}
				releases[c] = all
			}
			if err := taken(releases[c], name, value); err != nil {
				return outcome.Usage("%s: %w", key, err) // the value may be a secret that he has typed there
			}
		}
	}
	return nil
}

// taken returns an error if none of the releases takes a value: that of the newest.
func taken(releases []contract.Manifest, name, value string) error {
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
			first = cmp.Or(first, err)
		}
	}
	switch {
	case first != nil:
		return first
	case len(releases) == 0:
		return errors.New("nothing of this component is promoted: promote it first")
	case len(declared) == 0:
		return errors.New("no promoted release of this component declares values: add it to 'values' in its manifest.json, " +
			"and promote that first")
	}
	return fmt.Errorf("no promoted release declares %s, only %s", name, strings.Join(slices.Sorted(maps.Keys(declared)),
		", "))
}

// allManifests returns those of the current release of each channel of a component, and then of their
// histories.
func allManifests(ctx context.Context, o *repo.Snapshot, c contract.Component) ([]contract.Manifest, error) {
	keys, err := o.Store.List(ctx, contract.PointersOf(c))
	if err != nil {
		return nil, err
	}
	var targets []contract.Target
	for _, key := range keys {
		if _, ch, major, ok := contract.ParsePointerKey(key); ok && major == contract.WrittenMajor {
			targets = append(targets, contract.Target{Component: c, Channel: ch})
		}
	}
	all, errs := o.Heads(ctx, targets...)
	var current, former []contract.Release
	for i, shown := range all {
		if outcome.IsRefused(errs[i]) { // boxes take nothing from there either
			o.Notice(errs[i].Error())
			continue
		}
		if errs[i] != nil {
			return nil, errs[i]
		}
		current, former = append(current, shown.Payload.Current), append(former, shown.Payload.History...)
	}
	var out []contract.Manifest
	known := map[contract.Version]bool{}
	for _, r := range append(current, former...) {
		if known[r.Version] || len(r.Artifacts) == 0 {
			continue
		}
		known[r.Version] = true
		m, err := o.Manifest(ctx, r)
		if store.IsNotExist(err) { // an old one may have been removed
			continue
		}
		if errors.Is(err, bundle.ErrBad) { // no box takes it
			o.Notice(fmt.Sprintf("reading the manifest of %s %s: %s", c, r.Version, err))
			continue
		}
		if err != nil {
			return nil, err
		}
		out = append(out, m)
	}
	return out, nil
}
