// Package verify parses what came from the network: signatures, compression,
// archives. It has no network itself and another user id than fetch.
//
// It is triggered by the marker fetched; it reads incoming/ through intake
// and root's records; it writes verified/<version>/tree, the hint and its
// verdict, and raises requested, early enough for stage to start meanwhile.
// Root believes none of it: stage checks everything again on a copy.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/bundle"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// keepTrees is how many verified trees stay: the one that is asked for. stage removes it once root has a copy.
const keepTrees = 1

const (
	treeFolder = 0o750 | fs.ModeSetgid
	fileMode   = 0o640
)

// A Verifier verifies what fetch has brought for one component.
type Verifier struct {
	State  record.State
	Log    *slog.Logger
	Status func(format string, args ...any)
}

// Run is one run of the service. It waits for the host's lock until ctx ends.
func (v *Verifier) Run(ctx context.Context) error {
	if _, err := intake.Take(v.State.Root, layout.DataOf, layout.Fetched, string(v.State.Name)); err != nil {
		return err
	}
	lock, err := v.State.Disk.Acquire(ctx, v.State.Path(layout.VerifyLock))
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	defer lock.Release()
	// systemd keeps this folder until the next boot, and can't work without room in /run.
	lockPath := v.State.Path(layout.VerifyLock)
	if err := v.State.Disk.Only(filepath.Dir(lockPath), filepath.Base(lockPath)); err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	ask, err := v.verify()
	lock.Release()
	if err == nil && ask { // last, with no lock held
		err = intake.Raise(v.State.Path(layout.Requested))
	}
	return errors.Join(err, v.State.Disk.Remove(v.State.Path(layout.Verifying)))
}

// wake has stage started, which waits as long as layout.Verifying is there. Its start takes as long as unpacking a
// small release, so it is woken before there is something for it to do. If it waits in vain, it must not act on what
// was asked for before.
func (v *Verifier) wake() error {
	return errors.Join(v.State.Disk.RemoveTree(v.State.Path(layout.Hint)), intake.Raise(v.State.Path(layout.Verifying)),
		intake.Raise(v.State.Path(layout.Requested)))
}

// verify reports whether root is to be asked.
func (v *Verifier) verify() (bool, error) {
	in, err := intake.OpenFolder(v.State.Path(layout.DataOf))
	if err != nil {
		return false, err
	}
	defer in.Close()
	p, set, err := v.pointer(in)
	if errors.Is(err, fs.ErrNotExist) { // nothing is asked for; or fetch has no room
		return false, v.prune("", 0)
	}
	if err != nil {
		return false, err
	}
	conf, err := config.LoadComponent(v.State.Root, v.State.Name)
	if err != nil {
		return false, err
	}
	known := v.State.Decision(&p.Pointer, set, conf.Digest)
	action, why := decide.Pointer(known)
	release := known.Release(action)
	switch action {
	case decide.Ignore:
		return false, outcome.Refuse(reason.Replay, "the pointer of %s is older than what this box has seen", p.PromotedAt)
	case decide.Nothing, decide.Wait:
		v.Log.Info("nothing to ask for", "component", v.State.Name, "version", release.Version, "why", why)
		return false, v.prune("", keepTrees)
	}
	if err := v.prune(release.Version, keepTrees); err != nil {
		return false, err
	}
	if action != decide.Noop {
		if err := v.tree(in, p, release, action == decide.Mend); err != nil {
			return false, err
		}
	}
	hint := contract.Hint{Schema: contract.One, Version: release.Version, PromotedAt: p.PromotedAt,
		Noop: action == decide.Noop, SeenAt: contract.At(time.Now())}
	if err := v.State.Disk.WriteFile(v.State.Path(layout.Hint), hint.Encode(), fileMode); err != nil {
		return false, err
	}
	v.Log.Info("verified", "component", v.State.Name, "version", hint.Version, "promoted_at", hint.PromotedAt, "why", why)
	return true, nil
}

// pointer checks what fetch handed over, by a walk of its own from root's trust.
func (v *Verifier) pointer(in *intake.Folder) (trust.Pointer, trust.Set, error) {
	uid, err := v.State.Root.UID(layout.UserFetch)
	if err != nil {
		return trust.Pointer{}, trust.Set{}, err
	}
	read := func(rel string) ([]byte, error) {
		data, err := in.Read(rel, uid, contract.MaxEnvelope)
		if errors.Is(err, intake.ErrRejected) {
			err = outcome.Refuse(reason.BadSignature, "%w", err)
		}
		return data, err
	}
	data, err := read(layout.Pointer.Below(layout.DataOf))
	if err != nil {
		return trust.Pointer{}, trust.Set{}, err
	}
	own, err := v.State.Trust()
	if err != nil {
		return trust.Pointer{}, own, err
	}
	set, err := own.Walk(func(n int) ([]byte, error) {
		return read(filepath.Join(layout.Incoming.Below(layout.DataOf), layout.StepName(n)))
	}, nil)
	if err != nil {
		return trust.Pointer{}, set, err
	}
	p, err := CheckPointer(v.State, set, data)
	return p, set, err
}

