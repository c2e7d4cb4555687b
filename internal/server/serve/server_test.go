package serve

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// Whoever stops a server while somebody is slow gets no failed unit.
func TestStopWhileSomebodyIsSlow(t *testing.T) {
	busy, release := make(chan struct{}), make(chan struct{})
	handler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { close(busy); <-release })
	defer close(release)
	other := httptest.NewTLSServer(handler) // which has a certificate
	defer other.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- (&Options{}).Run(ctx, Server{HTTP: &http.Server{Handler: handler}, Listener: l, TLS: other.TLS,
			Grace: time.Millisecond})
	}()
	go func() {
		if answer, err := other.Client().Get("https://" + l.Addr().String()); err == nil {
			answer.Body.Close()
		}
	}()
	<-busy
	stop()
	must(t, <-ended)
}
