package verb

import (
	"os"
	"path/filepath"
	"testing"

	"sluice/internal/operator/authority"
	"sluice/internal/operator/profile"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

func TestDoorAddress(t *testing.T) {
	s, err := store.Open("file:///srv/sluice")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{ // "": refused
		"Door.Example.com":         "https://door.example.com:8443",
		"door:443":                 "https://door:443",
		"192.0.2.1":                "https://192.0.2.1:8443",
		"2001:db8:0::1":            "https://[2001:db8::1]:8443",
		"[2001:db8::1]":            "https://[2001:db8::1]:8443",
		"[2001:db8::1]:9000":       "https://[2001:db8::1]:9000",
		"":                         "",
		":8443":                    "",
		"door:":                    "",
		"door:0":                   "",
		"door:65536":               "",
		"0.0.0.0":                  "",
		"192.0.2.256":              "",
		"fe80::1%eth0":             "",
		"*.example.com":            "",
		"https://door.example.com": "",
	} {
		address, err := ParseDoorAddress(text)
		if (err == nil) != (want != "") || err == nil && address.boxStore(s) != want {
			t.Errorf("%q is %+v, %v; want %q", text, address, err, want)
		}
	}
}

// A namedStore has only a URL.
type namedStore struct {
	store.Store
	url string
}

func (s namedStore) String() string { return s.url }

func TestSplitFleet(t *testing.T) {
	const door = "https://door:1"
	for _, c := range []struct{ store, served, boxes string }{
		{"file:///srv/sluice", "file:///srv/sluice", door},
		{"file:///srv/bucket/fleets/acme", "file:///srv/bucket", door + "/fleets/acme"},
		{"file:///srv/fleets/acme/store", "file:///srv/fleets/acme/store", door},
		{"s3://bucket/fleets/acme?region=eu-1", "s3://bucket?region=eu-1", door + "/fleets/acme"},
		{"s3://fleets/acme", "s3://fleets/acme", door},
		{"s3://b?endpoint=https://example.com/fleets/a", "s3://b?endpoint=https://example.com/fleets/a", door},
	} {
		s := namedStore{url: c.store}
		served, _ := SplitFleet(s)
		if boxes := (DoorAddress{"door", 1}).boxStore(s); served != c.served || boxes != c.boxes {
			t.Errorf("%s: the door serves %s, and boxes read %s", c.store, served, boxes)
		}
	}
}

// A run that has made the deployment, and has failed before the door's certificate, can be finished. A home without the
// authority's key can't.
func TestInitWithADoor(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	request := Init{StoreFolder: filepath.Join(t.TempDir(), "store"), Door: DoorAddress{"door.example.com", 1},
		DoorFiles: filepath.Join(t.TempDir(), "door")}
	var err error
	request.Store, err = store.Open("file://" + request.StoreFolder)
	must(err)
	plan, err := request.Plan(t.Context())
	must(err)
	plan.Bootstrap.Pipeline = []string{filepath.Join(t.TempDir(), "missing")}
	if _, err := plan.Commit(t.Context(), NoProgress{}); err == nil {
		t.Fatal("it has not failed")
	}

	request.Home, err = profile.FindHome("", "")
	must(err)
	request.KeyFile = request.Home.Settings["key"]
	plan, err = request.Plan(t.Context())
	must(err)
	result, err := plan.Commit(t.Context(), NoProgress{})
	must(err)
	if result.Authority == nil || result.Home.Deployment.Store != "https://door.example.com:1" {
		t.Errorf("boxes read %s, and pin %d bytes", result.Home.Deployment.Store, len(result.Authority))
	}

	request.DoorFiles = t.TempDir()
	must(os.Remove(request.Home.Path(authority.KeyFile)))
	must(os.Remove(request.Home.Path(authority.CertificateFile)))
	if _, err := request.Plan(t.Context()); outcome.Exit(err) != outcome.ExitConfig {
		t.Errorf("got %v", err)
	}
}
