package console

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"sluice/internal/server/signon"
)

const clientSecret = "the-secret-of-the-test's-client"

// An object is one of JSON.
type object = map[string]any

// A provider is testdata/provider.mjs behind a proxy with TLS, which can make it faulty.
type provider struct {
	t      *testing.T
	server *httptest.Server
	key    *rsa.PrivateKey
	fault  atomic.Pointer[fault]
}

// A fault changes what a provider answers.
type fault struct {
	down   bool
	claims object          // of the ID token, which is signed again
	key    *rsa.PrivateKey // that signs it, if not the provider's
	path   string
	answer object // members of the answer at path
}

func newProvider(t *testing.T, callback string, accounts map[string]object) *provider {
	t.Helper()
	if os.Getenv("OIDC_PROVIDER") == "" {
		t.Skip("OIDC_PROVIDER names no folder with oidc-provider: `make test` installs it")
	}
	p := &provider{t: t, server: httptest.NewUnstartedServer(nil), key: newKey(t)}
	p.fault.Store(&fault{})
	settings, err := json.Marshal(object{"issuer": "https://" + p.server.Listener.Addr().String(), "accounts": accounts,
		"key":    jose.JSONWebKey{Key: p.key, KeyID: "test"},
		"client": object{"client_id": "sluice", "client_secret": clientSecret, "redirect_uris": []string{callback}}})
	p.must(err)
	node := exec.Command("node", "testdata/provider.mjs", string(settings))
	var log bytes.Buffer
	node.Stderr = &log
	in, err := node.StdinPipe()
	p.must(err)
	out, err := node.StdoutPipe()
	p.must(err)
	p.must(node.Start())
	t.Cleanup(func() {
		p.server.Close()
		_ = in.Close()
		if err := node.Wait(); err != nil {
			t.Errorf("the provider: %v: %s", err, &log)
		}
	})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if port, found := strings.CutPrefix(lines.Text(), "port "); found {
			p.serve("127.0.0.1:" + port)
			return p
		}
	}
	t.Fatal("the provider has not started")
	return nil
}

func newKey(t *testing.T) *rsa.PrivateKey {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func (p *provider) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *provider) serve(address string) {
	proxy := &httputil.ReverseProxy{ModifyResponse: p.spoil, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: address})
		r.SetXForwarded()
	}}
	p.server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.fault.Load().down {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})
	p.server.StartTLS()
}

// client returns what a console that has just started knows of the provider.
func (p *provider) client() *signon.Provider {
	return &signon.Provider{Issuer: p.server.URL, Client: "sluice", Secret: clientSecret,
		Transport: p.server.Client().Transport}
}

// has gives the provider a fault until a test ends.
func (p *provider) has(t *testing.T, f fault) {
	p.fault.Store(&f)
	t.Cleanup(func() { p.fault.Store(&fault{}) })
}

func (p *provider) spoil(answer *http.Response) error {
	f, path := p.fault.Load(), answer.Request.URL.Path
	signs := path == "/token" && f.claims != nil && answer.StatusCode == http.StatusOK
	if !signs && path != f.path {
		return nil
	}
	data, err := io.ReadAll(answer.Body)
	if err != nil {
		return err
	}
	members := f.answer
	if signs {
		var tokens struct {
			ID string `json:"id_token"`
		}
		if err := json.Unmarshal(data, &tokens); err != nil {
			return err
		}
		signed, err := p.signAgain(tokens.ID, f)
		if err != nil {
			return err
		}
		members = object{"id_token": signed}
	}
	data, err = with(data, members)
	answer.Body = io.NopCloser(bytes.NewReader(data))
	answer.Header.Del("Content-Length")
	return err
}

func (p *provider) signAgain(token string, f *fault) (string, error) {
	signed, err := jose.ParseSignedCompact(token, []jose.SignatureAlgorithm{jose.RS256})
	if err != nil {
		return "", err
	}
	claims, err := with(signed.UnsafePayloadWithoutVerification(), f.claims)
	if err != nil {
		return "", err
	}
	key := jose.JSONWebKey{Key: p.key, KeyID: "test"}
	if f.key != nil {
		key.Key = f.key
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, nil)
	if err == nil {
		signed, err = signer.Sign(claims)
	}
	if err != nil {
		return "", err
	}
	return signed.CompactSerialize()
}

// with returns an object that has some other members.
func with(data []byte, members object) ([]byte, error) {
	var all object
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, err
	}
	for name, value := range members {
		all[name] = value
	}
	return json.Marshal(all)
}
