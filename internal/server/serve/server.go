package serve

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"net/http"
	"time"

	"sluice/internal/outcome"
	"sluice/internal/program"
)

// Options are the flags that all servers have.
type Options struct{ Listen, Cert, Key, Health string }

// Flags adds them to a flag set, with the addresses of a server.
func (o *Options) Flags(set *flag.FlagSet, listen, health string) {
	set.StringVar(&o.Listen, "listen", listen, "`address` to listen on, with TLS 1.3")
	set.StringVar(&o.Cert, "cert", "", "`file` with the certificate and its chain, PEM; read again when it changes")
	set.StringVar(&o.Key, "tls-key", "", "`file` with the certificate's key, PEM")
	set.StringVar(&o.Health, "health", health, "`address` of /healthz and /metrics, without TLS; empty for none")
}

var errNoCertificate = outcome.Config("no certificate given: use -cert FILE and -tls-key FILE")

// TLS returns a configuration for TLS 1.3 with the certificate.
func (o *Options) TLS() (*tls.Config, error) {
	if o.Cert == "" || o.Key == "" {
		return nil, errNoCertificate
	}
	config, err := certified(o.Cert, o.Key, program.Log)
	if err != nil {
		return nil, outcome.Config("the certificate of this server: %w", err)
	}
	return config, nil
}

// A Server answers, until it is told to stop.
type Server struct {
	HTTP     *http.Server
	Listener net.Listener
	TLS      *tls.Config
	Health   http.Handler
	Stop     func()        // waits for what this server has begun, once ctx has ended; nil: there is nothing
	Grace    time.Duration // after that, for answers that are on their way
}

// Run serves until ctx ends. Answers that are not finished in time are cut off. That is logged, and no error: whoever
// stops a server wants it stopped.
func (o *Options) Run(ctx context.Context, s Server) error {
	failed := make(chan error, 2)
	if o.Health != "" {
		aside, err := net.Listen("tcp", o.Health)
		if err != nil {
			return outcome.Config("-health: %w", err)
		}
		health := &http.Server{Handler: s.Health, ReadHeaderTimeout: 10 * time.Second}
		defer health.Close()
		go func() { failed <- health.Serve(aside) }()
	}
	go func() { failed <- s.HTTP.Serve(tls.NewListener(s.Listener, s.TLS)) }()
	program.Log.Info("open", "address", s.Listener.Addr().String())
	program.Ready()
	select {
	case err := <-failed:
		return fmt.Errorf("serving: %w", err)
	case <-ctx.Done():
	}
	program.Status("stopping: finishing what is under way")
	if s.Stop != nil {
		s.Stop()
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Grace)
	defer cancel()
	if s.HTTP.Shutdown(end) == nil {
		return nil
	}
	program.Log.Warn(fmt.Sprintf("some requests were not finished after %s, and are cut off: to ask again is safe",
		s.Grace))
	return s.HTTP.Close()
}
