package door

import (
	"context"
	"crypto/x509"
	"net/http"
	"regexp"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/token"
)

// A caller is a box that has proved who it is.
type caller struct {
	label contract.Label
	fleet string // "" if the box belongs to no fleet below fleets/
}

func (c caller) String() string {
	if c.fleet == "" {
		return string(c.label)
	}
	return c.fleet + "/" + string(c.label)
}

// may returns nil if a caller may make a request. A captured box must not read another
// fleet, nor speak for another box.
func (c caller) may(a ask) error {
	if a.fleet != c.fleet {
		return refuse(http.StatusForbidden, "this belongs to another fleet")
	}
	if a.label != "" && a.label != c.label && (a.kind != receipt || a.writes) {
		return refuse(http.StatusForbidden, "this belongs to another box")
	}
	return nil
}

// tokenEvery is how often the door looks for new tokens.
const tokenEvery = 2 * time.Second

// loadTokens reads the tokens, and which boxes are denied. While the store can't be read,
// what is known still counts.
func (d *Door) loadTokens(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	said := ""
	if err := d.tokens.Refresh(ctx); err != nil {
		said = err.Error()
	}
	if said != "" && said != d.tokensSaid {
		d.Log.Warn("reading the tokens: " + said)
	}
	d.tokensSaid = said // only this function writes it
}

var boxForm = regexp.MustCompile(`^(?:fleet/([^/]+)/)?box/([^/]+)$`)

// spiffe returns the box that a certificate's SPIFFE id names:
// spiffe://<domain>/box/<label>, or spiffe://<domain>/fleet/<fleet>/box/<label>.
func (d *Door) spiffe(cert *x509.Certificate) (caller, bool) {
	if len(cert.URIs) != 1 { // a SPIFFE certificate has exactly one (X509-SVID, 2)
		return caller{}, false
	}
	path, ok := strings.CutPrefix(cert.URIs[0].String(), "spiffe://"+d.Domain+"/")
	m := boxForm.FindStringSubmatch(path)
	if !ok || m == nil {
		return caller{}, false
	}
	fleet := m[1]
	_, ferr := contract.Parse[contract.Label](fleet)
	label, err := contract.Parse[contract.Label](m[2])
	return caller{label, fleet}, err == nil && (fleet == "" || ferr == nil)
}

// maxBetween is how many certificates may lead from a box's to an authority. If there are more, Go checks up to
// 100 signatures for one request, and a stranger could keep the door busy with few requests.
const maxBetween = 2

// certified returns the box that a client certificate proves. It checks the certificate at
// each request, not once for a connection: boxes keep theirs open for days, and meanwhile
// the certificate may expire, or its authority may be replaced.
func (d *Door) certified(certs []*x509.Certificate) (caller, error) {
	if d.Authorities == nil || d.Domain == "" {
		return caller{}, refuse(http.StatusUnauthorized, "this door accepts no certificates: use a token")
	}
	between := x509.NewCertPool()
	for _, c := range certs[1:min(len(certs), 1+maxBetween)] { // in order (RFC 8446, 4.4.2)
		between.AddCert(c)
	}
	if _, err := certs[0].Verify(x509.VerifyOptions{Roots: d.Authorities(), Intermediates: between,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		return caller{}, refuse(http.StatusUnauthorized, "the certificate is not valid: "+err.Error())
	}
	c, ok := d.spiffe(certs[0])
	if !ok {
		return caller{}, refuse(http.StatusUnauthorized, "the certificate is not one of a box")
	}
	known := d.tokens.Known()
	if known == nil {
		return caller{}, refuse(http.StatusServiceUnavailable, "the list of denied boxes could not be read yet")
	}
	if known.Denied(c.label, c.fleet) {
		return caller{}, refuse(http.StatusUnauthorized, "the operator has denied this box")
	}
	return c, nil
}

// identify returns the box that calls, by its certificate or else by its token.
func (d *Door) identify(r *http.Request) (caller, error) {
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		return d.certified(r.TLS.PeerCertificates)
	}
	headers := r.Header.Values("Authorization")
	if len(headers) != 1 {
		return caller{}, refuse(http.StatusUnauthorized, "prove who you are: with a client certificate, or with one token")
	}
	given, ok := strings.CutPrefix(headers[0], "Bearer ")
	if !ok || !token.Form(given) {
		return caller{}, refuse(http.StatusUnauthorized, "this is not a token")
	}
	known := d.tokens.Known()
	if known == nil {
		return caller{}, refuse(http.StatusServiceUnavailable, "the tokens could not be read yet")
	}
	label, fleet, counts := known.Holder(token.Hash(given))
	if !counts {
		return caller{}, refuse(http.StatusUnauthorized, "this token is unknown")
	}
	return caller{label, fleet}, nil
}

// Rates.
const (
	callerRate   = 20 // requests a second of one caller, on average
	bodyCost     = 3  // requests that one for an asset counts as: the kernel may hold its end for half a minute
	strangerRate = 2  // of an address that has not proved who it is
)
