// Package signon is single sign-on by OpenID Connect: the authorization code flow with PKCE, and the rules that give
// roles to those for whom the provider vouches.
//
// It asks the provider only while somebody signs in, and keeps none of its tokens. So it does not notice when the
// provider disables somebody.
package signon

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"sluice/internal/contract"
	"sluice/internal/leak"
)

const (
	stepTime      = 20 * time.Second // for all requests of one step of a sign-in
	keepDiscovery = 10 * time.Minute
	maxAnswer     = 1 << 20 // bytes of one of the provider
	maxGroups     = 1000    // of one person
)

// Why somebody is not signed in. These are for that person, and what they wrap is for the log.
var (
	ErrState       = errors.New("this sign-in was not begun in this browser, or too long ago: try again")
	ErrDeclined    = errors.New("the provider has not signed you in: try again, or ask its administrator")
	ErrUnavailable = errors.New("the provider can't be used now, and the console's log says why: try again, or use a " +
		"token")
	ErrInvalid    = errors.New("the provider's answer is not valid, and the console's log says why")
	ErrUnverified = errors.New("the provider has not verified your e-mail address: verify it there, and try again")
)

// A Failure is a sign-in that has failed.
type Failure struct {
	Kind   error  // one of the errors of this package
	Detail string // without secrets
}

func (f *Failure) Error() string { return fmt.Sprintf("%s (%s)", f.Kind, f.Detail) }
func (f *Failure) Unwrap() error { return f.Kind }

// A Provider is an OpenID provider, and the client that the console is there.
type Provider struct {
	Issuer    string
	Client    string
	Secret    string
	Transport http.RoundTripper

	last atomic.Pointer[discovery]
}

// Check returns what is wrong with the issuer, without asking it.
func (p *Provider) Check() error {
	u, err := url.Parse(p.Issuer)
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || strings.ContainsAny(p.Issuer, "?#") {
		return errors.New("it must be a URL such as https://id.example.com, without a user or a query")
	}
	if before, _, found := strings.Cut(p.Issuer, "/.well-known/"); found {
		return fmt.Errorf("this is a document of the provider: its issuer is %s", before)
	}
	return nil
}

// Name is what people know a provider by, once it has passed Check.
func (p *Provider) Name() string {
	u, _ := url.Parse(p.Issuer)
	return u.Hostname()
}

// An Attempt is the secret of one sign-in. Only the browser keeps it, so strangers take no memory of the console.
type Attempt string

// NewAttempt returns one that nobody can guess.
func NewAttempt() Attempt { return Attempt(rand.Text()) }

// derive returns a value that tells nothing about those for other purposes: state and nonce travel in URLs.
func (a Attempt) derive(purpose string) string {
	return string(contract.Sum([]byte(purpose + "\n" + string(a))))
}

func (a Attempt) state() string    { return a.derive("state") }
func (a Attempt) nonce() string    { return a.derive("nonce") }
func (a Attempt) verifier() string { return a.derive("verifier") }

// Begin returns where a browser signs in. The provider sends it on to callback.
func (p *Provider) Begin(ctx context.Context, attempt Attempt, callback string) (string, error) {
	ctx, cancel := p.step(ctx)
	defer cancel()
	found, err := p.discover(ctx)
	if err != nil {
		return "", p.fail(ErrUnavailable, err)
	}
	return p.client(found, callback).AuthCodeURL(attempt.state(), oidc.Nonce(attempt.nonce()),
		oauth2.S256ChallengeOption(attempt.verifier())), nil
}

// Finish returns who has signed in. answer is the query with which the browser has come to callback.
func (p *Provider) Finish(ctx context.Context, attempt Attempt, callback string, answer url.Values) (Person, error) {
	switch {
	case attempt == "":
		return Person{}, p.fail(ErrState, errors.New("the browser has no cookie of it"))
	case subtle.ConstantTimeCompare([]byte(answer.Get("state")), []byte(attempt.state())) != 1:
		return Person{}, p.fail(ErrState, errors.New("the state is another"))
	case answer.Has("iss") && answer.Get("iss") != p.Issuer: // RFC 9207
		return Person{}, p.fail(ErrInvalid, fmt.Errorf("it comes from issuer %q", answer.Get("iss")))
	case answer.Has("error"):
		return Person{}, p.fail(ErrDeclined, fmt.Errorf("%q: %q", answer.Get("error"), answer.Get("error_description")))
	}
	ctx, cancel := p.step(ctx)
	defer cancel()
	found, err := p.discover(ctx)
	if err != nil {
		return Person{}, p.fail(ErrUnavailable, err)
	}
	tokens, err := p.client(found, callback).Exchange(ctx, answer.Get("code"), oauth2.VerifierOption(attempt.verifier()))
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // whose text may repeat the request
		kind := ErrUnavailable
		if refused.ErrorCode == "invalid_grant" { // the code is old, used, or that of another attempt
			kind = ErrState
		}
		return Person{}, p.fail(kind, fmt.Errorf("redeeming the code as client %q: status %d, %q", p.Client,
			refused.Response.StatusCode, refused.ErrorCode))
	}
	if err != nil {
		return Person{}, p.fail(ErrUnavailable, fmt.Errorf("redeeming the code: %w", err))
	}
	said, err := p.verify(ctx, found, attempt, tokens)
	if err != nil {
		return Person{}, p.fail(ErrInvalid, err, tokens.AccessToken)
	}
	return p.person(said)
}

