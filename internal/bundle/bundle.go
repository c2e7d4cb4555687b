// Package bundle reads and writes a build as one file: a deterministic tar, compressed
// with zstd. Its first entry is the manifest, which has the digests of all the others.
package bundle

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sort"

	"github.com/klauspost/compress/zstd"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/unit"
)

// window limits the memory that a reader needs. An attacker could otherwise ask for gigabytes.
const window = 8 << 20

// Suffix ends the name of a bundle.
const Suffix = ".tar.zst"

// ErrBad says that a bundle is not what was signed, or breaks a rule.
var ErrBad = errors.New("bad bundle")

// An Info has the sizes and digests that a pointer needs for a bundle.
type Info struct {
	Manifest       contract.Manifest
	ManifestSHA256 contract.Digest
	Size           int64 // of the bundle
	SHA256         contract.Digest
	TarSize        int64
}

// Read reads a folder as a build. It completes the manifest with the files that it finds, also in the
// folders of inputs and reload.
func Read(dir string) (contract.Manifest, error) { return readOn(contract.Here(), dir) }

// ReadFor is Read for a folder whose platform is known.
func ReadFor(platform contract.Platform, dir string) (contract.Manifest, error) {
	m, err := readOn(platform, dir)
	if err == nil && m.Platform != platform {
		err = located(dir, contract.Blame(fmt.Errorf("the folder also has files for %s: leave this out", platform),
			"platform"))
	}
	return m, err
}

// readOn is Read on a machine of a platform.
func readOn(host contract.Platform, dir string) (contract.Manifest, error) {
	name := filepath.Join(dir, contract.ManifestName)
	data, err := durable.ReadFile(name, contract.MaxManifest)
	if err != nil {
		return contract.Manifest{}, err
	}
	m, err := contract.Spoken.DecodeRecipe(data, host)
	if err != nil {
		return m, contract.In(name, err)
	}
	m.Files, m.Links = []contract.File{}, nil
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(dir, path)
		if err != nil || e.IsDir() || rel == contract.ManifestName || IsFinderFile(host, path) || IsBookkeeping(rel) {
			return err
		}
		if e.Type() == fs.ModeSymlink {
			if m.Links == nil {
				m.Links = map[string]string{}
			}
			m.Links[filepath.ToSlash(rel)], err = os.Readlink(path)
			return err
		}
		f, err := readFile(path, filepath.ToSlash(rel), e)
		m.Files = append(m.Files, f)
		return err
	})
	if err != nil {
		return m, err
	}
	sort.Slice(m.Files, func(i, j int) bool { return m.Files[i].Path < m.Files[j].Path })
	if m.Platform == host && !host.IsLinux() {
		if m.Platform, err = inferPlatform(dir, m.Files); err != nil {
			return m, contract.In(name, err)
		}
	}
	if err = expandFolders(dir, &m); err == nil {
		err = m.Check()
	}
	if err != nil {
		return m, contract.In(name, contract.Locate(data, err))
	}
	return m, located(dir, unit.Check(m, reader(dir)))
}

func readFile(path, rel string, e fs.DirEntry) (contract.File, error) {
	if !e.Type().IsRegular() {
		return contract.File{}, fmt.Errorf("%q is not a regular file: a bundle can only hold files, folders and links", path)
	}
	st, err := e.Info()
	if err != nil {
		return contract.File{}, err
	}
	if err := checkRights(path, st.Mode()); err != nil {
		return contract.File{}, fmt.Errorf("%q %w", path, err)
	}
	f, err := openPacked(path, rel)
	if err != nil {
		return contract.File{}, err
	}
	defer f.Close()
	digest, size, err := contract.SumOf(f)
	// Only root may write on a box, whatever the umask was here.
	return contract.File{Path: rel, Mode: contract.Mode(st.Mode().Perm() &^ 0o022), Size: size, SHA256: digest}, err
}

// openPacked opens what a bundle has of a file, whose path in the bundle is rel: its bytes, or for a file that systemd
// reads, the form that boxes of all releases read alike.
func openPacked(path, rel string) (io.ReadCloser, error) {
	if !unit.IsForManager(rel) {
		return os.Open(path)
	}
	data, err := durable.ReadFile(path, unit.MaxFile)
	if err == nil {
		data, err = unit.Portable(rel, data)
	}
	return io.NopCloser(bytes.NewReader(data)), err
}

