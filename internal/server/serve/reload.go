package serve

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"time"

	"sluice/internal/durable"
)

// Reloaded is what was read from a file. It is read again when the file changes, so that a
// renewal needs no restart.
type Reloaded[T any] struct {
	File string
	Read func() (T, error)
	Log  *slog.Logger

	mu    sync.Mutex
	at    time.Time // of the file when value was read; zero: not read yet
	value T
	said  string // the last error: each is logged once
}

// Get returns what the file has. If it can't be read again, what was read before still counts.
func (r *Reloaded[T]) Get() (T, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	st, err := os.Stat(r.File)
	if err == nil && st.ModTime().Equal(r.at) {
		return r.value, nil
	}
	value, rerr := r.Read()
	if err := errors.Join(err, rerr); err != nil {
		if r.at.IsZero() {
			return value, err
		}
		if said := err.Error(); said != r.said { // the renewal is half done
			r.said = said
			r.Log.Warn("reading " + strconv.Quote(r.File) + " again: " + said + ", ignoring")
		}
		return r.value, nil
	}
	r.value, r.at, r.said = value, st.ModTime(), ""
	return value, nil
}

// certified returns a configuration for TLS 1.3 with the certificate and key of two PEM files.
func certified(cert, key string, log *slog.Logger) (*tls.Config, error) {
	pair := &Reloaded[tls.Certificate]{File: cert, Log: log, Read: func() (tls.Certificate, error) {
		now, err := readKeyPair(cert, key)
		if err == nil && time.Now().After(now.Leaf.NotAfter) {
			log.Warn("the certificate of this server has expired, so nobody can use it: renew it, and restart this server",
				"until", now.Leaf.NotAfter)
		}
		return now, err
	}}
	_, err := pair.Get()
	current := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { now, err := pair.Get(); return &now, err }
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"http/1.1"}, GetCertificate: current}, err
}

// MaxPEM is how many bytes a file of certificates or of a key may have: all public authorities fit many times.
const MaxPEM = 16 << 20

func readKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := durable.ReadNamed(certFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := durable.ReadNamed(keyFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
