package store

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
)

// maxBundle is how many bytes a file of certificate authorities may have. A distribution's has about 250 KB.
const maxBundle = 4 << 20

// s3Authorities returns who may sign the certificate of an S3 server: the system's authorities, that of the identity,
// and those of AWS_CA_BUNDLE. Without the last two it returns nil, which crypto/tls takes for the system's.
func s3Authorities(id Identity) (*x509.CertPool, error) {
	var files []string
	if _, err := os.Stat(id(CAFile)); err == nil {
		files = append(files, id(CAFile))
	}
	if file := os.Getenv("AWS_CA_BUNDLE"); file != "" {
		files = append(files, file)
	}
	if len(files) == 0 {
		return nil, nil
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	for _, file := range files {
		data, err := durable.ReadFile(file, maxBundle)
		if err != nil {
			return nil, outcome.Config("the authority of the store's certificate: %w", err)
		}
		if !pool.AppendCertsFromPEM(plaintext.Clean(data)) {
			return nil, outcome.Config("%q holds no certificate", origin(file))
		}
	}
	return pool, nil
}

// authorityFault returns the error for a server whose certificate is from an unknown authority, and nil for any other
// error. It is transient, because a captive portal answers in the same way.
func authorityFault(err error) error {
	if !errors.As(err, new(x509.UnknownAuthorityError)) && !errors.As(err, new(x509.SystemRootsError)) {
		return nil
	}
	return broken{fmt.Errorf("%s. Install the package ca-certificates. If the authority is your own, give it to "+
		"'sluice enroll' with -ca FILE, or elsewhere in SSL_CERT_FILE", line(err.Error()))}
}
