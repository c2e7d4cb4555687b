package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

const (
	// keepUnnamed is how long a release stays in the store that no pointer names any more.
	keepUnnamed = 90 * 24 * time.Hour
	// maxLook is the most that a release can age from one look to the next. A clock that has jumped ahead
	// can't make it old at once.
	maxLook = 30 * 24 * time.Hour
	// digestSuffix follows the key of a bundle: what it was, in the form of sha256sum(1).
	digestSuffix = ".sha256"
	maxDigest    = 1 << 10 // bytes of it
	unnamedFile  = "unnamed.json"
	currentFile  = "current.json"
)

// Sweep removes the releases from the store that no pointer has named for 90 days, and returns them. Their
// digests stay, so that no version comes back with other bytes.
//
// A box installs only what a pointer names, current or earlier, so nobody misses them. Which pointers there are
// and how old a release is, the store alone can't say: a pointer that this machine has seen must still be there,
// and the age is what this machine remembers. Without a home there is no memory, and nothing is removed.
func (o *Operator) Sweep(ctx context.Context) (removed []string, _ error) {
	if o.Home.Dir == "" {
		return nil, nil
	}
	named, err := o.named(ctx)
	if err != nil {
		return nil, err
	}
	keys, err := o.Store.List(ctx, contract.BundlesPrefix)
	if err != nil {
		return nil, err
	}
	bundles := map[string][]string{}
	for _, key := range keys {
		if c, v, asset, ok := contract.ParseBootstrapKey(key); ok && !strings.HasSuffix(asset, digestSuffix) &&
			!named[releaseOf(c, v)] {
			bundles[releaseOf(c, v)] = append(bundles[releaseOf(c, v)], key)
		}
	}
	last, err := o.Home.ages(unnamedFile)
	if err != nil {
		return nil, err
	}
	next := aged(last, slices.Collect(maps.Keys(bundles)), contract.At(o.Now()))
	var errs []error
	for _, release := range slices.Sorted(maps.Keys(bundles)) {
		if next.At.Sub(next.Since[release].Time) < keepUnnamed {
			continue
		}
		gone, err := o.remove(ctx, release, bundles[release])
		if errs = append(errs, err); gone {
			removed = append(removed, strings.Replace(release, "/", " ", 1))
			delete(next.Since, release)
		}
	}
	return removed, errors.Join(append(errs, unlocked.WriteFile(o.Home.path(unnamedFile), next.Encode(), 0o600))...)
}

// aged says since when releases are as they are now, given what was known at the last look.
func aged(last contract.Ages, releases []string, now contract.Time) contract.Ages {
	next := contract.Ages{Schema: contract.One, At: now, Since: map[string]contract.Time{}}
	for _, r := range releases {
		next.Since[r] = now
		if since, known := last.Since[r]; known && !now.Before(last.At.Time) { // otherwise one of the clocks was wrong
			next.Since[r] = contract.At(since.Add(max(0, now.Sub(last.At.Time)-maxLook)))
		}
	}
	return next
}

// ages reads since when this machine has found releases as they are.
func (h *Home) ages(file string) (contract.Ages, error) {
	data, err := durable.ReadFile(h.path(file), contract.MaxAges)
	if errors.Is(err, fs.ErrNotExist) {
		return contract.Ages{}, nil
	}
	if err != nil {
		return contract.Ages{}, err
	}
	a, err := contract.Spoken.DecodeAges(data)
	if err != nil && !contract.IsUpgrade(err) {
		return contract.Ages{}, nil // it is damaged: the time begins anew
	}
	return a, err
}

func releaseOf(c contract.Component, v contract.Version) string { return string(c) + "/" + string(v) }

// named returns the releases that boxes can install. If it can't read one of the pointers, or one is missing
// that this machine has seen, that is an error.
func (o *Operator) named(ctx context.Context) (map[string]bool, error) {
	targets, err := o.everPromoted(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]bool{}
	for _, t := range targets {
		if err := o.onlyMajor(ctx, t); err != nil {
			return nil, err
		}
	}
	all, errs := o.Looks(ctx, targets...)
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	for _, shown := range all {
		for _, r := range append(shown.Payload.History, shown.Payload.Current) {
			out[releaseOf(shown.Component, r.Version)] = true
		}
	}
	return out, nil
}

// remove removes the bundles of a release. Somebody may promote it at the same moment: he looks whether they
// are still there once his pointer is written (Plan.Keep), and this looks for a pointer once they are gone. So
// one of the two always notices, and puts them back.
func (o *Operator) remove(ctx context.Context, release string, keys []string) (gone bool, err error) {
	copies := map[string]*os.File{}
	defer func() {
		for _, f := range copies {
			err = errors.Join(err, f.Close())
		}
	}()
	for _, key := range keys {
		f, err := os.CreateTemp("", "sluice-removed-*")
		if err != nil {
			return false, err
		}
		copies[key] = f
		if err := errors.Join(os.Remove(f.Name()), o.copyAside(ctx, key, f)); err != nil { // it goes when it is closed
			return false, err
		}
	}
	ctx = context.WithoutCancel(ctx) // ^C must not come between
	for _, key := range keys {
		err = errors.Join(err, o.Store.Delete(ctx, key))
	}
	named, nerr := o.named(ctx)
	if err == nil && nerr == nil && !named[release] {
		return true, nil
	}
	err = errors.Join(err, nerr)
	for key, f := range copies {
		size, serr := f.Seek(0, io.SeekEnd)
		if serr == nil {
			_, serr = f.Seek(0, io.SeekStart)
		}
		if serr == nil {
			_, serr = o.Store.Put(ctx, key, f, size, store.Condition{IfNone: true})
		}
		if !errors.Is(serr, store.ErrConflict) { // somebody else was faster
			err = errors.Join(err, serr)
		}
	}
	return false, err
}

// copyAside copies a bundle to a file, and its digest to where it stays.
func (o *Operator) copyAside(ctx context.Context, key string, f *os.File) error {
	body, err := o.Store.Open(ctx, key, 0)
	if err != nil {
		return err
	}
	defer body.Close()
	digest, size, err := contract.SumOf(io.TeeReader(io.LimitReader(body, maxAsset+1), f))
	if err == nil && size > maxAsset {
		err = fmt.Errorf("%q of %s: %w", key, o.Store, store.ErrTooLarge)
	}
	if err != nil {
		return err
	}
	_, err = store.PutBytes(ctx, o.Store, key+digestSuffix, fmt.Appendf(nil, "%s  %s\n", digest, path.Base(key)),
		store.Condition{IfNone: true})
	if errors.Is(err, store.ErrConflict) { // it was removed before
		return nil
	}
	return err
}

// unchanged returns an error if a bundle was removed from the store that had other bytes.
func unchanged(ctx context.Context, s store.Store, a contract.Artifact) error {
	was, err := s.Get(ctx, a.Key+digestSuffix, maxDigest, "")
	if store.IsNotExist(err) {
		return nil
	}
	if err == nil && !strings.HasPrefix(string(was.Data), string(a.SHA256)+" ") {
		err = outcome.Refuse(reason.Mutated, "%q was in the store before, with other bytes (%s says which): a version "+
			"never changes, release a new one", a.Key, a.Key+digestSuffix)
	}
	return err
}
