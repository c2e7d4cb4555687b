package apply

import (
	"bytes"
	"crypto/ecdh"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/secret"
)

// boxKey is the private key of a box.
func boxKey(n byte) []byte { return bytes.Repeat([]byte{n}, secret.KeySize) }

// encrypts puts a secret into the release of component box, for the box with a key.
func (b *testbox) encrypts(id contract.SecretID, text string, key []byte) {
	b.t.Helper()
	private, err := ecdh.X25519().NewPrivateKey(key)
	b.must(err)
	reader, err := secret.For(private.PublicKey().Bytes())
	b.must(err)
	sealed, err := secret.Share([]byte(text), reader)
	b.must(err)
	at := filepath.Join(b.root.Set(layout.Box, "1"), id.File())
	b.must(os.MkdirAll(filepath.Dir(at), 0o755))
	b.must(os.WriteFile(at, sealed, 0o644))
}

// stageSecret stages a release with a secret: edge.service gets it, other.service reads the values.
func (b *testbox) stageSecret(version string) contract.Tuple {
	b.t.Helper()
	b.must(os.WriteFile(b.root.Path(layout.SecretsKey, ""), boxKey(1), 0o600))
	return b.stage(version, map[string]string{
		"units/edge.service": "[Service]\nExecStart=/x\nLoadCredential=PW:/opt/sluice/edge/secrets/PW\n" +
			"[Install]\nWantedBy=multi-user.target\n",
		"units/other.service": "[Service]\nExecStart=/x\nEnvironmentFile=/opt/sluice/edge/environment\n" +
			"[Install]\nWantedBy=multi-user.target\n",
	}, func(m *contract.Manifest) {
		m.Values = map[string]contract.Value{"PORT": port, "PW": {Secret: true}}
		m.Units.Enable = append(m.Units.Enable, "other.service")
		m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "other.service"})
	})
}

// Two secrets, and the digest of the values of a box that has the first.
var (
	secretA     = contract.SecretID(strings.Repeat("A", 26))
	secretB     = contract.SecretID(strings.Repeat("B", 26))
	withSecretA = string(contract.Sum([]byte("PORT=\"8080\"\n#PW=\"" + secretA.Value() + "\"\n")))
)

// otherSecret leaves a box whose good build is to get another secret.
func (b *testbox) otherSecret() {
	b.stageSecret("1")
	for _, id := range []contract.SecretID{secretA, secretB} {
		b.encrypts(id, string(id), boxKey(1))
	}
	b.promoted("edge.PW=" + secretA.Value())
	b.must(b.apply())
	b.promoted("edge.PW=" + secretB.Value())
}

// A secret comes and goes like a value, and only root can read it.
func TestSecret(t *testing.T) {
	b := newBox(t)
	one := b.stageSecret("1")
	needs := func(says string) {
		t.Helper()
		if err := b.apply(); outcome.Exit(err) != outcome.ExitDeferred || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
		b.ended(one, outcome.Deferred, reason.Needs)
	}
	reads := func(text string) {
		t.Helper()
		file := filepath.Join(b.state.Path(layout.Secrets), "PW")
		data, err := os.ReadFile(file)
		if err != nil || string(data) != text {
			t.Errorf("the secret is %q, %v", data, err)
			return
		}
		st, err1 := os.Stat(file)
		folder, err2 := os.Stat(filepath.Dir(file) + "/.")
		if err1 != nil || err2 != nil || st.Mode().Perm() != 0o600 || folder.Mode().Perm() != 0o700 {
			t.Errorf("others can read it: %v, %v", st, folder)
		}
		if env := b.environment(); strings.Contains(env, text) {
			t.Errorf("it is in the environment: %s", env)
		}
		b.must(b.state.Prune()) // as the next roll does: this one could have gone back
		if all, _ := filepath.Glob(b.state.Path(layout.Environments) + "/*.secrets"); len(all) != 1 {
			t.Errorf("there are %q", all)
		}
	}

	needs("sluice set edge.PW -secret")
	first, second, third := contract.NewSecretID(), contract.NewSecretID(), contract.NewSecretID()
	b.encrypts(first, "hunter1", boxKey(2)) // for another box
	b.promoted("edge.PW=" + first.Value())
	needs("sluice set -again")
	b.encrypts(first, "hunter1", boxKey(1))
	b.promoted("edge.PW=" + first.Value())
	b.must(b.apply())
	reads("hunter1")

	b.encrypts(first, "hunter1", boxKey(1))
	b.promoted("edge.PW=" + first.Value())
	b.must(b.apply())
	if calls := b.manager.Calls(); len(calls) > 0 {
		t.Errorf("encrypted anew, and nothing has changed: %v", calls)
	}

	b.encrypts(second, "hunter2", boxKey(1))
	b.promoted("edge.PW=" + second.Value())
	b.must(b.apply())
	if calls := b.manager.Calls(); !slices.Contains(calls, "restart edge.service") ||
		slices.Contains(calls, "restart other.service") {
		t.Errorf("calls %v", calls)
	}
	reads("hunter2")

	b.encrypts(third, "hunter3", boxKey(1))
	b.promoted("edge.PW=" + third.Value())
	b.manager.OnStart = b.failsOn(b.candidate())
	if err := b.apply(); outcome.Exit(err) != outcome.ExitFailed {
		t.Error(err)
	}
	reads("hunter2")
	b.manager.OnStart = nil

	b.stage("2", nil, nil) // declares none
	b.must(b.apply())
	b.runs("2")
	b.must(b.state.Prune())
	left, _ := filepath.Glob(b.state.Path(layout.Environments) + "/*")
	if exists(b.state.Path(layout.Secrets)) || len(left) > 0 {
		t.Errorf("secrets are left: %q", left)
	}
}

// Before `sluice set -again`, nothing is lost: the box can't read the secret yet.
func TestASecretForOthersIsNotLost(t *testing.T) {
	b := newBox(t)
	b.stageSecret("1")
	b.encrypts(secretA, "a", boxKey(2))
	b.promoted("edge.PW=" + secretA.Value())
	m, _, err := record.Manifest(b.state.Set("1"))
	b.must(err)
	_, digest, err := m.Environment(map[string]string{"PW": secretA.Value()})
	b.must(err)
	if _, err := node.New(b.state, m, contract.Build{Values: digest}); err == nil ||
		!strings.Contains(err.Error(), "sluice set -again") {
		t.Error(err)
	}
}
