package store

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
)

// errHandshakeOnly ends a connection that was only made to see the door's certificates.
var errHandshakeOnly = errors.New("only the handshake was wanted")

// DoorAuthority returns, as PEM, the certificate of a door's chain that is pinned. It sends the door nothing: a client
// that has the result as its CAFile checks the chain.
func DoorAuthority(ctx context.Context, url string, id Identity, pinned func(der []byte) bool) ([]byte, error) {
	found := make(chan []byte, 1)
	config := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, // no handshake succeeds
		VerifyConnection: func(state tls.ConnectionState) error {
			for _, certificate := range state.PeerCertificates {
				if pinned(certificate.Raw) {
					found <- pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Raw})
					return errHandshakeOnly
				}
			}
			return errors.New("its certificate is not from the authority that the invitation names: another server answers " +
				"there, or a proxy that ends TLS")
		}}
	transport, err := throughProxy(&http.Transport{DialContext: dial, TLSClientConfig: config,
		TLSHandshakeTimeout: dialTimeout}, id)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, url, nil)
	if err != nil {
		return nil, err
	}
	if _, err = transport.RoundTrip(request); errors.Is(err, errHandshakeOnly) {
		return <-found, nil
	}
	if fault := proxyFault(err); fault != nil {
		return nil, fault
	}
	return nil, fmt.Errorf("%s: %w: %w", url, ErrTransient, err) // a captive portal looks the same
}
