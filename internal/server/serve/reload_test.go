package serve

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/test/golden"
)

// A server whose certificate has expired says so: its log is where somebody looks when nobody can reach it.
func TestExpired(t *testing.T) {
	for name, life := range map[string]time.Duration{"expired": -time.Hour, "fresh": time.Hour} {
		t.Run(name, func(t *testing.T) {
			public, private, err := ed25519.GenerateKey(rand.Reader)
			must(t, err)
			c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(life)}
			der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
			must(t, err)
			secret, err := x509.MarshalPKCS8PrivateKey(private)
			must(t, err)
			cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
			must(t, os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
			must(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), 0o600))
			var said bytes.Buffer
			_, err = certified(cert, key, slog.New(slog.NewTextHandler(&said, nil)))
			must(t, err)
			if strings.Contains(said.String(), "level=WARN") != (life < 0) {
				t.Errorf("it says %q", said.String())
			}
			golden.Wording(t, said.String())
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
