// Package image reads container images, without root and without an engine, and writes them as a bundle holds them: see
// package container. An image is a stranger's input. Every limit holds while it is read, and no path of it is a path of
// this machine before it is known to be plain.
package image

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"sluice/internal/contract"
)

// An Image is one release of a container, for one platform or several.
type Image struct {
	Reference string // as its source names it; "" if that has no name
	Name      string // the last part of its repository, or else the name of its file
	Tag       string // "" if it has none
	Digest    string // of its index or manifest. An archive of the old `docker save` has only that of the configuration
	Variants  map[contract.Platform]*Variant

	close func() error
}

// A Variant is an image for one platform.
type Variant struct {
	config    configuration
	described descriptor // of that
	layers    []layer
}

// A layer is a tar of changes, which may be compressed.
type layer struct {
	open   func() (io.ReadCloser, error) // checks the size, and the digest if there is one
	size   int64
	diffID v1.Hash // of the tar
}

// Close releases the source of an image.
func (i *Image) Close() error { return i.close() }

// transport matches how skopeo and podman begin the names of images.
var transport = regexp.MustCompile(`^(docker://|docker-archive:|oci-archive:|oci:)`)

var likeAFile = regexp.MustCompile(`^[./]|\.(tar|gz|tgz|zst):`)

// locate says where an image is: in a file or a folder, perhaps under one of several tags, or else in a registry.
func locate(source string) (file, tag string) {
	if _, err := os.Stat(source); err == nil {
		return source, ""
	}
	if strings.HasPrefix(source, "docker://") {
		return "", ""
	}
	file, tag, _ = strings.Cut(transport.ReplaceAllString(source, ""), ":")
	if !isLocal(file) && !transport.MatchString(source) {
		return "", ""
	}
	return file, tag
}

// Is reports whether a source is an image. A name without a tag or a digest is none: it may be a misspelt file, of
// which no registry should hear.
func Is(source string) bool {
	if file, _ := locate(source); file != "" {
		return isLocal(file) || transport.MatchString(source)
	}
	_, err := name.ParseReference(transport.ReplaceAllString(source, ""))
	hasTag := strings.ContainsAny(path.Base(source), ":@")
	return transport.MatchString(source) || err == nil && hasTag && !likeAFile.MatchString(source)
}

// Open reads what an image consists of, but not yet its layers. scratch is a folder for large temporary files.
func Open(ctx context.Context, source, scratch string) (image *Image, err error) {
	file, tag := locate(source)
	if file == "" {
		image, err = openRemote(ctx, transport.ReplaceAllString(source, ""))
	} else {
		image, err = openLocal(ctx, file, tag, scratch)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the image %q: %w", source, err)
	}
	if len(image.Variants) == 0 {
		_ = image.Close()
		return nil, fmt.Errorf("%q has no image for Linux", source)
	}
	image.Name, image.Tag = SplitReference(image.Reference)
	image.Name = cmp.Or(image.Name, filepath.Base(file))
	return image, nil
}

// SplitReference returns the last part of a repository, and the tag. An OCI layout may name an image by a tag alone.
func SplitReference(reference string) (repository, tag string) {
	if !strings.ContainsAny(reference, "/:@") {
		return "", reference
	}
	reference, _, _ = strings.Cut(reference, "@")
	repository, tag, _ = strings.Cut(path.Base(reference), ":")
	return repository, tag
}
