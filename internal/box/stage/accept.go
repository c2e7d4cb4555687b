package stage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/impact"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
	"sluice/internal/unit"
)

var errNoted = &outcome.Error{Outcome: outcome.Noted, Err: errors.New("runs already")}

// onDisk is an end that root's own disk is to blame for, or something on it.
func onDisk(err error) error {
	return outcome.Defer(reason.OfDisk(err, reason.IO), "%w", err)
}

// accept brings a verified promote to sets/ and staged.json. It reports
// whether apply is to run; an outcome.Error says how the promote ended.
func (s *Stager) accept(data *intake.Folder, p trust.Pointer, in decide.In) (bool, error) {
	artifact, ok := p.Payload.Current.For(contract.Here())
	if !ok {
		return false, outcome.Refuse(reason.NoArtifact, "%s has nothing for platform %s", p.Payload.Current.Version,
			contract.Here())
	}
	b := contract.Build{Tuple: p.Tuple(), ManifestSHA256: artifact.ManifestSHA256}
	if err := s.remember(p, b, in.Applied); err != nil {
		return false, err
	}
	m, err := record.CheckSet(s.State.Set(b.Version), b.ManifestSHA256)
	if err == nil {
		err = errors.Join(s.admit(m), s.checkSetup(m, s.State.Set(b.Version)))
	} else if err = errors.Join(s.wake(), s.unstage(in.Applied, b)); err == nil { // damaged, or not there
		m, err = s.take(data, b, s.admit, s.checkSetup)
	}
	if err != nil {
		return false, err
	}
	if s.DryRun {
		return false, s.Plan(m)
	}
	if err := s.saveStaged(p, b.ManifestSHA256); err != nil {
		return false, err
	}
	if m.Data.Kept { // apply needs room for a copy
		if err := s.State.Prune(); err != nil {
			s.report(err)
		}
	}
	s.Log.Info("staged", "component", s.State.Name, "version", b.Version, "promoted_at", b.PromotedAt)
	return true, nil
}

// saveStaged leaves a promote to apply. Its set is there.
func (s *Stager) saveStaged(p trust.Pointer, manifest contract.Digest) error {
	return s.State.Save(layout.StagedRecord, contract.Staged{Schema: contract.One,
		Build:   contract.Build{Tuple: p.Tuple(), ManifestSHA256: manifest},
		Vouched: p.Water().Vouched, Urgent: p.Payload.Urgent, ExpiresAt: p.Payload.ExpiresAt,
		WithData: p.Payload.WithData})
}

// whole checks the good set, and tells drift.json of it: if it is damaged, fetch brings
// what it is made from.
func (s *Stager) whole(good contract.Build) error {
	_, damage := record.CheckSet(s.State.Set(good.Version), good.ManifestSHA256)
	if !s.DryRun {
		if err := s.State.NoteDamage(good.Version, damage, contract.At(time.Now())); err != nil {
			return onDisk(err)
		}
	}
	if damage != nil {
		return outcome.Defer(reason.BadGoodSet, "%s runs, and its set is damaged: %w", good.Version, damage)
	}
	return nil
}

// mend makes the good set again, of the very bytes that applied.json names. Nothing is
// rolled, and no promote has ended: drift.json alone tells of it.
func (s *Stager) mend(data *intake.Folder, good contract.Build) error {
	damage := s.whole(good)
	if damage == nil || s.DryRun {
		return damage
	}
	_, err := s.take(data, good, func(contract.Manifest) error { return nil }, // whatever this box has and needs now
		func(contract.Manifest, string) error { return nil })
	if err != nil {
		return errors.Join(err, s.State.NoteDamage(good.Version, fmt.Errorf("%w; making it again: %w", damage, err),
			contract.At(time.Now())))
	}
	s.Log.Info("the good set is repaired", "component", s.State.Name, "version", good.Version)
	return s.whole(good)
}

// see moves the watermark forward, and never back (I5), unless the old one no longer counts.
// The same promote is recorded again if newer trust vouches for it.
func (s *Stager) see(p trust.Pointer, seen contract.Seen) error {
	last, known := seen.Channels[p.Channel]
	if known && last.PromotedAt.Equal(p.PromotedAt.Time) && last.Trust == p.Water().Trust || s.DryRun {
		return nil
	}
	seen.Channels[p.Channel] = p.Water()
	return s.State.Save(layout.Seen, seen)
}

