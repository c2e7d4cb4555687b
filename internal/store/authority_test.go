package store_test

import (
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/outcome"
	"sluice/internal/store"
)

func TestS3WithAnAuthorityOfItsOwn(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	dir := t.TempDir()
	file := filepath.Join(dir, store.CAFile)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(file, certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		identity, variable string
		want               error
	}{
		"unknown":       {t.TempDir(), "", store.ErrTransient},
		"of the box":    {dir, "", store.ErrDenied},
		"AWS_CA_BUNDLE": {t.TempDir(), file, store.ErrDenied},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("AWS_CA_BUNDLE", c.variable)
			s, err := store.OpenAs("s3://fleet?region=a&endpoint="+server.URL, store.IdentityIn(c.identity))
			if err != nil {
				t.Fatal(err)
			}
			_, err = s.Get(t.Context(), "control/serial", 10, "")
			if !errors.Is(err, c.want) || strings.Contains(err.Error(), "-ca FILE") != (c.want == store.ErrTransient) {
				t.Errorf("%v, want %v", err, c.want)
			}
		})
	}
}

func TestAMistypedEndpointIsNotTakenForAWS(t *testing.T) {
	for _, url := range []string{"s3://fleet/a?endpoint=http://127.0.0.1:1;region=a", "s3://fleet/a&endpoint=127.0.0.1"} {
		if _, err := store.Open(url); !errors.As(err, new(*outcome.ConfigError)) {
			t.Errorf("%s: %v", url, err)
		}
	}
}
