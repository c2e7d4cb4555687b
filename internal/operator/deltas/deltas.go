// Package deltas makes the deltas that let boxes download only what a release has changed.
package deltas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/dustin/go-humanize"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
)

// Which deltas are made. A box that finds none downloads the whole bundle, so it is enough to have those that pay.
const (
	minForDelta = 256 << 10 // bytes of a bundle: a smaller one comes as fast
	largeBuilds = 1 << 30   // bytes that both have unpacked, from which on there must be room to spare
	maxBases    = 2         // releases that deltas are from
)

// Why a delta is left out, although nothing is wrong.
var (
	errNoGain = errors.New("a delta would save less than a tenth")
	errNoRoom = errors.New("the temporary folder has too little room to make a delta")
)

// Add returns the release of a plan with deltas from what most boxes run: with one, a box downloads what has
// changed, and not the bundle. The plan is mirrored already, and the deltas are in the store, too, when Add returns.
// Boxes do without them as well. So whatever goes wrong here, the operator is told, and the promote goes on.
func Add(ctx context.Context, s *repo.Snapshot, head repo.Head, u repo.Upload, rows []status.Row) contract.Release {
	r := u.Release
	r.Artifacts = maps.Clone(r.Artifacts)
	for _, platform := range slices.Sorted(maps.Keys(r.Artifacts)) {
		a := r.Artifacts[platform]
		known := a.Deltas // it is on another channel, too
		if c := head.Payload.Current.Artifacts[platform]; c.ManifestSHA256 == a.ManifestSHA256 {
			known = append(slices.Clone(known), c.Deltas...) // it is promoted again
		}
		a.Deltas = nil
		for _, from := range bases(head.Pointer, r.Version, rows) {
			b, there := from.Artifacts[platform]
			if !there || a.Size < minForDelta || b.ManifestSHA256 == a.ManifestSHA256 {
				continue
			}
			i := slices.IndexFunc(known, func(d contract.Delta) bool { return d.FromManifestSHA256 == b.ManifestSHA256 })
			if i >= 0 {
				a.Deltas = append(a.Deltas, known[i])
				continue
			}
			on := string(from.Version)
			if len(r.Artifacts) > 1 {
				on += fmt.Sprintf(" (%s)", platform)
			}
			d, err := makeDelta(ctx, s, u, platform, from.Version, b)
			switch {
			case ctx.Err() != nil: // the command was stopped: nothing is promoted
				return u.Release
			case err == nil:
				a.Deltas = append(a.Deltas, d)
				s.Notice(fmt.Sprintf("Boxes on %s download %s of %s %s, and not %s.", on, humanize.IBytes(uint64(d.Size)),
					u.Component, r.Version, humanize.IBytes(uint64(a.Size))))
			case errors.Is(err, errNoGain), errors.Is(err, errNoRoom):
				s.Notice(fmt.Sprintf("Boxes on %s download the whole bundle of %s %s: %s.", on, u.Component, r.Version, err))
			default:
				s.Notice(fmt.Sprintf("warning: boxes on %s download the whole bundle of %s %s: %s", on, u.Component,
					r.Version, err))
			}
		}
		r.Artifacts[platform] = a
	}
	return r
}

// bases returns the releases that most boxes of a channel run, of those that the pointer still tells of.
func bases(p contract.Pointer, next contract.Version, rows []status.Row) []contract.Release {
	run := map[contract.Version]int{}
	for _, r := range rows {
		if r.Follows(p.Target()) {
			run[contract.Version(r.Running)]++
		}
	}
	var all []contract.Release
	for _, r := range append([]contract.Release{p.Payload.Current}, p.Payload.History...) {
		told := slices.ContainsFunc(all, func(o contract.Release) bool { return o.Version == r.Version })
		if run[r.Version] > 0 && r.Version != next && !told {
			all = append(all, r)
		}
	}
	slices.SortStableFunc(all, func(a, b contract.Release) int { return cmp.Compare(run[b.Version], run[a.Version]) })
	return all[:min(len(all), maxBases)]
}

// checkRoom returns errNoRoom if the delta of large builds would take more than half of what is free in a folder, which
// may be in memory. It holds both builds, the proof, and the delta twice.
func checkRoom(folder string, old, next contract.Artifact) error {
	if old.TarSize+next.TarSize <= largeBuilds {
		return nil
	}
	wanted := 2 * (old.TarSize + 2*next.TarSize + 2*next.Size)
	free, err := durable.Free(folder)
	if err == nil && free < wanted {
		err = fmt.Errorf("%w: set TMPDIR to one with %s free", errNoRoom, humanize.IBytes(uint64(wanted)))
	}
	return err
}

// makeDelta makes a delta from an earlier release, proves it, and puts it into the store.
func makeDelta(ctx context.Context, s *repo.Snapshot, u repo.Upload, platform contract.Platform, from contract.Version,
	old contract.Artifact) (d contract.Delta, _ error) {
	a := u.Release.Artifacts[platform]
	if err := checkRoom(os.TempDir(), old, a); err != nil {
		return d, err
	}
	dir, err := os.MkdirTemp("", "sluice-delta-")
	if err != nil {
		return d, err
	}
	defer os.RemoveAll(dir)
	oldTree := filepath.Join(dir, "old")
	newTree := filepath.Join(dir, "new")
	proof := filepath.Join(dir, "proof")
	if err := cmp.Or(os.Mkdir(oldTree, 0o700), os.Mkdir(newTree, 0o700), os.Mkdir(proof, 0o700),
		unpack(ctx, s, old, oldTree), unpack(ctx, s, a, newTree)); err != nil {
		return d, err
	}
	file, err := os.Create(filepath.Join(dir, "delta"))
	if err != nil {
		return d, err
	}
	defer file.Close()
	if err := bundle.MakeDelta(ctx, file, oldTree, newTree); err != nil {
		return d, err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return d, err
	}
	digest, size, err := contract.SumOf(file)
	if err != nil {
		return d, err
	}
	if size > a.Size-a.Size/10 { // making the files takes a box some time, too
		return d, errNoGain
	}
	if err := bundle.Prove(file, oldTree, proof, a.ManifestSHA256); err != nil {
		return d, err
	}
	d = contract.Delta{From: from, FromManifestSHA256: old.ManifestSHA256, Size: size, SHA256: digest,
		Key: contract.BootstrapKey(u.Component, u.Release.Version, fmt.Sprintf("%s.%s.delta", platform, digest[:16]))}
	return d, repo.MirrorFile(ctx, s.Store, file.Name(), a.By(d), func(int64) {})
}

// unpack unpacks a bundle of the store into an empty folder.
func unpack(ctx context.Context, s *repo.Snapshot, a contract.Artifact, dir string) error {
	body, err := s.Store.Open(ctx, a.Key, 0)
	if err != nil {
		return err
	}
	defer body.Close()
	// An attacker who can write to the store could otherwise fill the disk here.
	_, err = bundle.UnpackAny(&durable.Disk{Scratch: true}, io.LimitReader(body, a.Size), dir, a)
	if errors.Is(err, bundle.ErrBad) && !errors.Is(err, store.ErrTransient) {
		err = outcome.Refuse(reason.DigestMismatch, "%q of %s is not what was signed: find out who writes there (%w)", a.Key,
			s.Store, err)
	}
	return err
}