// remember holds a version to the bytes it had when it was first seen here.
func (s *Stager) remember(p trust.Pointer, b contract.Build, good *contract.Applied) error {
	versions, ok, err := record.LoadOrQuarantine[contract.Versions](s.State, layout.Versions, s.report)
	if err != nil {
		return err
	}
	if !ok {
		versions = contract.Versions{Schema: contract.One, Versions: contract.VersionLog{}}
	}
	known, had := versions.Versions.Find(b.Version)
	if _, digest, err := record.Manifest(s.State.Set(b.Version)); err == nil && !had {
		known, had = digest, true
	}
	if had && known != b.ManifestSHA256 {
		return outcome.Refuse(reason.Mutated,
			"%s was here before with other bytes (manifest %s, now %s): a version is immutable, release a new one", b.Version,
			known, b.ManifestSHA256)
	}
	if had || s.DryRun {
		return nil
	}
	versions.Versions = versions.Versions.With(b.Version, b.ManifestSHA256, func(v contract.Version) bool {
		return good != nil && v == good.Version || slices.ContainsFunc(p.Payload.History, func(r contract.Release) bool {
			return r.Version == v
		})
	})
	return s.State.Save(layout.Versions, versions)
}

// admit checks what the build needs of this box: other components at versions
// that go together, and, if it is a pipeline, records and manifests that it can read.
func (s *Stager) admit(m contract.Manifest) error {
	if m.Component == layout.Pipeline {
		reads, ok := m.Reads[contract.RecordsLadder]
		if !ok {
			reads = contract.One // which every pipeline reads
		}
		if err := record.Readable(s.State.Root, contract.Speaks{contract.RecordsLadder: {reads}}); err != nil {
			return outcome.Defer(reason.UpgradeNeeded, "%s %s reads records up to %s, and this box has newer ones: %w",
				m.Component, m.Version, reads, err)
		}
		if err := s.checkManifests(m); err != nil {
			return err
		}
	}
	return s.State.Fits(m)
}

