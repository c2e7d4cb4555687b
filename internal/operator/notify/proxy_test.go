package notify

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"aead.dev/minisign"

	"sluice/internal/consoleapi"
	"sluice/internal/operator/upstream"
	"sluice/internal/proxy"
	"sluice/test/tinyproxy"
)

// The ways out beside the store take the proxy, and say so if it refuses them.
func TestClientsTakeTheProxy(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/"+upstream.LatestFile {
			fmt.Fprintln(w, "v1")
			return
		}
		fmt.Fprintln(w, "{}")
	}))
	defer server.Close()
	address := strings.Replace(server.URL, "127.0.0.1", tinyproxy.Local, 1)
	public, _, err := minisign.GenerateKey(nil)
	vendorKey := filepath.Join(t.TempDir(), "vendor.pub")
	if err == nil {
		err = os.WriteFile(vendorKey, []byte("untrusted comment: vendor\n"+public.String()+"\n"), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	tiny := tinyproxy.Start(t)
	for name, request := range map[string]func() error{
		"a vendor's releases": func() error {
			releases, err := upstream.OpenReleases(address, vendorKey)
			if err == nil {
				_, err = releases.Latest(t.Context())
			}
			return err
		},
		"the notifier": func() error {
			hook, err := Hook(address)
			if err == nil {
				err = hook(t.Context(), []byte("{}"))
			}
			return err
		},
		"the console's client": func() error {
			client, err := consoleapi.NewClient(address, "token", nil)
			if err == nil {
				_, err = client.Me(t.Context())
			}
			return err
		},
	} {
		tinyproxy.Setenv(t, "http_proxy="+tiny.URL(tinyproxy.Password))
		before := tiny.Requests()
		if err := request(); err != nil || tiny.Requests() == before {
			t.Errorf("%s: %v, after %d requests to the proxy", name, err, tiny.Requests()-before)
		}
		tinyproxy.Setenv(t, "http_proxy="+tiny.Address)
		var refusal *proxy.Error
		if err := request(); !errors.As(err, &refusal) || !refusal.Misconfigured {
			t.Errorf("%s, without a password: %v", name, err)
		}
	}
}
