package image

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/archive"
	"sluice/internal/phrase"
)

// The files at the top of an OCI layout, and of what `docker save` wrote before it wrote those.
const (
	layoutFile = "oci-layout"
	indexFile  = "index.json"
	savedFile  = "manifest.json"
)

// firstOfArchive matches the names with which the archive of an image can begin.
var firstOfArchive = regexp.MustCompile(
	`^(blobs/sha256/.*|(sha256:)?[0-9a-f]{64}(\.tar(\.gz)?|\.json|/.*)?|oci-layout|repositories)$`)

// isLocal reports whether a file or a folder is an image. Of an archive it reads only the beginning.
func isLocal(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		_, err := os.Stat(filepath.Join(name, layoutFile))
		return err == nil
	}
	file, err := os.Open(name)
	if err != nil {
		return false
	}
	defer file.Close()
	plain, _, err := archive.Decompress(file)
	if err != nil {
		return false
	}
	defer plain.Close()
	entries := tar.NewReader(io.LimitReader(plain, 2*maxDocument))
	for {
		header, err := entries.Next()
		if err != nil {
			return false
		}
		if name := path.Clean(header.Name); firstOfArchive.MatchString(name) {
			return true
		} else if header.Typeflag != tar.TypeDir && name != indexFile && name != savedFile {
			return false
		}
	}
}

// files opens the files of a layout or an archive by their names.
type files func(name string) (_ io.ReadCloser, size int64, _ error)

func openLocal(ctx context.Context, name, tag, scratch string) (*Image, error) {
	var open files
	var closer io.Closer
	info, err := os.Stat(name)
	if err == nil && info.IsDir() {
		open, closer, err = openFolder(name)
	} else if err == nil {
		open, closer, err = openArchive(ctx, name, scratch)
	}
	if err != nil {
		return nil, err
	}
	read := open.readSaved
	if _, err := open.describe(indexFile); err == nil {
		read = open.readLayout
	}
	image, err := read(tag)
	if err != nil {
		return nil, errors.Join(err, closer.Close())
	}
	image.close = closer.Close
	return image, nil
}

func openFolder(name string) (files, io.Closer, error) {
	root, err := os.OpenRoot(name)
	return func(name string) (io.ReadCloser, int64, error) {
		info, err := root.Stat(name)
		if err != nil {
			return nil, 0, err
		}
		if !info.Mode().IsRegular() {
			return nil, 0, fmt.Errorf("%q is no regular file", name)
		}
		file, err := root.OpenFile(name, os.O_RDONLY|durable.LargeFile, 0)
		return file, info.Size(), err
	}, root, err
}

// maxMembers is how many files the archive of an image has at most.
const maxMembers = 4096

func openArchive(ctx context.Context, name, scratch string) (files, io.Closer, error) {
	file, err := openPlain(ctx, name, scratch)
	if err != nil {
		return nil, nil, err
	}
	members := map[string]*io.SectionReader{}
	links := map[string]string{} // `docker save` has a layer once, however often it is used
	entries := tar.NewReader(file)
	for count := 0; ; count++ {
		header, err := entries.Next()
		if err == io.EOF {
			break
		}
		if err == nil && (count == maxMembers || len(header.Name)+len(header.Linkname) > container.MaxPath) {
			err = fmt.Errorf("it has over %d members, or a very long name", maxMembers)
		}
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("%w: %w", err, errDamaged), file.Close())
		}
		if name := path.Clean(header.Name); header.Typeflag == tar.TypeSymlink {
			links[name] = path.Join(path.Dir(name), header.Linkname)
		} else if at, err := file.Seek(0, io.SeekCurrent); err == nil && header.Typeflag == tar.TypeReg {
			members[name] = io.NewSectionReader(file, at, header.Size)
		}
	}
	return func(name string) (io.ReadCloser, int64, error) {
		member := members[path.Clean(name)]
		if member == nil {
			member = members[links[path.Clean(name)]]
		}
		if member == nil {
			return nil, 0, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
		}
		return io.NopCloser(io.NewSectionReader(member, 0, member.Size())), member.Size(), nil
	}, file, nil
}

// openPlain opens an archive. One that is compressed is unpacked to a file without a name: its index is at its end.
func openPlain(ctx context.Context, name, scratch string) (*os.File, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	plain, compressed, err := archive.Decompress(io.NewSectionReader(file, 0, info.Size()))
	if err == nil && !compressed {
		return file, nil
	}
	defer file.Close()
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	unpacked, err := os.CreateTemp(scratch, "archive-")
	if err != nil {
		return nil, err
	}
	if err = os.Remove(unpacked.Name()); err == nil {
		_, err = io.Copy(unpacked, newBudget(ctx, info.Size(), maxWritten).reader(plain))
	}
	if err == nil {
		_, err = unpacked.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(damaged(err), unpacked.Close())
	}
	return unpacked, nil
}