// checkManifests returns an error if a pipeline can't read the manifest of a build that runs here, or is rolled to.
func (s *Stager) checkManifests(pipeline contract.Manifest) error {
	others, err := s.State.Others()
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	for _, other := range others {
		for _, link := range []layout.Place{layout.Good, layout.Current} {
			running, _, err := record.Manifest(other.Path(link))
			if err != nil { // a damaged set must not keep a box from its update
				continue
			}
			if err := impact.Unreadable(pipeline, running); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkSetup returns an error if a release of component box, whose files are in set, is anything else than a setup,
// or if this box can't do what it says.
func (s *Stager) checkSetup(m contract.Manifest, set string) error {
	if m.Component != layout.Box {
		return nil
	}
	data, err := durable.ReadFile(filepath.Join(set, contract.SetupName), contract.MaxSetup)
	if err != nil {
		return outcome.Refuse(reason.BadBundle, "%w", err)
	}
	setup, err := contract.DecodeSetup(data)
	if err != nil {
		return outcome.Refuse(reason.BadBundle, "%w", err)
	}
	files := []string{contract.SetupName}
	for _, id := range setup.Secrets() {
		files = append(files, id.File())
	}
	for _, f := range m.Files {
		if !slices.Contains(files, f.Path) || len(m.Files) != len(files) {
			return outcome.Refuse(reason.BadBundle, "a release of component %s has the file %q, the secrets that it names, "+
				"and nothing else", layout.Box, contract.SetupName)
		}
	}
	if err := config.CheckSetup(s.State.Root, setup); err != nil {
		return outcome.Defer(reason.UpgradeNeeded, "%w", err)
	}
	return nil
}

// unstage forgets what was staged before: it is overtaken, or fetch asks for it again. With it go the sets that are of
// no use any more, such as one that is damaged. Not if what was staged runs, which is usual: then the end of the next
// roll removes them, and nobody waits for that.
func (s *Stager) unstage(good *contract.Applied, next contract.Build) error {
	if s.DryRun {
		return nil
	}
	staged := record.Optional[contract.Staged](s.State, layout.StagedRecord)
	_, err := os.Lstat(s.State.Set(next.Version))
	if errors.Is(err, fs.ErrNotExist) && good != nil && staged != nil && good.SameFiles(staged.Build) {
		return blame(s.State.Disk.Remove(s.State.Path(layout.StagedRecord)))
	}
	return s.makeRoom()
}

// makeRoom removes every set that is of no use any more, and what is staged.
func (s *Stager) makeRoom() error {
	if err := errors.Join(s.State.Disk.Remove(s.State.Path(layout.StagedRecord)), s.State.Prune()); err != nil {
		return onDisk(err)
	}
	return nil
}

// take makes the set of a build out of its verified tree, which goes. First it asks whether the build is admitted, and
// before the set gets its name, whether its files are. For want of room it removes other sets.
func (s *Stager) take(data *intake.Folder, b contract.Build, admit func(contract.Manifest) error,
	check func(m contract.Manifest, set string) error) (contract.Manifest, error) {
	m, err := s.makeSet(data, b, admit, check)
	var e *outcome.Error
	if s.DryRun || !errors.As(err, &e) || e.Code != reason.NoSpace || !data.Has(string(b.Version)) {
		return m, err
	}
	if err := s.makeRoom(); err != nil {
		return m, err
	}
	return s.makeSet(data, b, admit, check)
}

// makeSet is take for a disk with enough room. A dry run does it in a scratch folder.
func (s *Stager) makeSet(data *intake.Folder, b contract.Build, admit func(contract.Manifest) error,
	check func(m contract.Manifest, set string) error) (contract.Manifest, error) {
	uid, err := s.State.Root.UID(layout.UserVerify)
	if err != nil {
		return contract.Manifest{}, err
	}
	disk, set := s.State.Disk, s.State.Set(b.Version)
	partial := s.State.Root.PartialSet(string(s.State.Name), string(b.Version))
	if s.DryRun {
		scratch, err := os.MkdirTemp("", "sluice-dry-run-")
		if err != nil {
			return contract.Manifest{}, err
		}
		defer os.RemoveAll(scratch)
		partial = filepath.Join(scratch, string(b.Version))
	}
	var m contract.Manifest
	err = disk.Batch(func(disk *durable.Disk) (err error) {
		m, err = Copy(disk, data, filepath.Join(string(b.Version), layout.TreeName), uid, b, partial,
			s.State.Path(layout.Good), s.Status, admit)
		if err == nil && !s.DryRun { // before the flush, which would write it to the disk for nothing
			_ = data.Remove(string(b.Version)) // whoever owns it can be in the way, and of the set all is there
		}
		return err
	}, filepath.Dir(partial))
	var ended *outcome.Error
	if err != nil && !errors.As(err, &ended) {
		err = onDisk(err)
	}
	if err == nil && m.Component != s.State.Name {
		err = outcome.Refuse(reason.BadBundle, "it is a bundle of %s", m.Component)
	}
	if err == nil {
		err = check(m, partial)
	}
	if err != nil {
		return m, errors.Join(err, disk.RemoveTree(partial))
	}
	if s.DryRun {
		return m, nil
	}
	if _, lerr := os.Lstat(set); lerr == nil { // damaged, and in use: there is no moment without it
		if err = disk.Exchange(partial, set); err == nil {
			if err = s.State.KeepEdited(partial, m); err == nil {
				s.Log.Warn("the changed files of the set are kept", "component", s.State.Name, "folder",
					s.State.Path(layout.Edited))
			}
		}
	} else {
		err = disk.Rename(partial, set)
	}
	if err != nil {
		return m, onDisk(err)
	}
	return m, nil
}

// Copy copies the tree that stands at rel below a folder, whose files belong
// to uid, to partial: if the manifest is admitted, each file that it lists, and last the manifest. Every
// digest is taken of the copy. Files that the set in good has, too, share their blocks with it if they can.
func Copy(disk *durable.Disk, from *intake.Folder, rel string, uid int, b contract.Build, partial, good string,
	status func(string, ...any), admit func(contract.Manifest) error) (contract.Manifest, error) {
	raw, err := from.Read(filepath.Join(rel, contract.ManifestName), uid, contract.MaxManifest)
	if errors.Is(err, fs.ErrNotExist) {
		return contract.Manifest{}, outcome.Defer(reason.StaleHint, "verify asks for %s and has no tree of it: %w",
			b.Version, err)
	}
	if err != nil {
		return contract.Manifest{}, outcome.Defer(reason.DigestMismatch, "%w", err)
	}
	if contract.Sum(raw) != b.ManifestSHA256 {
		return contract.Manifest{}, outcome.Defer(reason.DigestMismatch, "the manifest in %q is not the one that was signed",
			rel)
	}
	m, err := contract.Spoken.DecodeManifest(raw)
	if contract.IsUpgrade(err) {
		return m, outcome.Defer(reason.UpgradeNeeded, "%w", err)
	}
	if err != nil {
		return m, outcome.Refuse(reason.BadBundle, "%w", err)
	}
	if m.Version != b.Version || !m.Platform.Runs(contract.Here()) {
		return m, outcome.Refuse(reason.BadBundle, "the manifest is that of %s for %s", m.Version, m.Platform)
	}
	if err := admit(m); err != nil {
		return m, err
	}
	if err := errors.Join(disk.RemoveTree(partial), disk.Mkdir(partial, 0o755)); err != nil {
		return m, onDisk(err)
	}
	size := m.Size()
	rest, done := stockOf(good).shareAll(disk, m.Files, partial)
	if err := checkRoom(filepath.Dir(partial), b.Version, size-done+min(size, maxSpare)); err != nil {
		return m, err
	}
	// Each folder is opened once: a walk from the top for each file takes longer than copying a small one.
	var in *intake.Folder
	inside := ""
	defer func() { in.Close() }()
	for _, f := range rest {
		if folder := path.Dir(f.Path); folder != inside {
			in.Close()
			if in, err = from.Sub(path.Join(rel, folder)); err != nil {
				return m, outcome.Defer(reason.DigestMismatch, "%w", err)
			}
			inside = folder
		}
		if err := copyFile(disk, in, uid, f, filepath.Join(partial, filepath.FromSlash(f.Path))); err != nil {
			return m, err
		}
		done += f.Size
		status("%s %s: staging, %d of %d bytes", m.Component, m.Version, done, size)
	}
	// After the files, so that none is written through a link.
	for _, at := range slices.Sorted(maps.Keys(m.Links)) {
		path := filepath.Join(partial, filepath.FromSlash(at))
		if err := errors.Join(disk.Mkdir(filepath.Dir(path), 0o755), disk.Symlink(m.Links[at], path)); err != nil {
			return m, onDisk(err)
		}
	}
	err = unit.Check(m, func(path string) ([]byte, error) {
		return durable.ReadFile(filepath.Join(partial, filepath.FromSlash(path)), unit.MaxFile)
	})
	if err != nil {
		return m, outcome.Refuse(reason.BadBundle, "%w", err)
	}
	// Last: its time tells when all the rest was checked (record.CheckStaged).
	if err := disk.WriteFile(filepath.Join(partial, contract.ManifestName), raw, 0o644); err != nil {
		return m, onDisk(err)
	}
	return m, nil
}

// maxSpare is how many bytes must stay free beside a new set, for the roll's own files and for the services that run. A
// smaller set leaves as much as it has.
const maxSpare = 64 << 20

func checkRoom(folder string, version contract.Version, needed int64) error {
	free, err := durable.Free(folder)
	if err != nil {
		return onDisk(err)
	}
	if free < needed {
		return outcome.Defer(reason.NoSpace, "%d bytes are free below %q, and %s needs %d", free, folder, version, needed)
	}
	return nil
}

// copyFile copies one file out of its folder while it is hashed.
func copyFile(disk *durable.Disk, from *intake.Folder, uid int, f contract.File, to string) error {
	in, err := from.Open(path.Base(f.Path), uid, f.Size)
	if err != nil {
		return outcome.Defer(reason.DigestMismatch, "%w", err)
	}
	defer in.Close()
	return makeFile(disk, f, to, func(temp *durable.Temp) (contract.Digest, int64, error) {
		return contract.CopySum(temp, io.LimitReader(in, f.Size+1))
	})
}

// makeFile makes a file of a set. fill returns the digest and the size of what it has put in. The file has its mode
// only once it is proven.
func makeFile(disk *durable.Disk, f contract.File, to string,
	fill func(*durable.Temp) (contract.Digest, int64, error)) error {
	temp, err := disk.New(to, 0o600, 0o755)
	if err != nil {
		return onDisk(err)
	}
	digest, n, err := fill(temp)
	if err != nil {
		return onDisk(fmt.Errorf("copying %q: %w", f.Path, errors.Join(err, temp.Abandon())))
	}
	if n != f.Size || digest != f.SHA256 {
		return errors.Join(outcome.Defer(reason.DigestMismatch, "%q does not match its signed digest", f.Path),
			temp.Abandon())
	}
	if err := temp.Chmod(fs.FileMode(f.Mode)); err != nil {
		return onDisk(errors.Join(err, temp.Abandon()))
	}
	if err := temp.Commit(); err != nil {
		return onDisk(err)
	}
	return nil
}
