package authority

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/test/fault"
	"sluice/test/golden"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, parts ...string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(parts...))
	must(t, err)
	return data
}

func newRequest(t *testing.T, host Host) Request {
	return Request{Home: &profile.Home{Dir: filepath.Join(t.TempDir(), "home")}, Host: host,
		Folder: filepath.Join(t.TempDir(), "door")}
}

func issued(t *testing.T, host Host) Request {
	t.Helper()
	r := newRequest(t, host)
	must(t, r.Check())
	must(t, r.Issue(t.Context()))
	return r
}

func pairOf(t *testing.T, r Request) tls.Certificate {
	t.Helper()
	pair, err := tls.X509KeyPair(read(t, r.Folder, DoorCertificate), read(t, r.Folder, DoorKey))
	must(t, err)
	return pair
}

// verify checks the folder's certificate as a box does that has pinned the home's authority.
func verify(t *testing.T, r Request, host string, now time.Time) error {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(read(t, r.Home.Path(CertificateFile)))
	_, err := pairOf(t, r).Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, CurrentTime: now})
	return err
}

// A box that was enrolled with -ca takes a door of that authority, and of no other.
func TestABoxAcceptsTheDoor(t *testing.T) {
	r := issued(t, "127.0.0.1")
	door := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	door.Config.ErrorLog = log.New(io.Discard, "", 0)
	door.TLS = &tls.Config{Certificates: []tls.Certificate{pairOf(t, r)}}
	door.StartTLS()
	defer door.Close()
	for home, accepts := range map[*profile.Home]bool{r.Home: true, issued(t, "127.0.0.1").Home: false} {
		identity := t.TempDir()
		must(t, os.WriteFile(filepath.Join(identity, store.CAFile), read(t, home.Path(CertificateFile)), 0o600))
		client, err := store.OpenAs(door.URL, store.IdentityIn(identity))
		must(t, err)
		if _, err := client.Get(t.Context(), contract.SerialKey, 1, ""); (err == nil) != accepts {
			t.Errorf("accepts = %t: %v", accepts, err)
		}
	}
}

func TestCertificate(t *testing.T) {
	r := issued(t, "door.example.com")
	for _, now := range []time.Time{time.Unix(0, 0), time.Now(), time.Now().AddDate(5000, 0, 0)} {
		must(t, verify(t, r, "door.example.com", now))
	}
	if verify(t, r, "other.example.com", time.Now()) == nil {
		t.Error("it is valid for another host")
	}
	pinned, err := For(r.Home, "https://door.example.com")
	must(t, err)
	if pair := pairOf(t, r); len(pair.Certificate) != 2 || !bytes.Equal(pair.Certificate[1], pinned) || pair.Leaf.IsCA {
		t.Error("the chain is not that of a server, followed by the authority")
	}
	for _, file := range []string{r.Home.Path(KeyFile), filepath.Join(r.Folder, DoorKey)} {
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", file, info, err)
		}
	}
}

func TestIssueAgain(t *testing.T) {
	r := issued(t, "door.example.com")
	first := read(t, r.Folder, DoorKey)
	must(t, r.Issue(t.Context()))
	if !bytes.Equal(first, read(t, r.Folder, DoorKey)) {
		t.Error("a certificate that would do was replaced")
	}
	r.Host = "2001:db8::1"
	must(t, r.Issue(t.Context()))
	must(t, errors.Join(verify(t, r, "door.example.com", time.Now()), verify(t, r, "2001:db8::1", time.Now())))
	if bytes.Equal(first, read(t, r.Folder, DoorKey)) {
		t.Error("the new certificate has the old key")
	}
	// Another home that has only the key does not lock the first one's boxes out.
	must(t, os.Remove(r.Home.Path(HostsFile)))
	r.Host = "new.example.com"
	must(t, r.Issue(t.Context()))
	must(t, errors.Join(verify(t, r, "door.example.com", time.Now()), verify(t, r, "2001:db8::1", time.Now())))
}

func TestFor(t *testing.T) {
	r := issued(t, "door.example.com")
	must(t, os.Remove(r.Home.Path(KeyFile))) // a colleague who only invites has none
	for url, pinned := range map[string]bool{
		"https://door.example.com:8443":        true,
		"https://DOOR.example.com/fleets/acme": true,
		"https://other.example.com:8443":       false,
		"s3://door.example.com":                false,
		"file:///srv/sluice":                   false,
		"":                                     false,
	} {
		if der, err := For(r.Home, url); err != nil || (der != nil) != pinned {
			t.Errorf("%q: %d bytes, %v", url, len(der), err)
		}
	}
	for _, home := range []*profile.Home{nil, {}, {Dir: t.TempDir()}} {
		if der, err := For(home, "https://door.example.com"); der != nil || err != nil {
			t.Errorf("%+v: %d bytes, %v", home, len(der), err)
		}
	}
	must(t, os.Remove(r.Home.Path(CertificateFile)))
	if _, err := For(r.Home, "https://door.example.com"); err == nil {
		t.Error("an invitation would go without its pin")
	}
}

