package bundle

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/refdiff"
)

// The best delta is made in memory. That of larger files is made piece by piece.
const (
	maxPatched = 192 << 20 // bytes that a file and the one that it is made from have together
	perByte    = 8         // bytes of memory that this takes for each of them
)

// affords reports whether a delta can be made in memory for files of so many bytes. The kernel would end the whole
// command for want of it.
func affords(size int64) bool {
	data, _ := os.ReadFile("/proc/meminfo")
	_, after, _ := strings.Cut(string(data), "MemAvailable:")
	var left int64 // KiB
	n, _ := fmt.Sscan(after, &left)
	return size <= maxPatched && (n == 0 || size*perByte <= left<<10)
}

// MakeDelta writes the delta that makes the build in the folder new of that in old. Both are unpacked bundles.
//
// It is a row of deltas between two files (docs/refdiff.md). The first makes the manifest. Then there is one for each
// file of the new build that the old one does not have, in the order of the manifest.
func MakeDelta(ctx context.Context, w io.Writer, old, new string) error {
	return makeDelta(ctx, w, old, new, affords)
}

func makeDelta(ctx context.Context, w io.Writer, old, new string, affords func(size int64) bool) error {
	was, before, err := manifest(old)
	if err != nil {
		return err
	}
	is, after, err := manifest(new)
	if err != nil {
		return err
	}
	if err := writeDelta(ctx, w, before, after); err != nil {
		return err
	}
	there, origins := shared(was), newOrigins(old, was)
	for _, f := range is.Files {
		if _, same := there[f.SHA256]; same {
			continue
		}
		from, err := origins.of(ctx, new, f)
		if err != nil {
			return err
		}
		write := writeLargeDelta
		if affords(f.Size + from.Size) {
			write = writeSmallDelta
		}
		if err := write(ctx, w, treeEntry{old, from}, treeEntry{new, f}); err != nil {
			return fmt.Errorf("making the delta of %q: %w", f.Path, err)
		}
	}
	return nil
}

// A treeEntry is a file of an unpacked build. Without a path, it is the nothing that a new file is made from.
type treeEntry struct {
	dir string
	contract.File
}

func (e treeEntry) name() string {
	if e.Path == "" {
		return os.DevNull
	}
	return filepath.Join(e.dir, filepath.FromSlash(e.Path))
}

func writeSmallDelta(ctx context.Context, w io.Writer, old, new treeEntry) error {
	before, err := os.ReadFile(old.name())
	if err != nil {
		return err
	}
	after, err := os.ReadFile(new.name())
	if err != nil {
		return err
	}
	return writeDelta(ctx, w, before, after)
}

func writeLargeDelta(ctx context.Context, w io.Writer, old, new treeEntry) error {
	if old.Size > refdiff.MaxFile {
		old = treeEntry{}
	}
	before, err := os.Open(old.name())
	if err != nil {
		return err
	}
	defer before.Close()
	after, err := os.Open(new.name())
	if err != nil {
		return err
	}
	defer after.Close()
	scratch, err := os.CreateTemp("", "sluice-delta-")
	if err != nil {
		return err
	}
	defer scratch.Close()
	if err := os.Remove(scratch.Name()); err != nil { // now, so that a kill leaves nothing
		return err
	}
	return refdiff.MakeLarge(ctx, w, io.NewSectionReader(before, 0, old.Size), io.NewSectionReader(after, 0, new.Size),
		scratch)
}

// writeDelta writes a delta between two files. That of a large program takes a minute, and nobody who stops the command
// waits for it.
func writeDelta(ctx context.Context, w io.Writer, old, new []byte) error {
	var delta []byte
	made := make(chan error, 1)
	go func() {
		var err error
		delta, err = refdiff.Make(old, new)
		made <- err
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-made:
		if err == nil {
			_, err = w.Write(delta)
		}
		return err
	}
}

// manifest reads the manifest of an unpacked build, and returns its bytes too.
func manifest(dir string) (m contract.Manifest, data []byte, err error) {
	if data, err = durable.ReadFile(filepath.Join(dir, contract.ManifestName), contract.MaxManifest); err == nil {
		m, err = contract.Spoken.DecodeManifest(data)
	}
	return m, data, err
}

// public reports whether everybody can read a file on a box: verify is not root. Whoever makes a delta and whoever uses
// it must agree on these.
func public(f contract.File) bool { return f.Mode&0o004 != 0 }

// shared returns the public files of a build, by their digests.
func shared(m contract.Manifest) map[contract.Digest]contract.File {
	out := map[contract.Digest]contract.File{}
	for _, f := range m.Files {
		if public(f) {
			out[f.SHA256] = f
		}
	}
	return out
}

