package verb_test

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/seal"
	"sluice/internal/secret"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// A mishapSite is a deployment whose key or store is about to be lost. Its boxes follow hello, which takes the secrets
// A and B.
type mishapSite struct {
	*testing.T
	folder   string // of the store
	store    store.Store
	home     *profile.Home
	key      ed25519.PrivateKey
	recovery ed25519.PrivateKey
	bundle   string // of hello 1
}

func newMishapSite(t *testing.T) *mishapSite {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	site := &mishapSite{T: t, folder: t.TempDir()}
	var err error
	site.store, err = store.Open("file://" + site.folder)
	site.check(err)
	request := verb.Init{Store: site.store, Bootstrap: verb.Bootstrap{Follow: contract.Section{"hello": "stable"}}}
	plan, err := request.Plan(t.Context())
	site.check(err)
	result, err := plan.Commit(t.Context(), verb.NoProgress{})
	site.check(err)
	site.home = result.Home
	site.key, err = keyfile.ReadPrivate(result.KeyFile)
	site.check(err)
	site.recovery, err = keyfile.ReadPrivate(result.RecoveryFile)
	site.check(err)
	site.bundle = site.pack("1")
	site.check(site.promote(site.bundle, false))
	return site
}

func (site *mishapSite) check(err error) {
	site.Helper()
	if err != nil {
		site.Fatal(err)
	}
}

func (site *mishapSite) snapshot() *repo.Snapshot {
	site.Helper()
	s, err := repo.Open(site.Context(), site.home, site.store, site.key)
	site.check(err)
	return s
}

func (site *mishapSite) pack(version string) string {
	site.Helper()
	return site.packManifest(fmt.Sprintf(`{"schema":"1.0","component":"hello","version":%q,"platform":"any",`+
		`"values":{"A":{"secret":true},"B":{"secret":true}}}`, version))
}

func (site *mishapSite) packManifest(text string) string {
	site.Helper()
	tree := site.TempDir()
	site.check(os.WriteFile(filepath.Join(tree, contract.ManifestName), []byte(text), 0o644))
	site.check(os.WriteFile(filepath.Join(tree, "greeting"), []byte("hello"), 0o644))
	manifest, err := bundle.Read(tree)
	site.check(err)
	var packed bytes.Buffer
	_, err = bundle.Pack(&packed, tree, manifest, func(int64) {})
	site.check(err)
	file := filepath.Join(site.TempDir(), "hello"+bundle.Suffix)
	site.check(os.WriteFile(file, packed.Bytes(), 0o644))
	return file
}

func (site *mishapSite) promote(file string, replace bool) error {
	request := verb.Update{Source: verb.Files{Paths: []string{file}}, Channel: "stable", Replace: replace}
	plan, err := request.Plan(site.Context(), site.snapshot(), verb.NoProgress{})
	if err == nil {
		_, err = plan.Commit(site.Context(), verb.NoProgress{})
	}
	return err
}

// set commits a request, and returns the secrets that are still to be given again.
func (site *mishapSite) set(request verb.Set) []setups.SecretLine {
	site.Helper()
	plan, err := request.Plan(site.Context(), site.snapshot())
	site.check(err)
	defer plan.Close()
	_, err = plan.Commit(site.Context(), verb.NoProgress{})
	site.check(err)
	return plan.Unreadable
}

func (site *mishapSite) setSecret(box contract.Label, name, text string) []setups.SecretLine {
	site.Helper()
	return site.set(verb.Set{Scope: verb.SetupScope{Channel: "stable", Box: box},
		Secret: &verb.Secret{Name: name, Read: func() ([]byte, error) { return []byte(text), nil }}})
}

// acceptBox accepts a box, and returns its key for secrets.
func (site *mishapSite) acceptBox(label contract.Label) []byte {
	site.Helper()
	private, keys := mishapBoxKeys(site.T)
	site.check(verb.Accept(site.Context(), site.snapshot(),
		map[contract.Label]contract.AcceptedBox{label: {BoxKeys: keys, Kind: "stable"}}))
	return private
}