// Boxes have pinned these bytes, so no release of Sluice or of Go may make others of the same key.
func TestOneKeyHasOneCertificate(t *testing.T) {
	a, err := selfSigned(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	must(t, err)
	const want = "396ca86820f81eb70b79e63582f68a2b765f18ca91287d7bf0ae980a7f19a6b0"
	if got := contract.Sum(a.certificate.Raw); got != want {
		t.Errorf("its digest is %s", got)
	}
}

func TestCheck(t *testing.T) {
	other := issued(t, "door.example.com")
	copyOf := func(from, to string) {
		must(t, os.MkdirAll(filepath.Dir(to), 0o700))
		must(t, os.WriteFile(to, read(t, from), 0o600))
	}
	toHome := func(r Request, name string) { copyOf(other.Home.Path(name), r.Home.Path(name)) }
	toFolder := func(r Request, name string) { copyOf(filepath.Join(other.Folder, name), filepath.Join(r.Folder, name)) }
	joined := func(r Request) { r.Home.Deployment.Store = "https://door.example.com:8443/fleets/acme" }
	for name, c := range map[string]struct {
		prepare func(Request)
		refused bool
	}{
		"joined":              {joined, true},
		"joined with the key": {func(r Request) { joined(r); toHome(r, KeyFile); toFolder(r, DoorCertificate) }, false},
		"another door before": {func(r Request) { r.Home.Deployment.Store = "https://old.example.com" }, false},
		"no key":              {func(r Request) { toHome(r, CertificateFile) }, true},
		"another key":         {func(r Request) { must(t, Make(t.Context(), r.Home)); toHome(r, KeyFile) }, true},
		"foreign certificate": {func(r Request) { must(t, Make(t.Context(), r.Home)); toFolder(r, DoorCertificate) }, true},
		"foreign key":         {func(r Request) { toFolder(r, DoorKey) }, true},
		"no folder":           {func(r Request) { copyOf(other.Home.Path(HostsFile), r.Folder) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRequest(t, "door.example.com")
			c.prepare(r)
			err := r.Check()
			if c.refused && outcome.Exit(err) != outcome.ExitConfig {
				t.Fatalf("got %v", err)
			}
			golden.Refusal(t, err, c.refused)
		})
	}
}

// Wherever a run dies, the next one finishes it.
func TestInterrupted(t *testing.T) {
	defer func() { userfile.Disk.Fault = nil }()
	for at := 1; ; at++ {
		r := newRequest(t, "door.example.com")
		points := &fault.Points{At: at}
		userfile.Disk.Fault = points
		err := points.Run(func() error { return r.Issue(t.Context()) })
		userfile.Disk.Fault = nil
		must(t, r.Check())
		must(t, r.Issue(t.Context()))
		must(t, verify(t, r, "door.example.com", time.Now()))
		if err == nil {
			if at < 10 {
				t.Errorf("it has only %d steps", at)
			}
			return
		}
	}
}

// Two runs at once could otherwise make two authorities, or mix a certificate with another's key.
func TestWritesUnderTheLock(t *testing.T) {
	r := newRequest(t, "door.example.com")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	defer func() { userfile.Disk.Fault = nil }()
	userfile.Disk.Fault = &fault.Points{Seen: func(_ int, op, file string) {
		if op != "rename" {
			return
		}
		if lock, err := durable.Acquire(ended, r.Home.Path("lock")); err == nil {
			lock.Release()
			t.Errorf("%s is written without it", file)
		}
	}}
	must(t, r.Issue(t.Context()))
}

func FuzzParseHost(f *testing.F) {
	for _, seed := range []string{"Door.Example.COM.", "::ffff:192.0.2.1", "a b", strings.Repeat("a.", 130)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		host, err := ParseHost(text)
		if err != nil {
			return
		}
		if again, err := ParseHost(string(host)); again != host || err != nil || len(strings.Fields(string(host))) != 1 {
			t.Errorf("%q is %q, and then %q, %v", text, host, again, err)
		}
	})
}
