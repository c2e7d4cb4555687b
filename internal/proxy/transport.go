package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"
)

// handshakeTimeout is how long TLS with a proxy may take to begin.
const handshakeTimeout = 10 * time.Second

// An Error says that a request did not get past the proxy. It says nothing about the server behind it.
type Error struct {
	// Misconfigured is set if the variable is wrong, or its password: another try would end the same way.
	Misconfigured bool

	err error
}

func (e *Error) Error() string { return e.err.Error() }
func (e *Error) Unwrap() error { return e.err }

// Transport returns a transport like base that obeys the settings. It takes base over, and ignores base.Proxy.
//
// A value that is no URL fails the requests that would use it. They never go directly instead.
func (s Settings) Transport(base *http.Transport) http.RoundTripper {
	base.Proxy = nil
	if s.Direct() {
		return base
	}
	// httpproxy only applies NO_PROXY here. It would take a value that it can't parse for no proxy.
	const placeholder = "proxy.invalid"
	config := httpproxy.Config{HTTPProxy: placeholder, HTTPSProxy: placeholder, NoProxy: s.except}
	r := &router{direct: base, match: config.ProxyFunc(), routes: map[string]http.RoundTripper{}}
	if s.https != "" {
		r.routes["https"] = newRoute(httpsVariable, s.https, base)
	}
	if s.http != "" {
		r.routes["http"] = newRoute(httpVariable, s.http, base)
	}
	return r
}

// A router sends each request directly, or by the route of its scheme.
type router struct {
	direct http.RoundTripper
	routes map[string]http.RoundTripper
	match  func(*url.URL) (*url.URL, error) // returns nil for loopback, and for the hosts of NO_PROXY
}

func (r *router) RoundTrip(request *http.Request) (*http.Response, error) {
	return r.choose(request.URL).RoundTrip(request)
}

func (r *router) choose(target *url.URL) http.RoundTripper {
	route := r.routes[target.Scheme]
	if proxy, _ := r.match(target); route == nil || proxy == nil {
		return r.direct
	}
	return route
}

// A route is the way through one proxy.
type route struct {
	variable  string
	proxy     *url.URL
	transport *http.Transport
}

func newRoute(variable, value string, base *http.Transport) http.RoundTripper {
	proxy, ok := parseURL(value)
	if !ok {
		return brokenRoute{variable}
	}
	r := &route{variable: variable, proxy: proxy, transport: base.Clone()}
	dial := base.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	plain := *proxy
	if proxy.Scheme == "https" {
		// net/http would use the server's TLS settings for the proxy, too: its authority, and the client certificate.
		plain.Scheme = "http"
		dial = withTLS(dial, proxy.Hostname())
	}
	r.transport.Proxy = http.ProxyURL(&plain)
	r.transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, &Error{err: fmt.Errorf("%s can't be reached: %w", r, err)}
		}
		return conn, nil
	}
	r.transport.OnProxyConnectResponse = r.checkTunnel
	return r
}

func (r *route) String() string { return fmt.Sprintf("the proxy %s (%s)", redact(r.proxy), r.variable) }

func (r *route) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := r.transport.RoundTrip(request)
	if proxyErr, ok := errors.AsType[*Error](err); ok {
		return nil, proxyErr // without the "proxyconnect tcp" of net/http
	}
	if err == nil && request.URL.Scheme == "http" && asksForLogin(answer) {
		answer.Body.Close()
		return nil, r.loginError(answer.StatusCode)
	}
	return answer, err
}

// asksForLogin reports whether the answer to a request without a tunnel is the proxy's refusal, and not the server's.
// Tinyproxy 1.11 answers a wrong password with 401 (https://github.com/tinyproxy/tinyproxy/issues/532).
func asksForLogin(answer *http.Response) bool {
	product, _, _ := strings.Cut(answer.Header.Get("Server"), "/")
	return answer.StatusCode == http.StatusProxyAuthRequired ||
		answer.StatusCode == http.StatusUnauthorized && product == "tinyproxy"
}

// checkTunnel explains an answer to CONNECT. It quotes nothing of it: an error page may repeat the request.
func (r *route) checkTunnel(_ context.Context, _ *url.URL, request *http.Request, answer *http.Response) error {
	advice := "check that it can reach that host"
	switch answer.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusProxyAuthRequired, http.StatusUnauthorized:
		return r.loginError(answer.StatusCode)
	case http.StatusForbidden:
		advice = "have it allow that host and port"
	}
	return &Error{err: fmt.Errorf("%s does not connect to %s (%s): %s, or name the host in %s", r, request.Host,
		status(answer.StatusCode), advice, exceptVariable)}
}

func (r *route) loginError(code int) error {
	if r.proxy.User == nil {
		return &Error{Misconfigured: true, err: fmt.Errorf("%s wants a user and a password (%s): write %s://USER:PASSWORD@%s",
			r, status(code), r.proxy.Scheme, r.proxy.Host)}
	}
	return &Error{Misconfigured: true, err: fmt.Errorf("%s refuses the user or the password (%s): correct them", r,
		status(code))}
}

func status(code int) string { return strings.TrimSpace(fmt.Sprint(code, " ", http.StatusText(code))) }

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// withTLS dials a host whose certificate the system trusts.
func withTLS(dial dialFunc, host string) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		secure := tls.Client(conn, &tls.Config{ServerName: host})
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, fmt.Errorf("TLS: %w. Most proxies have a URL with http://, also in %s", err, httpsVariable)
		}
		return secure, nil
	}
}

// A brokenRoute is that of a variable whose value is no URL.
type brokenRoute struct{ variable string }

func (b brokenRoute) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.Body != nil {
		request.Body.Close()
	}
	err := fmt.Errorf("%s must be like http://USER:PASSWORD@proxy.example.com:3128, or begin with https:// or "+
		"socks5://. In a password, write %%2F for /, %%3F for ?, %%23 for #, %%5C for \\ and %%25 for %%", b.variable)
	return nil, &Error{Misconfigured: true, err: err}
}