// CheckPointer checks an envelope for the channel of a box.
func CheckPointer(s record.State, set trust.Set, data []byte) (trust.Pointer, error) {
	conf, err := config.LoadComponent(s.Root, s.Name)
	if err != nil {
		return trust.Pointer{}, err
	}
	return set.Pointer(data, s.Name, conf.Channel)
}

// tree makes verified/<version>/tree of a release of p, unless the tree is there and
// checks, or root has the set. One that is to be mended is no use.
func (v *Verifier) tree(in *intake.Folder, p trust.Pointer, release contract.Release,
	mend bool) error {
	artifact, _ := release.For(contract.Here())
	if _, digest, err := record.Manifest(v.State.Set(release.Version)); err == nil && !mend &&
		digest == artifact.ManifestSHA256 {
		return nil
	}
	tree := v.State.Root.Tree(string(v.State.Name), string(release.Version))
	if checkTree(in, release.Version, artifact.ManifestSHA256) == nil {
		return nil
	}
	_, left := os.Lstat(filepath.Join(filepath.Dir(tree), partialName))
	// First of all, so that fetch does not take it for a tree that is there.
	if err := v.State.Disk.RemoveTree(filepath.Dir(tree)); err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	verdict, err := v.unpack(in, release, tree, left == nil)
	if err != nil {
		err = errors.Join(err, v.State.Disk.RemoveTree(filepath.Join(filepath.Dir(tree), partialName)))
	}
	verdict.Schema, verdict.Version, verdict.PromotedAt = contract.One, release.Version, p.PromotedAt
	if last, ok, lerr := record.Load[contract.Verdict](v.State, layout.Verdict); ok && lerr == nil &&
		last.Version == verdict.Version && last.PromotedAt.Equal(verdict.PromotedAt.Time) {
		verdict.Attempt = last.Attempt
	}
	verdict.Attempt++
	if err != nil {
		verdict.Reason = contract.Clip(outcome.ReasonOf(err, reason.Verify).Text())
	}
	if werr := v.State.Disk.WriteFile(v.State.Path(layout.Verdict), contract.EncodeRecord(verdict),
		fileMode); werr != nil {
		return errors.Join(err, werr)
	}
	return err
}

// partialName is the name of a tree that is being made. Only a run that was killed leaves one.
const partialName = ".tree.partial"

