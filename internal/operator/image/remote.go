package image

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	registry "github.com/google/go-containerregistry/pkg/v1/remote/transport"

	stores "sluice/internal/store"
)

// openRemote opens an image in a registry, with the credentials that Docker or Podman has stored.
func openRemote(ctx context.Context, text string) (*Image, error) {
	reference, err := name.ParseReference(text)
	if err != nil {
		return nil, err
	}
	repository := reference.Context()
	puller, err := remote.NewPuller(remote.WithAuthFromKeychain(authn.DefaultKeychain),
		remote.WithTransport(encrypted{newLimited()}))
	if err != nil {
		return nil, err
	}
	top, err := puller.Get(ctx, reference)
	if err != nil {
		return nil, explain(err, repository)
	}
	blobs := store(func(d descriptor) (io.ReadCloser, int64, error) {
		at := repository.Digest(d.Digest.String())
		switch {
		case d.Digest == top.Digest:
			return io.NopCloser(bytes.NewReader(top.Manifest)), top.Size, nil
		case d.MediaType.IsImage(), d.MediaType.IsIndex():
			found, err := puller.Get(ctx, at)
			if err != nil {
				return nil, 0, explain(err, repository)
			}
			return io.NopCloser(bytes.NewReader(found.Manifest)), found.Size, nil
		}
		blob, err := puller.Layer(ctx, at)
		if err != nil {
			return nil, 0, err
		}
		size, _ := blob.Size() // not every registry tells
		content, err := blob.Compressed()
		return content, size, err
	})
	variants, err := blobs.variants(descriptor{MediaType: top.MediaType, Size: top.Size, Digest: top.Digest})
	if _, tag := SplitReference(text); tag == "" && reference.Identifier() == name.DefaultTag {
		text += ":" + name.DefaultTag
	}
	return &Image{Reference: text, Digest: top.Digest.String(), Variants: variants,
		close: func() error { return nil }}, err
}

// explain adds what to do to the refusal of a registry.
func explain(err error, repository name.Repository) error {
	if errors.As(err, new(*http.MaxBytesError)) {
		return fmt.Errorf("its manifest has over %d bytes", maxDocument)
	}
	var refusal *registry.Error
	if !errors.As(err, &refusal) {
		return err
	}
	switch refusal.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%s denies it, or has no such image: check the name, or run 'docker login %[1]s' or 'podman "+
			"login %[1]s'", repository.RegistryStr())
	case http.StatusNotFound:
		return fmt.Errorf("%s has no such image: check the name and the tag", repository.RegistryStr())
	}
	return err
}

// encrypted refuses plain HTTP, except on loopback. The library falls back to it for every private address, and would
// send the password along.
type encrypted struct{ http.RoundTripper }

func (e encrypted) RoundTrip(request *http.Request) (*http.Response, error) {
	host := request.URL.Hostname()
	if address, _ := netip.ParseAddr(host); request.URL.Scheme != "https" && !address.IsLoopback() && host != "localhost" {
		return nil, fmt.Errorf("%s is not asked without TLS: pull the image, and give the file of 'docker save'", host)
	}
	return e.RoundTripper.RoundTrip(request)
}

// limited gives up a registry that does not answer or stalls, and a manifest that is too large. The library would wait
// for ever, and read 100 MiB.
type limited struct{ stores.Patient }

func newLimited() limited {
	transport := remote.DefaultTransport.(*http.Transport).Clone()
	transport.ResponseHeaderTimeout = stores.SlowPatience
	return limited{stores.Patient{RoundTripper: transport}}
}

func (l limited) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := l.Patient.RoundTrip(request)
	if os.IsTimeout(err) { // not wrapped, or the library would wait twice more
		return nil, fmt.Errorf("%s does not answer in time: try again later", request.URL.Host)
	}
	if err == nil && strings.Contains(request.Header.Get("Accept"), ".manifest.") { // also after a redirect
		response.Body = http.MaxBytesReader(nil, response.Body, maxDocument)
	}
	return response, err
}
