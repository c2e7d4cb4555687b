// Package authority is a deployment's own certificate authority, which vouches for its doors. Boxes pin it, and its key
// stays in the operator's home. So a door can be replaced or doubled without a visit to any box.
//
// It revokes nothing, and nothing that it signs expires: a box may have no clock, and nobody may be able to reach it.
package authority

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"slices"
	"time"

	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
)

// Names of the authority's files in a home.
const (
	KeyFile         = "door-ca.key"
	CertificateFile = "door-ca.crt"
	HostsFile       = "door-hosts" // for which it has issued, one a line
)

const (
	certificateBlock = "CERTIFICATE"
	maxPEM           = 1 << 20 // bytes of a certificate with its chain, or of a key
)

// The validity of every certificate. The end is the one that means "none" (RFC 5280, 4.1.2.5).
var (
	notBefore = time.Unix(0, 0)
	notAfter  = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)
)

// An authority can issue certificates.
type authority struct {
	key         ed25519.PrivateKey
	certificate *x509.Certificate
}

// For returns the authority's certificate if this home has issued one for the host of a store's URL, and otherwise nil.
// It needs no key.
func For(h *profile.Home, boxStoreURL string) (der []byte, _ error) {
	host, isDoor := hostOf(boxStoreURL)
	if !isDoor || h == nil || h.Dir == "" {
		return nil, nil
	}
	hosts, err := readHosts(h)
	if err != nil || !slices.Contains(hosts, host) {
		return nil, err
	}
	certificate, err := readCertificate(h.Path(CertificateFile))
	if err != nil {
		return nil, err
	}
	return certificate.Raw, nil
}

// Make makes the authority of a home, unless it has one. The home may be unfinished.
func Make(ctx context.Context, h *profile.Home) error {
	release, err := h.Lock(ctx)
	if err != nil {
		return err
	}
	defer release()
	a, err := open(h)
	if err == nil && a == nil {
		a, err = create(h)
	}
	if err != nil || userfile.Exists(h.Path(CertificateFile)) {
		return err
	}
	// After the key: a certificate alone says that the key is on another machine.
	return userfile.Disk.WriteFile(h.Path(CertificateFile), encode(a.certificate.Raw), 0o644)
}

func create(h *profile.Home) (*authority, error) {
	if err := keyfile.KeepOutOfGit(h.Dir); err != nil {
		return nil, err
	}
	key, err := keyfile.New(h.Path(KeyFile), "")
	if err != nil {
		return nil, err
	}
	return selfSigned(key)
}

// open returns the authority of a home, nil if it has none. It writes nothing.
func open(h *profile.Home) (*authority, error) {
	keyFile, certificateFile := h.Path(KeyFile), h.Path(CertificateFile)
	if !userfile.Exists(keyFile) {
		if userfile.Exists(certificateFile) {
			return nil, outcome.Config("%q has no key beside it: copy %s there from %s", certificateFile, KeyFile,
				whereTheKeyIs)
		}
		return nil, nil
	}
	key, err := keyfile.ReadPrivate(keyFile)
	if err != nil {
		return nil, err
	}
	certificate, err := readCertificate(certificateFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return selfSigned(key)
	case err != nil:
		return nil, err
	case !key.Public().(ed25519.PublicKey).Equal(certificate.PublicKey):
		return nil, outcome.Config("%q is not the key of %q: copy both from %s", keyFile, certificateFile, whereTheKeyIs)
	}
	return &authority{key, certificate}, nil
}

const whereTheKeyIs = "the home in which 'sluice init -door' ran first, or from its backup"

// selfSigned makes the certificate of a key. One key always gives the same bytes, because nothing in them is random,
// not even an Ed25519 signature (RFC 8032). So a copy of the key gives the certificate that boxes have pinned.
func selfSigned(key ed25519.PrivateKey) (*authority, error) {
	public := key.Public().(ed25519.PublicKey)
	digest := sha256.Sum256(public)
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: fmt.Sprintf("Sluice door authority %x", digest[:8])},
		SubjectKeyId:          digest[:20], // RFC 7093, 2. The default differs between releases of Go
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageCertSign,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(nil, template, template, public, key)
	if err != nil {
		return nil, err
	}
	certificate, err := x509.ParseCertificate(der)
	return &authority{key, certificate}, err
}

// readCertificate returns the first certificate of a file.
func readCertificate(file string) (*x509.Certificate, error) {
	data, err := userfile.Read(file, maxPEM, "Copy it from "+whereTheKeyIs)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(plaintext.Clean(data)); block != nil && block.Type == certificateBlock {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			return certificate, nil
		}
	}
	return nil, outcome.Config("%q holds no certificate: move it away, and run 'sluice init -door' again", file)
}

func encode(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der})
}
