package main

import (
	"os"
	"path/filepath"
	"testing"

	"sluice/test/golden"
)

// A deployment whose folder can't be read is not one that nobody knows: its people would look for a fault in their
// tokens.
func TestPeople(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", dir)
	for _, name := range []string{"good", "seat"} {
		if err := os.MkdirAll(filepath.Join(dir, "sluice", name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "sluice/good/deployment.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("broken", filepath.Join(dir, "sluice/broken")); err != nil { // nor can root read it
		t.Fatal(err)
	}
	for name, want := range map[string]struct{ known, fails bool }{
		"good": {true, false}, "broken": {false, true}, "seat": {}, "none": {}, "all": {}, "../sluice/good": {},
	} {
		t.Run(name, func(t *testing.T) {
			if s, err := people(name); (s != nil) != want.known || (err != nil) != want.fails {
				t.Errorf("%v, %v", s, err)
			}
		})
	}
}

// The settings are checked without asking the provider, and no command inherits the secret.
func TestProviderSettings(t *testing.T) {
	const issuer = "https://id.example.com/team"
	for name, c := range map[string]struct {
		issuer, client, secret, owners string
		bad                            bool
	}{
		"none":              {},
		"all":               {issuer: issuer, client: "sluice", secret: "hush"},
		"no secret":         {issuer: issuer, client: "sluice", bad: true},
		"no client":         {issuer: issuer, secret: "hush", bad: true},
		"no issuer":         {client: "sluice", secret: "hush", bad: true},
		"no TLS":            {issuer: "http://id.example.com", client: "sluice", secret: "hush", bad: true},
		"a password in it":  {issuer: "https://a:hush@id.example.com", client: "sluice", secret: "hush", bad: true},
		"its configuration": {issuer: issuer + "/.well-known/openid-configuration", client: "a", secret: "hush", bad: true},
		"a rule":            {owners: "ann@example.com", bad: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(secretVariable, c.secret)
			t.Setenv("SLUICE_OWNERS", c.owners)
			p, err := (&options{issuer: c.issuer, client: c.client}).provider()
			golden.Refusal(t, err, c.bad)
			if (p != nil) != (name == "all") || p != nil && p.Secret != c.secret || os.Getenv(secretVariable) != "" {
				t.Errorf("%+v, and the variable is %q", p, os.Getenv(secretVariable))
			}
		})
	}
}