// unpack proves the object and unpacks it under a name that says it is not
// proven; the rename to tree is the proof. killed says that the last run did not live to the end of that.
func (v *Verifier) unpack(in *intake.Folder, release contract.Release, tree string, killed bool) (contract.Verdict,
	error) {
	artifact, _ := release.For(contract.Here())
	verdict := contract.Verdict{Verdict: contract.VerdictDeferred, Warnings: []string{}, Key: artifact.Key,
		SHA256: artifact.SHA256}
	uid, err := v.State.Root.UID(layout.UserFetch)
	if err != nil {
		return verdict, err
	}
	name := filepath.Join(layout.Incoming.Below(layout.DataOf), string(release.Version), layout.ObjectName)
	object, err := in.Open(name, uid, artifact.Size)
	if err != nil {
		if !errors.Is(err, intake.ErrBusy) {
			verdict.Verdict = contract.VerdictBad // fetch is to bring it again
		}
		return verdict, outcome.Defer(reason.DigestMismatch, "%w", err)
	}
	defer object.Close()
	v.Status("%s %s: verifying %d bytes", v.State.Name, release.Version, artifact.Size)
	digest, size, err := contract.SumOf(io.LimitReader(object, artifact.Size+1))
	if err != nil {
		return verdict, outcome.Defer(reason.IO, "%w", err)
	}
	delta := slices.IndexFunc(artifact.Deltas, func(d contract.Delta) bool { return d.Size == size && d.SHA256 == digest })
	if delta >= 0 {
		verdict.Key, verdict.SHA256 = artifact.Deltas[delta].Key, digest
	} else if size != artifact.Size || digest != artifact.SHA256 {
		verdict.Verdict = contract.VerdictBad
		return verdict, outcome.Defer(reason.DigestMismatch, "%q is not the object that was signed", object.Name())
	}
	if delta >= 0 && killed { // it may be too much for this box, and would be each time
		verdict.Verdict = contract.VerdictBad
		return verdict, outcome.Defer(reason.DigestMismatch, "the whole bundle is needed, because verify was killed while "+
			"it used the delta")
	}
	full := func() bool {
		free, err := durable.Free(v.State.Path(layout.Verified))
		return err == nil && free < artifact.TarSize
	}
	if full() && (v.prune(release.Version, 1) != nil || full()) {
		return verdict, outcome.Defer(reason.NoSpace, "the tree needs %d bytes below %q, and there is not enough free space",
			artifact.TarSize, v.State.Path(layout.Verified))
	}
	partial := filepath.Join(filepath.Dir(tree), partialName)
	disk := v.State.Disk
	if err := disk.Mkdir(partial, treeFolder); err != nil {
		return verdict, outcome.Defer(reason.IO, "%w", err)
	}
	if _, err := object.Seek(0, io.SeekStart); err != nil {
		return verdict, err
	}
	if err := v.wake(); err != nil { // not before the bytes are known to be the signed ones
		return verdict, outcome.Defer(reason.IO, "%w", err)
	}
	if delta >= 0 {
		_, err = bundle.Patch(disk, object, size, v.State.Set(artifact.Deltas[delta].From), partial, artifact, v.State.Name,
			release.Version)
	} else {
		_, err = bundle.Unpack(disk, io.LimitReader(object, artifact.Size), partial, artifact, v.State.Name, release.Version)
	}
	if err != nil {
		switch {
		case contract.IsUpgrade(err): // the release is good, this build too old for it
			err = outcome.Defer(reason.UpgradeNeeded, "%w", err)
		case reason.OfDisk(err, "") == reason.NoSpace: // the bundle would need more
			err = outcome.Defer(reason.NoSpace, "%w", err)
		case delta >= 0: // whatever else it was, the bundle does not need it
			verdict.Verdict = contract.VerdictBad
			err = outcome.Defer(reason.DigestMismatch, "the whole bundle is needed, because the delta is unusable: %w", err)
		case errors.Is(err, bundle.ErrBad):
			verdict.Verdict, err = contract.VerdictBad, outcome.Refuse(reason.BadBundle, "%w", err)
		default:
			err = outcome.Defer(reason.IO, "%w", err)
		}
		return verdict, err
	}
	if err := disk.Rename(partial, tree); err != nil {
		return verdict, outcome.Defer(reason.IO, "%w", err)
	}
	verdict.Verdict = contract.VerdictGood
	return verdict, nil
}

// checkTree compares a verified tree with its manifest; modes are the set's affair. It opens
// the files as root will: one that root refuses, say for a second name, must be made again.
func checkTree(in *intake.Folder, version contract.Version, want contract.Digest) error {
	tree := filepath.Join(layout.Verified.Below(layout.DataOf), string(version), layout.TreeName)
	raw, err := in.Read(filepath.Join(tree, contract.ManifestName), os.Geteuid(), contract.MaxManifest)
	if err != nil {
		return err
	}
	if contract.Sum(raw) != want {
		return errors.New("another manifest")
	}
	m, err := contract.Spoken.DecodeManifest(raw)
	if err != nil {
		return err
	}
	for _, f := range m.Files {
		r, err := in.Open(filepath.Join(tree, filepath.FromSlash(f.Path)), os.Geteuid(), f.Size)
		if err != nil {
			return err
		}
		digest, size, err := contract.SumOf(r)
		r.Close()
		if err != nil || size != f.Size || digest != f.SHA256 {
			return fmt.Errorf("%q does not match its digest", f.Path)
		}
	}
	return nil
}

// prune removes all that is not expected in verified/. Of the trees it leaves as many as most:
// that of version keep, and the newest others.
func (v *Verifier) prune(keep contract.Version, most int) error {
	verified := v.State.Path(layout.Verified)
	entries, err := os.ReadDir(verified)
	if err != nil {
		return err
	}
	names := []string{filepath.Base(string(layout.RequestMark)), filepath.Base(string(layout.Hint)),
		filepath.Base(string(layout.Verdict))}
	ages := map[string]time.Duration{}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil || !e.IsDir() || e.Name()[0] == '.' || slices.Contains(names, e.Name()) {
			continue
		}
		// What is of the future would always be the newest: an attacker could fill the disk with it.
		if age := time.Since(info.ModTime()); age >= 0 {
			ages[e.Name()] = age
		}
	}
	if keep != "" {
		ages[string(keep)] = -1
	}
	trees := slices.SortedFunc(maps.Keys(ages), func(a, b string) int { return cmp.Compare(ages[a], ages[b]) })
	names = append(names, trees[:min(most, len(trees))]...)
	// What is fetch's in the folder of its marker, fetch removes.
	_ = v.State.Disk.Only(v.State.Path(layout.FetchedMark), filepath.Base(string(layout.Fetched)))
	return errors.Join(v.State.Disk.Only(verified, names...),
		v.State.Disk.Only(v.State.Path(layout.RequestMark), filepath.Base(string(layout.Requested))))
}
