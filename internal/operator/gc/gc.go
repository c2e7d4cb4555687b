// Package gc removes the releases from a store that no pointer names any more.
package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/userfile"
	"sluice/internal/store"
)

const (
	// keepUnnamed is how long a release stays in the store that no pointer names any more.
	keepUnnamed = 90 * 24 * time.Hour
	UnnamedFile = "unnamed.json"
)

// Collect removes the releases from the store that no pointer has named for 90 days, and returns them. Their
// digests stay, so that no version comes back with other bytes.
//
// A box installs only what a pointer names, current or earlier, so nobody misses them. Which pointers there are
// and how old a release is, the store alone can't say: a pointer that this machine has seen must still be there,
// and the age is what this machine remembers. Without a home there is no memory, and nothing is removed.
func Collect(ctx context.Context, s *repo.Snapshot) (removed []string, _ error) {
	if s.Home.Dir == "" {
		return nil, nil
	}
	named, err := namedReleases(ctx, s)
	if err != nil {
		return nil, err
	}
	keys, err := s.Store.List(ctx, contract.BundlesPrefix)
	if err != nil {
		return nil, err
	}
	bundles := map[string][]string{}
	for _, key := range keys {
		if c, v, asset, ok := contract.ParseBootstrapKey(key); ok && !strings.HasSuffix(asset, repo.DigestSuffix) &&
			!named[releaseOf(c, v)] {
			bundles[releaseOf(c, v)] = append(bundles[releaseOf(c, v)], key)
		}
	}
	last, err := s.Home.Ages(UnnamedFile)
	if err != nil {
		return nil, err
	}
	next := profile.Aged(last, slices.Collect(maps.Keys(bundles)), contract.At(s.Now()))
	var errs []error
	for _, release := range slices.Sorted(maps.Keys(bundles)) {
		if next.At.Sub(next.Since[release].Time) < keepUnnamed {
			continue
		}
		gone, err := remove(ctx, s, release, bundles[release])
		errs = append(errs, err)
		if gone {
			removed = append(removed, strings.Replace(release, "/", " ", 1))
			delete(next.Since, release)
		}
	}
	return removed, errors.Join(append(errs, userfile.Disk.WriteFile(s.Home.Path(UnnamedFile), next.Encode(), 0o600))...)
}

func releaseOf(c contract.Component, v contract.Version) string { return string(c) + "/" + string(v) }

// namedReleases returns the releases that boxes can install. If it can't read one of the pointers, or one is missing
// that this machine has seen, that is an error.
func namedReleases(ctx context.Context, s *repo.Snapshot) (map[string]bool, error) {
	targets, err := s.KnownTargets(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]bool{}
	for _, t := range targets {
		if err := s.CheckMajor(ctx, t); err != nil {
			return nil, err
		}
	}
	all, errs := s.Heads(ctx, targets...)
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	for _, head := range all {
		for _, r := range append(head.Payload.History, head.Payload.Current) {
			out[releaseOf(head.Component, r.Version)] = true
		}
	}
	return out, nil
}

// remove removes the bundles of a release. Another command may promote it at the same moment: that checks for the
// bundles once its pointer is written (Upload.Keep), and this checks for a pointer once they are gone. So one of the
// two always notices, and puts them back.
func remove(ctx context.Context, s *repo.Snapshot, release string, keys []string) (gone bool, err error) {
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
		if err := errors.Join(os.Remove(f.Name()), copyAside(ctx, s, key, f)); err != nil { // it goes when it is closed
			return false, err
		}
	}
	ctx = context.WithoutCancel(ctx) // ^C must not come between
	for _, key := range keys {
		err = errors.Join(err, s.Store.Delete(ctx, key))
	}
	named, nerr := namedReleases(ctx, s.Under(s.Trust)) // as it is now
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
			_, serr = s.Store.Put(ctx, key, f, size, store.Condition{IfNone: true})
		}
		if !errors.Is(serr, store.ErrConflict) { // another command was faster
			err = errors.Join(err, serr)
		}
	}
	return false, err
}

// copyAside copies a bundle to a file, and its digest to where it stays.
func copyAside(ctx context.Context, s *repo.Snapshot, key string, f *os.File) error {
	body, err := s.Store.Open(ctx, key, 0)
	if err != nil {
		return err
	}
	defer body.Close()
	digest, size, err := contract.SumOf(io.TeeReader(io.LimitReader(body, repo.MaxAsset+1), f))
	if err == nil && size > repo.MaxAsset {
		err = fmt.Errorf("%q of %s: %w", key, s.Store, store.ErrTooLarge)
	}
	if err != nil {
		return err
	}
	_, err = store.PutBytes(ctx, s.Store, key+repo.DigestSuffix, fmt.Appendf(nil, "%s  %s\n", digest, path.Base(key)),
		store.Condition{IfNone: true})
	if errors.Is(err, store.ErrConflict) { // it was removed before
		return nil
	}
	return err
}
