package image

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"sluice/internal/contract"
)

// Limits of the documents of an image.
const (
	maxDocument      = 1 << 20 // bytes of an index or a manifest, and of what counts of a configuration
	maxConfiguration = 4 << 20 // bytes of all of that, with its history
	maxLayers        = 256     // Docker runs half as many
	maxManifests     = 256     // that are read of one index, with those in it
)

// A store returns the bytes that a descriptor names, unchecked, and how many it has; 0 if it can't tell.
type store func(descriptor) (_ io.ReadCloser, size int64, _ error)

// open returns a blob that fails at its end unless it has the size and the digest of its descriptor.
func (s store) open(d descriptor) (io.ReadCloser, error) {
	if d.Digest == (v1.Hash{}) && d.file == "" {
		return nil, fmt.Errorf("it names a part without a digest: %w", errDamaged)
	}
	blob, size, err := s(d)
	if err != nil {
		return nil, err
	}
	if size > 0 && size < d.Size { // before the size that it claims decides how much it may unpack to
		return nil, errors.Join(errCutShort, blob.Close())
	}
	return &checked{ReadCloser: blob, left: d.Size, want: d.Digest, hash: sha256.New()}, nil
}

// errDamaged says that an image is not what its own documents say.
var errDamaged = errors.New("the image is damaged: save or pull it again")

var errCutShort = fmt.Errorf("it is cut short: %w", errDamaged)

type checked struct {
	io.ReadCloser
	left int64
	want v1.Hash // the zero value: any
	hash hash.Hash
}

func (c *checked) Read(data []byte) (int, error) {
	count, err := c.ReadCloser.Read(data)
	c.hash.Write(data[:count])
	switch c.left -= int64(count); {
	case c.left < 0:
		return count, fmt.Errorf("it is longer than it should be: %w", errDamaged)
	case err == io.EOF && c.left > 0:
		return count, errCutShort
	case err == io.EOF && c.want != v1.Hash{} && digestOf(c.hash) != c.want:
		return count, fmt.Errorf("it does not have the digest %s: %w", c.want, errDamaged)
	}
	return count, err
}

func digestOf(h hash.Hash) v1.Hash {
	return v1.Hash{Algorithm: "sha256", Hex: hex.EncodeToString(h.Sum(nil))}
}

// read returns a document of at most so many bytes.
func (s store) read(d descriptor, limit int64) ([]byte, error) {
	if d.Size > limit {
		return nil, fmt.Errorf("it has over %d bytes", limit)
	}
	blob, err := s.open(d)
	if err != nil {
		return nil, err
	}
	defer blob.Close()
	return io.ReadAll(blob)
}

func (s store) decode(d descriptor, limit int64, document any) error {
	data, err := s.read(d, limit)
	if err == nil {
		err = contract.DecodeLenient(data, document)
	}
	if err != nil {
		return fmt.Errorf("one of its documents: %w", err)
	}
	return nil
}

// A manifest is an index, if it has manifests, or else that of one image. Docker's formats have the same members.
type manifest struct {
	Manifests []descriptor `json:"manifests" max:"maxListed"`
	Config    descriptor   `json:"config"`
	Layers    []descriptor `json:"layers" max:"maxListed"`
}

// A descriptor names a blob.
type descriptor struct {
	MediaType   types.MediaType   `json:"mediaType"`
	Size        int64             `json:"size"`
	Digest      v1.Hash           `json:"digest" max:"maxListed"`
	Annotations map[string]string `json:"annotations" max:"maxListed"`
	Platform    *struct {
		OS string `json:"os"`
	} `json:"platform"`

	file   string // has the blob, if that is not found by its digest
	origin int    // which of the descriptors that variants was given leads to it
}

// variants returns the images for Linux that some descriptors lead to.
func (s store) variants(queue ...descriptor) (map[contract.Platform]*Variant, error) {
	found := map[contract.Platform]*Variant{}
	var missing error
	for i := range queue {
		queue[i].origin = i
	}
	for read := 0; len(queue) > 0; queue = queue[1:] {
		if p := queue[0].Platform; p != nil && p.OS != "linux" { // also signatures and attestations
			continue
		}
		var m manifest
		err := s.decode(queue[0], maxDocument, &m)
		if read++; read > maxManifests || len(m.Manifests) > maxManifests {
			return nil, fmt.Errorf("it has over %d manifests", maxManifests)
		}
		for _, d := range m.Manifests {
			d.origin = queue[0].origin
			queue = append(queue, d)
		}
		m.Config.origin = queue[0].origin
		if err == nil && m.Manifests == nil {
			err = s.addVariant(found, m)
		}
		if errors.Is(err, fs.ErrNotExist) { // `docker save` lists all platforms, and has those that were pulled
			missing = fmt.Errorf("%w: %w", err, errDamaged)
		} else if err != nil {
			return nil, err
		}
	}
	if len(found) == 0 {
		return nil, missing
	}
	return found, nil
}

var errSeveral = errors.New("it has several images, and no name tells them apart: save only one, or give each a tag")

func (s store) addVariant(found map[contract.Platform]*Variant, m manifest) error {
	if m.Config.Size == 0 {
		return errors.New("it is no image of the OCI or of Docker since 2016: push it again with a newer tool")
	}
	v := &Variant{described: m.Config}
	if err := s.decode(m.Config, maxConfiguration, &v.config); err != nil {
		return err
	}
	if kept, _ := json.Marshal(v.config); len(kept) > maxDocument {
		return fmt.Errorf("its configuration has over %d bytes", maxDocument)
	}
	platform, runs := v.config.platform()
	other := found[platform]
	if other != nil && other.config.Variant == v.config.Variant && other.described.origin != m.Config.origin &&
		other.described.Digest != m.Config.Digest {
		return errSeveral
	}
	// Of two for one processor, the one with the lower variant runs on more boxes. Of two alike in one index, the first
	// counts (image-index.md of the OCI image specification).
	if !runs || other != nil && other.config.Variant <= v.config.Variant {
		return nil
	}
	if len(m.Layers) > maxLayers {
		return fmt.Errorf("it has over %d layers", maxLayers)
	}
	if len(m.Layers) != len(v.config.RootFS.DiffIDs) {
		return fmt.Errorf("its manifest and its configuration have other layers: %w", errDamaged)
	}
	for i, d := range m.Layers {
		v.layers = append(v.layers, layer{size: d.Size, diffID: v.config.RootFS.DiffIDs[i],
			open: func() (io.ReadCloser, error) { return s.open(d) }})
	}
	found[platform] = v
	return nil
}
