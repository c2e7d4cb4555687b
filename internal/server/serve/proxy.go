package serve

import (
	"net/http"
	"net/netip"
)

// Proxied lets a reverse proxy on this machine say for whom it asks, in X-Real-IP. From elsewhere that counts for
// nothing, because anybody could say it.
func Proxied(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy, err := netip.ParseAddrPort(r.RemoteAddr)
		client, cerr := netip.ParseAddr(r.Header.Get("X-Real-IP"))
		if err == nil && cerr == nil && proxy.Addr().Unmap().IsLoopback() {
			r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
		}
		next.ServeHTTP(w, r)
	})
}