// Pack writes the build in dir, as Read found it, to w. If progress is not nil, Pack
// calls it with the number of bytes that are done.
func Pack(w io.Writer, dir string, m contract.Manifest, progress func(int64)) (Info, error) {
	info := Info{Manifest: m}
	hash := sha256.New()
	out := &counter{w: io.MultiWriter(w, hash)}
	z, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(window))
	if err != nil {
		return info, err
	}
	raw := &counter{w: z, progress: progress}
	t := tar.NewWriter(raw)
	manifest := m.Encode()
	if len(manifest) > contract.MaxManifest {
		return info, fmt.Errorf("with all files of the folders in inputs and reload, its manifest is over %d bytes: leave "+
			"out the inputs of a service that reads so many, and all files count", contract.MaxManifest)
	}
	info.ManifestSHA256 = contract.Sum(manifest)
	if err := add(t, contract.ManifestName, 0o644, int64(len(manifest)), bytes.NewReader(manifest)); err != nil {
		return info, err
	}
	for _, f := range m.Files {
		path := filepath.Join(dir, filepath.FromSlash(f.Path))
		src, err := openPacked(path, f.Path)
		if err != nil {
			return info, err
		}
		check := sha256.New()
		err = add(t, f.Path, int64(f.Mode), f.Size, io.TeeReader(src, check))
		src.Close()
		if err == nil && contract.Hex(check) != f.SHA256 {
			err = fmt.Errorf("%q changed while it was being packed", path)
		}
		if err != nil {
			return info, err
		}
	}
	if err := errors.Join(t.Close(), z.Close()); err != nil {
		return info, err
	}
	info.Size, info.TarSize, info.SHA256 = out.n, raw.n, contract.Hex(hash)
	return info, nil
}

func add(t *tar.Writer, name string, mode, size int64, r io.Reader) error {
	if err := t.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, Size: size}); err != nil {
		return err
	}
	_, err := io.Copy(t, r)
	return err
}

type counter struct {
	w        io.Writer
	n        int64
	progress func(int64)
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	if c.progress != nil {
		c.progress(c.n)
	}
	return n, err
}

// Inspect reads a bundle for which there is no pointer yet, and returns what the
// pointer needs. It unpacks the bundle below dir.
func Inspect(disk *durable.Disk, r io.Reader, dir string) (Info, error) {
	hash := sha256.New()
	in := &counter{w: hash}
	z, err := decoder(io.TeeReader(r, in))
	if err != nil {
		return Info{}, err
	}
	defer z.Close()
	raw := &io.LimitedReader{R: z, N: contract.MaxUnpacked + 1}
	m, err := unpack(disk, tar.NewReader(raw), dir, "")
	if err != nil {
		return Info{}, err
	}
	if _, err := io.Copy(io.Discard, raw); err != nil {
		return Info{}, fmt.Errorf("%w: %w", ErrBad, err)
	}
	if raw.N == 0 {
		return Info{}, fmt.Errorf("%w: it unpacks to more than %d bytes", ErrBad, contract.MaxUnpacked)
	}
	// Bytes after the last frame are part of the object, and of its digest.
	if _, err := io.Copy(in, r); err != nil {
		return Info{}, err
	}
	manifest, err := os.ReadFile(filepath.Join(dir, contract.ManifestName)) // others may write it in another way
	return Info{m, contract.Sum(manifest), in.n, contract.Hex(hash), contract.MaxUnpacked + 1 - raw.N}, err
}

// InspectFile is Inspect for a file. It removes what it unpacks.
func InspectFile(name string) (Info, error) {
	f, err := os.Open(name)
	if err != nil {
		return Info{}, err
	}
	defer f.Close()
	scratch, err := os.MkdirTemp("", "sluice-inspect-")
	if err != nil {
		return Info{}, err
	}
	defer os.RemoveAll(scratch)
	info, err := Inspect(&durable.Disk{Scratch: true}, f, scratch)
	if err != nil {
		return info, fmt.Errorf("%q: %w", name, err)
	}
	return info, nil
}

func decoder(r io.Reader) (*zstd.Decoder, error) {
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(window), zstd.WithDecoderMaxMemory(uint64(contract.MaxUnpacked)+1))
}

// Unpack unpacks a bundle from r below dir, which must exist and be empty. The attacker
// here controls the bytes, but not the signed sizes and digests in want. So Unpack
// accepts only the signed manifest, exactly the files that it lists, and a tar of
// exactly the signed size. It stops at the first byte too many, so that a small bundle
// can't fill the disk. If the bytes are wrong, the error is ErrBad, and the caller
// removes what is unpacked so far.
func Unpack(disk *durable.Disk, r io.Reader, dir string, want contract.Artifact, c contract.Component,
	v contract.Version) (contract.Manifest, error) {
	m, err := UnpackAny(disk, r, dir, want)
	if err != nil {
		return m, err
	}
	return m, belongs(m, c, v)
}

// UnpackAny is Unpack for a release of any component, also if this machine can't run it.
func UnpackAny(disk *durable.Disk, r io.Reader, dir string, want contract.Artifact) (contract.Manifest, error) {
	z, err := decoder(r)
	if err != nil {
		return contract.Manifest{}, err
	}
	defer z.Close()
	raw := &io.LimitedReader{R: z, N: want.TarSize + 1}
	m, err := unpack(disk, tar.NewReader(raw), dir, want.ManifestSHA256)
	if err != nil {
		return m, err
	}
	if _, err := io.Copy(io.Discard, raw); err != nil {
		return m, fmt.Errorf("%w: %w", ErrBad, err)
	}
	if raw.N != 1 {
		return m, fmt.Errorf("%w: it does not unpack to the %d bytes that were signed", ErrBad, want.TarSize)
	}
	return m, nil
}

