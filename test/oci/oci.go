// Package oci writes container images for tests, also such as no tool would.
package oci

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// A T is a test, or one run of a property.
type T interface {
	Helper()
	Fatal(...any)
}

func must(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// An Entry is one of a layer.
type Entry struct {
	tar.Header
	Content string
}

// File returns an entry for a file that all may read.
func File(name, content string) Entry {
	return Entry{tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644}, content}
}

// Tar returns the tar of some entries.
func Tar(t T, entries ...Entry) []byte {
	t.Helper()
	var data bytes.Buffer
	archive := tar.NewWriter(&data)
	for _, e := range entries {
		e.Size = int64(len(e.Content))
		must(t, archive.WriteHeader(&e.Header))
		_, err := archive.Write([]byte(e.Content))
		must(t, err)
	}
	must(t, archive.Close())
	return data.Bytes()
}

// Gzip compresses.
func Gzip(t T, plain []byte) []byte {
	t.Helper()
	var data bytes.Buffer
	writer, _ := gzip.NewWriterLevel(&data, gzip.BestSpeed)
	_, err := writer.Write(plain)
	must(t, cmp.Or(err, writer.Close()))
	return data.Bytes()
}

// A Layout is the folder of an OCI layout.
type Layout string

// Path returns the file of a blob.
func (l Layout) Path(d v1.Descriptor) string {
	return filepath.Join(string(l), "blobs/sha256", d.Digest.Hex)
}

// Digest returns that of some bytes.
func Digest(data []byte) v1.Hash {
	digest, _, _ := v1.SHA256(bytes.NewReader(data))
	return digest
}

// Blob writes a blob.
func (l Layout) Blob(t T, kind types.MediaType, data []byte) v1.Descriptor {
	t.Helper()
	d := v1.Descriptor{MediaType: kind, Size: int64(len(data)), Digest: Digest(data)}
	must(t, cmp.Or(os.MkdirAll(filepath.Dir(l.Path(d)), 0o755), os.WriteFile(l.Path(d), data, 0o644)))
	return d
}

// JSON returns a document.
func JSON(t T, document any) []byte {
	t.Helper()
	data, err := json.Marshal(document)
	must(t, err)
	return data
}

// Image writes an image for a processor, of some tars.
func (l Layout) Image(t T, architecture string, config v1.Config, tars ...[]byte) v1.Descriptor {
	t.Helper()
	var layers []v1.Descriptor
	var diffIDs []v1.Hash
	for _, plain := range tars {
		layers = append(layers, l.Blob(t, types.OCILayer, Gzip(t, plain)))
		diffIDs = append(diffIDs, Digest(plain))
	}
	return l.Manifest(t, architecture, config, layers, diffIDs)
}

// Manifest writes an image of some blobs, with the digests that their tars are said to have.
func (l Layout) Manifest(t T, architecture string, config v1.Config, layers []v1.Descriptor,
	diffIDs []v1.Hash) v1.Descriptor {
	t.Helper()
	file := v1.ConfigFile{OS: "linux", Architecture: architecture, Config: config,
		RootFS: v1.RootFS{Type: "layers", DiffIDs: diffIDs}}
	d := l.Blob(t, types.OCIManifestSchema1, JSON(t, v1.Manifest{SchemaVersion: 2, MediaType: types.OCIManifestSchema1,
		Config: l.Blob(t, types.OCIConfigJSON, JSON(t, file)), Layers: layers}))
	d.Platform = &v1.Platform{OS: "linux", Architecture: architecture}
	return d
}

// Index writes an image of several platforms.
func (l Layout) Index(t T, images ...v1.Descriptor) v1.Descriptor {
	t.Helper()
	return l.Blob(t, types.OCIImageIndex, JSON(t, v1.IndexManifest{SchemaVersion: 2, MediaType: types.OCIImageIndex,
		Manifests: images}))
}

// Name makes the layout one of these images, by their references.
func (l Layout) Name(t T, images map[string]v1.Descriptor) {
	t.Helper()
	index := v1.IndexManifest{SchemaVersion: 2}
	for reference, d := range images {
		d.Annotations = map[string]string{"org.opencontainers.image.ref.name": reference}
		index.Manifests = append(index.Manifests, d)
	}
	must(t, os.WriteFile(filepath.Join(string(l), "index.json"), JSON(t, index), 0o644))
	must(t, os.WriteFile(filepath.Join(string(l), "oci-layout"), []byte(`{"imageLayoutVersion": "1.0.0"}`), 0o644))
}