func (open files) describe(name string) (descriptor, error) {
	file, size, err := open(name)
	if err != nil {
		return descriptor{}, err
	}
	return descriptor{Size: size, file: name}, file.Close()
}

func (open files) blobs(d descriptor) (io.ReadCloser, int64, error) {
	return open(cmp.Or(d.file, path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex)))
}

// decode reads a file at the top. form has a %s where its text goes: a list needs a member, which has its limit.
func (open files) decode(name, form string, document any) error {
	d, err := open.describe(name)
	if err != nil {
		return fmt.Errorf("it has no %s: %w", name, errDamaged)
	}
	data, err := store(open.blobs).read(d, maxDocument)
	if err == nil {
		err = contract.DecodeLenient(fmt.Appendf(nil, form, data), document)
	}
	if err != nil {
		return fmt.Errorf("its %s: %w", name, err)
	}
	return nil
}

func (open files) readLayout(tag string) (*Image, error) {
	var index manifest
	if err := open.decode(indexFile, "%s", &index); err != nil {
		return nil, err
	}
	named := map[string][]descriptor{}
	for _, d := range index.Manifests {
		reference := d.Annotations["io.containerd.image.name"]
		if reference == "" {
			reference = d.Annotations["org.opencontainers.image.ref.name"]
		}
		named[reference] = append(named[reference], d)
	}
	if len(named) > 1 {
		delete(named, "") // what an earlier copy has left, or a signature
	}
	reference, err := choose(named, tag)
	if err != nil {
		return nil, err
	}
	digest := named[reference][0].Digest
	if len(named[reference]) > 1 { // then the index of the layout is that of the image
		all := sha256.New()
		for _, d := range named[reference] {
			all.Write([]byte(d.Digest.Hex))
		}
		digest = digestOf(all)
	}
	variants, err := store(open.blobs).variants(named[reference]...)
	return &Image{Reference: reference, Digest: digest.String(), Variants: variants}, err
}

// A saved is an image in the archive of `docker save`.
type saved struct {
	Config   string
	RepoTags []string `max:"maxListed"`
	Layers   []string `max:"maxListed"`
}

func (open files) readSaved(tag string) (*Image, error) {
	var all struct {
		Images []saved `max:"maxListed"`
	}
	if err := open.decode(savedFile, `{"Images": %s}`, &all); err != nil {
		return nil, err
	}
	named := map[string]saved{}
	for _, image := range all.Images {
		if len(image.RepoTags) == 0 {
			if other, is := named[""]; is && other.Config != image.Config && tag == "" {
				return nil, errSeveral
			}
			named[""] = image
		}
		for i, reference := range image.RepoTags {
			if i == 0 || tag != "" { // it is one image, with several names
				named[reference] = image
			}
		}
	}
	reference, err := choose(named, tag)
	if err != nil {
		return nil, err
	}
	var m manifest
	chosen := named[reference]
	for _, name := range append([]string{chosen.Config}, chosen.Layers[:min(len(chosen.Layers), maxLayers+1)]...) {
		d, err := open.describe(name)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", err, errDamaged)
		}
		m.Layers = append(m.Layers, d)
	}
	m.Config, m.Layers = m.Layers[0], m.Layers[1:]
	// The configuration is named after its digest, and has those of the layers.
	name := strings.TrimSuffix(path.Base(chosen.Config), ".json")
	digest, err := v1.NewHash("sha256:" + strings.TrimPrefix(name, "sha256:"))
	if err != nil {
		return nil, fmt.Errorf("its configuration is not named after a digest: %w", errDamaged)
	}
	m.Config.Digest = digest
	image := &Image{Reference: reference, Digest: digest.String(), Variants: map[contract.Platform]*Variant{}}
	return image, store(open.blobs).addVariant(image.Variants, m)
}

// maxNamed is how many images an error names.
const maxNamed = 8

// choose returns the one reference that a tag means. With "" there must be only one.
func choose[T any](named map[string]T, tag string) (string, error) {
	if _, exact := named[tag]; exact && tag != "" {
		return tag, nil
	}
	all := slices.Sorted(maps.Keys(named))
	meant := slices.DeleteFunc(slices.Clone(all), func(reference string) bool {
		return tag != "" && reference != tag && !strings.HasSuffix(reference, ":"+tag) &&
			!strings.HasSuffix(reference, "/"+tag)
	})
	switch {
	case len(meant) == 1:
		return meant[0], nil
	case len(all) == 0:
		return "", fmt.Errorf("it is empty: %w", errDamaged)
	}
	return "", fmt.Errorf("it has %q: choose one, as in FILE:TAG", phrase.Some(all, maxNamed))
}