// belongs returns an error if a build is not this release, for this machine.
func belongs(m contract.Manifest, c contract.Component, v contract.Version) error {
	if m.Component != c || m.Version != v {
		return fmt.Errorf("%w: it is %s %s, not %s %s", ErrBad, m.Component, m.Version, c, v)
	}
	if !m.Platform.Runs(contract.Here()) {
		return fmt.Errorf("%w: it is for platform %s", ErrBad, m.Platform)
	}
	return nil
}

// Manifest reads only the manifest of a bundle, which comes first. want is its signed digest.
func Manifest(r io.Reader, want contract.Digest) (contract.Manifest, error) {
	z, err := decoder(r)
	if err != nil {
		return contract.Manifest{}, err
	}
	defer z.Close()
	_, m, err := begin(tar.NewReader(z), want)
	return m, err
}

// begin reads the manifest, and returns its bytes too. Without want any will do.
func begin(t *tar.Reader, want contract.Digest) (data []byte, m contract.Manifest, _ error) {
	h, err := t.Next()
	if err != nil {
		return nil, m, fmt.Errorf("%w: it does not begin as one: %w", ErrBad, err)
	}
	if h.Name != contract.ManifestName || h.Typeflag != tar.TypeReg || h.Size > contract.MaxManifest {
		return nil, m, fmt.Errorf("%w: it does not begin with a manifest", ErrBad)
	}
	data = make([]byte, h.Size)
	if _, err = io.ReadFull(t, data); err != nil {
		return nil, m, fmt.Errorf("%w: %w", ErrBad, err)
	}
	m, err = accept(data, want)
	return data, m, err
}

// accept decodes a manifest. Without want any will do.
func accept(data []byte, want contract.Digest) (m contract.Manifest, err error) {
	if want != "" && contract.Sum(data) != want {
		return m, fmt.Errorf("%w: its manifest is not the signed one", ErrBad)
	}
	if m, err = contract.Spoken.DecodeManifest(data); err == nil && m.Version.Reserved() {
		err = fmt.Errorf("%q is a reserved version", m.Version)
	}
	if err != nil {
		return m, fmt.Errorf("%w: %w", ErrBad, err)
	}
	return m, nil
}

func unpack(disk *durable.Disk, t *tar.Reader, dir string, wantManifest contract.Digest) (contract.Manifest, error) {
	data, m, err := begin(t, wantManifest)
	if err != nil {
		return m, err
	}
	if err := disk.WriteFile(filepath.Join(dir, contract.ManifestName), data, treeFile); err != nil {
		return m, err
	}
	left := map[string]contract.File{}
	for _, f := range m.Files {
		left[f.Path] = f
	}
	for {
		h, err := t.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return m, fmt.Errorf("%w: %w", ErrBad, err)
		}
		if h.Typeflag == tar.TypeDir {
			continue // unpackFile makes the folders that it needs
		}
		f, listed := left[h.Name]
		if !listed {
			return m, fmt.Errorf("%w: %q is not in the manifest, or comes twice", ErrBad, h.Name)
		}
		if h.Typeflag != tar.TypeReg || h.Size != f.Size {
			return m, fmt.Errorf("%w: %q is not a file of %d bytes", ErrBad, h.Name, f.Size)
		}
		if err := unpackFile(disk, t, dir, f); err != nil {
			return m, err
		}
		delete(left, h.Name)
	}
	for name := range left {
		return m, fmt.Errorf("%w: %q is missing", ErrBad, name)
	}
	return m, nil
}

// Modes of a verified tree. Nobody runs files from there, so none is executable.
const (
	treeFile   = 0o640
	treeFolder = 0o750
)

func unpackFile(disk *durable.Disk, r io.Reader, dir string, f contract.File) error {
	path := filepath.Join(dir, filepath.FromSlash(f.Path)) // CheckPath has made sure that this is below dir
	// It hands on its group if the folder above does. A sandbox may forbid to begin with that (RestrictSUIDSGID=).
	above, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	temp, err := disk.New(path, treeFile, treeFolder|above.Mode()&fs.ModeSetgid)
	if err != nil {
		return err
	}
	digest, _, err := contract.CopySum(temp, r)
	if err == nil && digest != f.SHA256 {
		err = fmt.Errorf("%w: %q does not have the signed bytes", ErrBad, f.Path)
	}
	if err != nil {
		return errors.Join(err, temp.Abandon())
	}
	return temp.Commit()
}
