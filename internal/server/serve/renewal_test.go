package serve

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

const day = 24 * time.Hour

// newPair returns a certificate and its key, as PEM. It is valid between two times from now.
func newPair(t *testing.T, host string, from, until time.Duration) (cert, key []byte) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	c := &x509.Certificate{DNSNames: []string{host}, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
	must(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})
}

func writePair(t *testing.T, cert, key []byte) *Options {
	t.Helper()
	o := &Options{Cert: filepath.Join(t.TempDir(), "cert"), Key: filepath.Join(t.TempDir(), "key")}
	must(t, os.WriteFile(o.Cert, cert, 0o600))
	must(t, os.WriteFile(o.Key, key, 0o600))
	return o
}

func TestRenewals(t *testing.T) {
	const host = "door.example.com"
	both := func(host string, from, until time.Duration) []byte {
		cert, key := newPair(t, host, from, until)
		return slices.Concat(cert, key)
	}
	cert, key := newPair(t, host, -day, 10*day)
	config, err := writePair(t, cert, key).TLS()
	must(t, err)
	file := filepath.Join(t.TempDir(), "renewed.pem")
	WithRenewals(config, file, slog.New(slog.DiscardHandler))
	later, _ := newPair(t, host, -day, 90*day)
	renewal := both(host, -day, 20*day)
	for i, step := range []struct {
		name        string
		file        []byte // nil: there is none
		days, chain int    // of the certificate in use after it
	}{
		{"no file", nil, 10, 1},
		{"stale", both(host, -day, 5*day), 10, 1},
		{"half renewed", slices.Concat(later, key), 10, 1},
		{"not valid yet", both(host, day, 90*day), 10, 1},
		{"another host", both("other.example.com", -day, 90*day), 10, 1},
		{"renewed", renewal, 20, 1},
		{"its chain comes late", slices.Concat(renewal, later), 20, 2},
		{"older than the renewal", both(host, -day, 15*day), 20, 2},
		{"empty", []byte{}, 20, 2},
		{"gone", nil, 20, 2},
		{"renewed again", both(host, -day, 30*day), 30, 1},
	} {
		must(t, os.RemoveAll(file))
		if step.file != nil {
			must(t, os.WriteFile(file, step.file, 0o600))
			must(t, os.Chtimes(file, time.Time{}, time.Unix(int64(i), 0))) // the clock of files is coarse
		}
		got, err := config.GetCertificate(nil)
		must(t, err)
		if days := int(time.Until(got.Leaf.NotAfter).Round(day) / day); days != step.days ||
			len(got.Certificate) != step.chain {
			t.Errorf("%s: it ends in %d days, and has a chain of %d", step.name, days, len(got.Certificate))
		}
	}
}

func TestHandOver(t *testing.T) {
	cert, key := newPair(t, "door.example.com", -day, day)
	_, otherKey := newPair(t, "door.example.com", -day, day)
	file := filepath.Join(t.TempDir(), "renewed.pem")
	must(t, writePair(t, cert[:len(cert)-1], key).HandOver(file)) // its last line need not end
	if err := writePair(t, cert, otherKey).HandOver(file); err == nil {
		t.Error("it hands over half a renewal")
	}
	_, err := readKeyPair(file, file)
	must(t, err)
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}