// sealed returns the secret that a box gets under a name.
func (site *mishapSite) sealed(box contract.Label, name string) []byte {
	site.Helper()
	setup, secrets, _, err := site.snapshot().Setup(site.Context(), "stable")
	site.check(err)
	return secrets[contract.SecretOf(setup.For(box)[name])]
}

func (site *mishapSite) wantSecret(box contract.Label, boxKey []byte, name, want string) {
	site.Helper()
	identity, err := secret.Key(boxKey)
	site.check(err)
	if text, err := secret.Open(site.sealed(box, name), identity); err != nil || string(text) != want {
		site.Fatalf("%s reads %s as %q, %v; want %q", box, name, text, err, want)
	}
}

// replaceKey puts a new key in the place of the one for every day. signer authorizes that.
func (site *mishapSite) replaceKey(signer ed25519.PrivateKey) {
	site.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	site.check(err)
	old := trust.KeyID(site.key.Public().(ed25519.PublicKey))
	site.key = private
	s := site.snapshot()
	draft := rotate.NewDraft(s.Trust)
	families := []contract.Ladder{contract.PointerLadder, contract.TrustLadder}
	site.check(rotate.Edit(site.Context(), s, &draft, rotate.AddKey(public, families)))
	site.check(rotate.Edit(site.Context(), s, &draft, rotate.RemoveKey(old, families)))
	site.check(draft.SignAfter(s.Trust, []ed25519.PrivateKey{signer, private}))
	publication, err := rotate.Prepare(site.Context(), site.snapshot(), draft, false)
	site.check(err)
	site.check(publication.Publish(site.Context()))
}

func mishapBoxKeys(t *testing.T) (secretsKey []byte, public contract.BoxKeys) {
	heartbeat, _, err := ed25519.GenerateKey(nil)
	secrets, secretsErr := ecdh.X25519().GenerateKey(rand.Reader)
	if err := errors.Join(err, secretsErr); err != nil {
		t.Fatal(err)
	}
	return secrets.Bytes(), contract.BoxKeys{Heartbeat: heartbeat, Secrets: secrets.PublicKey().Bytes()}
}

func TestSecretsAreGivenAgainAfterAChangeOfKeys(t *testing.T) {
	for _, mishap := range []string{"stolen", "lost"} {
		t.Run(mishap, func(t *testing.T) {
			site := newMishapSite(t)
			boxKey := site.acceptBox("shop")
			site.setSecret("", "hello.A", "old a")
			site.setSecret("shop", "hello.B", "old b")
			oldKey := site.key
			site.replaceKey(map[string]ed25519.PrivateKey{"stolen": oldKey, "lost": site.recovery}[mishap])
			both := []setups.SecretLine{{Channel: "stable", Name: "hello.A"},
				{Channel: "stable", Box: "shop", Name: "hello.B"}}

			_, err := verb.Set{Again: true}.Plan(t.Context(), site.snapshot())
			unreadable, is := errors.AsType[*setups.UnreadableError](err)
			if !is || !slices.Equal(unreadable.Secrets, both) || outcome.Exit(err) != 78 {
				t.Fatalf("-again: %v", err)
			}
			if left := site.set(verb.Set{Lines: []string{"SLUICE_RATE=100000"}}); !slices.Equal(left, both) {
				t.Fatalf("after another line, %v are left", left)
			}
			site.wantSecret("shop", boxKey, "hello.A", "old a")

			if left := site.setSecret("", "hello.A", "new a"); !slices.Equal(left, both[1:]) {
				t.Fatalf("after the first secret, %v are left", left)
			}
			site.wantSecret("shop", boxKey, "hello.A", "new a")
			site.wantSecret("shop", boxKey, "hello.B", "old b")

			if left := site.setSecret("shop", "hello.B", "new b"); len(left) > 0 {
				t.Fatalf("after both secrets, %v are left", left)
			}
			site.set(verb.Set{Again: true})
			site.wantSecret("shop", boxKey, "hello.B", "new b")
			removed, err := seal.Keys(oldKey)
			site.check(err)
			for _, line := range both {
				if _, err := secret.Open(site.sealed("shop", line.Name), removed...); err == nil {
					t.Errorf("the removed key reads the new %s", line.Name)
				}
			}
		})
	}
}