// claims are what the provider says of somebody.
type claims struct {
	Party    string   `json:"azp"`
	Address  string   `json:"email"`
	Verified any      `json:"email_verified"` // some providers put it in quotes
	Groups   []string `json:"groups"`
}

// verify returns the claims of a valid ID token. What that lacks comes from the userinfo endpoint, which is the
// standard's place for it (OpenID Connect Core 1.0, 5.4).
func (p *Provider) verify(ctx context.Context, found *discovery, attempt Attempt,
	tokens *oauth2.Token) (said claims, _ error) {
	text, _ := tokens.Extra("id_token").(string)
	id, err := found.Verifier(&oidc.Config{ClientID: p.Client}).Verify(ctx, text)
	if err == nil {
		err = id.Claims(&said)
	}
	switch {
	case err != nil:
		return claims{}, fmt.Errorf("the ID token: %w", err)
	case id.Nonce != attempt.nonce():
		return claims{}, errors.New("the ID token has the nonce of another sign-in")
	case said.Party != "" && said.Party != p.Client:
		return claims{}, fmt.Errorf("the ID token was issued to client %q", said.Party)
	case said.Verified != nil && said.Groups != nil, found.UserInfoEndpoint() == "":
		return said, nil
	}
	var more claims
	info, err := found.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
	if err == nil {
		err = info.Claims(&more)
	}
	if err != nil {
		return claims{}, fmt.Errorf("the userinfo: %w", err)
	}
	if info.Subject != id.Subject {
		return claims{}, errors.New("the userinfo is about somebody else than the ID token")
	}
	if said.Verified == nil { // only together: it is about that address
		said.Address = more.Address
		said.Verified = more.Verified
	}
	if said.Groups == nil {
		said.Groups = more.Groups
	}
	return said, nil
}

// person needs a verified address also of somebody whose role comes from a group: it is their name in the history.
func (p *Provider) person(said claims) (Person, error) {
	address, valid := parseAddress(said.Address)
	switch {
	case said.Verified != true && said.Verified != "true":
		return Person{}, p.fail(ErrUnverified, fmt.Errorf("email is %q, and email_verified is not true", said.Address))
	case !valid:
		return Person{}, p.fail(ErrInvalid, fmt.Errorf("%q is no e-mail address", said.Address))
	case len(said.Groups) > maxGroups:
		return Person{}, p.fail(ErrInvalid, fmt.Errorf("%s is in more than %d groups: have the provider send only "+
			"those that matter here", address, maxGroups))
	}
	person := Person{Address: address, Marks: Marks{p.mark(address)}}
	for _, group := range said.Groups {
		person.Marks = append(person.Marks, p.mark(groupPrefix+group))
	}
	return person, nil
}

// fail keeps secrets out of the detail, which may quote the provider.
func (p *Provider) fail(kind, cause error, secrets ...string) error {
	detail := cause.Error()
	for _, secret := range append(secrets, p.Secret) {
		if secret != "" {
			detail = strings.ReplaceAll(detail, secret, leak.Placeholder)
		}
	}
	return &Failure{kind, contract.Clip(detail)}
}

// A discovery is what the provider says about itself.
type discovery struct {
	*oidc.Provider
	scopes []string // to ask for
	at     time.Time
}

func (p *Provider) discover(ctx context.Context) (*discovery, error) {
	if last := p.last.Load(); last != nil && time.Since(last.at) < keepDiscovery {
		return last, nil
	}
	var offer struct {
		Scopes []string `json:"scopes_supported"`
	}
	provider, err := oidc.NewProvider(ctx, p.Issuer)
	if err == nil {
		err = cmp.Or(provider.Claims(&offer), checkHTTPS(provider.Endpoint().AuthURL))
	}
	if err != nil {
		return nil, fmt.Errorf("reading the configuration of %s: %w", p.Issuer, err)
	}
	found := &discovery{Provider: provider, scopes: []string{oidc.ScopeOpenID, "email"}, at: time.Now()}
	// No standard says which scope has the groups, and a provider may refuse one that it does not know.
	for _, scope := range []string{"profile", "groups"} {
		if slices.Contains(offer.Scopes, scope) {
			found.scopes = append(found.scopes, scope)
		}
	}
	p.last.Store(found)
	return found, nil
}

func (p *Provider) client(found *discovery, callback string) *oauth2.Config {
	return &oauth2.Config{ClientID: p.Client, ClientSecret: p.Secret, Endpoint: found.Endpoint(), RedirectURL: callback,
		Scopes: found.scopes}
}

// step returns the context for the requests of one step. They follow no redirect, which would take the secret along.
func (p *Provider) step(ctx context.Context) (context.Context, context.CancelFunc) {
	client := &http.Client{Transport: limited{p.Transport}, Timeout: stepTime,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return context.WithTimeout(oidc.ClientContext(ctx, client), stepTime)
}

// limited is a transport for HTTPS alone, whose answers have a limit. Package oidc reads whatever comes.
type limited struct{ http.RoundTripper }

func (l limited) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := checkHTTPS(r.URL.String()); err != nil {
		return nil, err
	}
	answer, err := l.RoundTripper.RoundTrip(r)
	if err == nil {
		answer.Body = http.MaxBytesReader(nil, answer.Body, maxAnswer)
	}
	return answer, err
}

func checkHTTPS(endpoint string) error {
	if !strings.HasPrefix(endpoint, "https://") {
		return fmt.Errorf("the endpoint %q is not HTTPS", endpoint)
	}
	return nil
}