// Patch makes a build below dir, which must exist and be empty, of the one in old and a delta of size bytes. As with
// Unpack, the attacker may have made the delta, but not the signed manifest: whatever comes out is what it lists. If
// there is an error, the caller removes what is there so far, and takes the whole bundle.
func Patch(disk *durable.Disk, delta io.ReaderAt, size int64, old, dir string, want contract.Artifact,
	c contract.Component, v contract.Version) (contract.Manifest, error) {
	m, err := patch(disk, &row{delta, 0, size}, old, dir, want.ManifestSHA256)
	if err != nil {
		return m, err
	}
	return m, belongs(m, c, v)
}

// Prove returns an error if a delta does not make the build that is signed of the one in old. It needs an empty folder.
func Prove(delta *os.File, old, scratch string, want contract.Digest) error {
	st, err := delta.Stat()
	if err == nil {
		_, err = patch(&durable.Disk{Scratch: true}, &row{delta, 0, st.Size()}, old, scratch, want)
	}
	return err
}

func patch(disk *durable.Disk, r *row, old, dir string, want contract.Digest) (m contract.Manifest, _ error) {
	was, before, err := manifest(old)
	if err != nil {
		return m, err
	}
	head, part, err := r.next(contract.MaxManifest)
	if err != nil {
		return m, err
	}
	var after bytes.Buffer
	if err := refdiff.Apply(bytes.NewReader(before), part, head.Length(), &after); err != nil {
		return m, err
	}
	if m, err = accept(after.Bytes(), want); err != nil {
		return m, err
	}
	if err := disk.WriteFile(filepath.Join(dir, contract.ManifestName), after.Bytes(), treeFile); err != nil {
		return m, err
	}
	there := shared(was)
	for _, f := range m.Files {
		if err := r.fill(disk, old, there, dir, f); err != nil {
			return m, fmt.Errorf("making %q: %w", f.Path, err)
		}
	}
	if r.at != r.size {
		return m, fmt.Errorf("%w: the delta has more than the manifest lists", ErrBad)
	}
	return m, nil
}

// A row is a file of several deltas.
type row struct {
	file     io.ReaderAt
	at, size int64
}

// fill makes one file of the new build below dir. It is one of there, which the build in old has, or the next delta
// makes it.
func (r *row) fill(disk *durable.Disk, old string, there map[contract.Digest]contract.File, dir string,
	f contract.File) (failed error) {
	open := func(digest contract.Digest) (*os.File, error) {
		from, has := there[digest]
		if !has {
			return nil, fmt.Errorf("%w: the old build does not have what it is made from", ErrBad)
		}
		return durable.Open(filepath.Join(old, filepath.FromSlash(from.Path)))
	}
	if _, same := there[f.SHA256]; same {
		file, err := open(f.SHA256)
		if err != nil {
			return err
		}
		defer file.Close()
		return blame(unpackFile(disk, io.LimitReader(file, f.Size), dir, f), file, there[f.SHA256])
	}
	head, part, err := r.next(uint64(f.Size))
	if err != nil {
		return err
	}
	var base io.ReaderAt = bytes.NewReader(nil)
	if head.OldSize > 0 {
		digest := contract.Digest(hex.EncodeToString(head.Old[:]))
		file, err := open(digest)
		if err != nil {
			return err
		}
		defer file.Close()
		defer func() { failed = blame(failed, file, there[digest]) }()
		base = file
	}
	out, in := io.Pipe()
	defer out.Close()
	go func() { in.CloseWithError(refdiff.Apply(base, part, head.Length(), in)) }()
	return unpackFile(disk, out, dir, f) // which compares the digest
}

// blame replaces an error by its cause, if that is an old file which is no longer as its manifest lists it.
func blame(failed error, old *os.File, listed contract.File) error {
	if failed == nil {
		return nil
	}
	if digest, _, err := contract.SumOf(io.NewSectionReader(old, 0, listed.Size)); err == nil && digest != listed.SHA256 {
		return fmt.Errorf("%q has changed since it was installed", old.Name())
	}
	return failed
}

// next returns the next delta. What it makes may have most bytes.
func (r *row) next(most uint64) (*refdiff.Head, io.ReaderAt, error) {
	head, err := refdiff.ReadHead(io.NewSectionReader(r.file, r.at, r.size-r.at))
	if err != nil {
		return nil, nil, err
	}
	if head.NewSize > most || head.Length() > r.size-r.at {
		return nil, nil, fmt.Errorf("%w: the delta is for other files", ErrBad)
	}
	part := io.NewSectionReader(r.file, r.at, head.Length())
	r.at += head.Length()
	return head, part, nil
}
