package serve

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// Only a proxy on this machine is believed.
func TestProxied(t *testing.T) {
	for name, c := range map[string]struct{ from, says, counts string }{
		"no proxy":            {"192.0.2.1:99", "", "192.0.2.1:99"},
		"a client that lies":  {"192.0.2.1:99", "192.0.2.7", "192.0.2.1:99"},
		"a proxy":             {"127.0.0.1:99", "192.0.2.7", "192.0.2.7:0"},
		"a proxy, IPv6":       {"[::1]:99", "2001:db8::7", "[2001:db8::7]:0"},
		"a proxy, IPv4 in 6":  {"[::ffff:127.0.0.1]:99", "192.0.2.7", "192.0.2.7:0"},
		"a proxy that is mad": {"127.0.0.1:99", "a, b", "127.0.0.1:99"},
	} {
		t.Run(name, func(t *testing.T) {
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.RemoteAddr = c.from
			r.Header.Set("X-Real-IP", c.says)
			Proxied(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.RemoteAddr != c.counts {
					t.Errorf("%s counts, and not %s", r.RemoteAddr, c.counts)
				}
			})).ServeHTTP(httptest.NewRecorder(), r)
		})
	}
}
