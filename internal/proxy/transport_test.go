package proxy

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/test/golden"
	"sluice/test/tinyproxy"
)

// No request is made here.
func TestWhatGoesDirectly(t *testing.T) {
	settings := Settings{https: "proxy:1", except: "example.org, 192.0.2.0/24,example.net:8443"}
	r := settings.Transport(&http.Transport{}).(*router)
	for target, want := range map[string]bool{
		"https://example.com":      false,
		"http://example.com":       true, // there is no HTTP_PROXY
		"https://door.example.org": true,
		"https://192.0.2.7":        true,
		"https://198.51.100.7":     false,
		"https://example.net:8443": true,
		"https://example.net":      false,
		"https://localhost":        true,
		"https://[::1]:8443":       true,
	} {
		u, err := url.Parse(target)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.choose(u) == r.direct; got != want {
			t.Errorf("%s goes directly: %t, want %t", target, got, want)
		}
	}
}

// get asks a server of this machine, and returns the status.
func get(t *testing.T, settings Settings, server *httptest.Server) (int, error) {
	t.Helper()
	base := &http.Transport{DisableKeepAlives: true, ForceAttemptHTTP2: true}
	if server.TLS != nil {
		base.TLSClientConfig = &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs,
			ServerName: "example.com"}
	}
	client := http.Client{Transport: settings.Transport(base)}
	answer, err := client.Get(strings.Replace(server.URL, "127.0.0.1", tinyproxy.Local, 1))
	if err != nil {
		return 0, err
	}
	return answer.StatusCode, answer.Body.Close()
}

func TestThroughTinyproxy(t *testing.T) {
	// The server's own 401 must not be blamed on the proxy.
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "" {
			t.Error("the server has got the proxy's password")
		}
		w.WriteHeader(http.StatusUnauthorized)
	})
	plain, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer plain.Close()
	defer secure.Close()
	proxy := tinyproxy.Start(t)
	for _, server := range []*httptest.Server{plain, secure} {
		before := proxy.Requests()
		right := proxy.URL(tinyproxy.Password)
		status, err := get(t, Settings{https: right, http: right}, server)
		if status != http.StatusUnauthorized || proxy.Requests() != before+1 {
			t.Errorf("%s: %d, %v, after %d requests to the proxy", server.URL, status, err, proxy.Requests()-before)
		}
		for _, c := range []struct {
			value         string
			misconfigured bool
		}{
			{proxy.Address, true},
			{proxy.URL("wrong-secret"), true},
			{proxy.URL("12/secret"), true},
			{"http://user:secret@127.0.0.1:1", false},
		} {
			_, err := get(t, Settings{https: c.value, http: c.value}, server)
			got, ok := errors.AsType[*Error](err)
			if !ok || got.Misconfigured != c.misconfigured || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s by %s: %v", server.URL, c.value, err)
			}
			golden.Wording(t, err, tinyproxy.Local, "127.0.0.1")
		}
	}

	only443 := tinyproxy.Start(t, "ConnectPort 443")
	_, err := get(t, Settings{https: only443.URL(tinyproxy.Password)}, secure)
	golden.Wording(t, err, tinyproxy.Local, "127.0.0.1") // to a port that the proxy forbids
}

// A proxy with TLS is checked by the system's authorities, and not by the settings for the server behind it.
func TestProxyWithTLS(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 {
			t.Errorf("the tunnel has brought %s", r.Proto)
		}
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	// Go reads this once: no other test of the package uses the system's authorities.
	authorities := filepath.Join(t.TempDir(), "ca.crt")
	t.Setenv("SSL_CERT_FILE", authorities)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(authorities, certificate, 0o644); err != nil {
		t.Fatal(err)
	}
	// Tinyproxy has no TLS of its own. The certificate is for 127.0.0.1 and example.com.
	front, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: server.TLS.Certificates})
	if err != nil {
		t.Fatal(err)
	}
	defer front.Close()
	go forward(front, tinyproxy.Start(t).Address)

	value := "https://" + tinyproxy.User + ":" + tinyproxy.Password + "@" + front.Addr().String()
	if status, err := get(t, Settings{https: value}, server); status != http.StatusOK {
		t.Errorf("%d, %v", status, err)
	}
	_, err = get(t, Settings{https: strings.Replace(value, "127.0.0.1", tinyproxy.Local, 1)}, server)
	if !errors.As(err, new(*tls.CertificateVerificationError)) || !errors.As(err, new(*Error)) {
		t.Errorf("by a name that the proxy's certificate lacks: %v", err)
	}
}

// forward joins each connection of a listener to one to an address.
func forward(listener net.Listener, address string) {
	pour := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", address)
		if err != nil {
			client.Close()
			continue
		}
		go pour(client, server)
		go pour(server, client)
	}
}
