package operator

import (
	"crypto/ed25519"
	"maps"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/secret"
	"sluice/internal/trust"
	"sluice/test/signed"
)

// Nobody can encrypt to a key of small order. A box that has one is no box to accept: no other would get a
// new secret.
func TestAKeyThatNobodyCanEncryptTo(t *testing.T) {
	ctx, o := t.Context(), open(t, nil)
	for _, label := range []contract.Label{"box-1", "captured"} {
		report(t, o, contract.Heartbeat{Label: label, Speaks: contract.Spoken,
			Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: "stable"}}})
	}
	own := signed.Key("captured").Public().(ed25519.PublicKey)
	e := contract.Enrolment{Envelope: contract.One, Deployment: o.Trust.Document.Deployment,
		PromotedAt: contract.At(o.Now()), Payload: contract.EnrolmentPayload{Schema: contract.One, Label: "captured",
			BoxKeys: contract.BoxKeys{Heartbeat: own, Secrets: make([]byte, 32)}}}
	put(t, o, contract.EnrolmentKey("captured"), trust.Sign(contract.EnrolmentLadder, e.Encode(),
		ed25519.NewKeyFromSeed(o.Home.Deployment.Enrolment)).Encode())
	fresh, err := verb.NewBoxes(ctx, later(o))
	if err == nil {
		err = verb.Accept(ctx, later(o), fresh)
	}
	if err != nil || len(fresh) != 1 {
		t.Fatalf("%v, %v", fresh, err)
	}
	id := contract.NewSecretID()
	if _, _, err := setups.Encrypt(ctx, later(o), "stable", contract.Setup{"": {"db.PW": id.Value()}}, nil,
		repo.Secrets{id: []byte("x")}); err != nil {
		t.Error(err)
	}
}

// Only accepted boxes that a line is for can read its secret.
func TestWhoReadsASecret(t *testing.T) {
	ctx, o := t.Context(), open(t, nil)
	labels := []contract.Label{"shop-1", "shop-2", "till-1", "gone-1", "ghost-1"}
	for _, label := range labels {
		kind := contract.Channel("stable")
		if label == "till-1" {
			kind = "till"
		}
		report(t, o, contract.Heartbeat{Label: label, Speaks: contract.Spoken,
			Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: string(kind), Running: "1"}}})
		if label == "ghost-1" { // whoever owns the bucket can enroll it
			continue
		}
		fresh, err := verb.NewBoxes(ctx, later(o))
		if err == nil {
			err = verb.Accept(ctx, later(o), fresh)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	all, one := contract.NewSecretID(), contract.NewSecretID()
	setup := contract.Setup{"": {"db": "stable", "db.PW": all.Value()}, "shop-2": {"db.PW": one.Value()}}
	reads := func(secrets repo.Secrets, id contract.SecretID, want string) {
		t.Helper()
		var got []string
		for _, label := range labels {
			own, err := secret.Key(signed.Key(label).Seed())
			if err != nil {
				t.Fatal(err)
			}
			text, err := secret.Open(secrets[id], own)
			if err == nil && string(text) == "for "+string(id) {
				got = append(got, string(label))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q can read it, not %q", got, want)
		}
	}
	// A captured box claims to be of this kind, to read its secrets.
	report(t, o, contract.Heartbeat{Label: "till-1", Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: "stable", Running: "1"}}})
	secrets, readers, err := setups.Encrypt(ctx, later(o), "stable", setup, nil,
		repo.Secrets{all: []byte("for " + all), one: []byte("for " + one)})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(readers, []contract.Label{"gone-1", "shop-1", "shop-2"}) {
		t.Errorf("it names %q", readers)
	}
	reads(secrets, all, "shop-1 gone-1")
	reads(secrets, one, "shop-2")

	if err := forget(ctx, o, "gone-1"); err != nil {
		t.Fatal(err)
	}
	again, readers, err := setups.Encrypt(ctx, later(o), "stable", setup, secrets, nil)
	if err != nil || !slices.Equal(slices.Sorted(maps.Keys(again)), setup.Secrets()) {
		t.Fatal(again, err)
	}
	if !slices.Equal(readers, []contract.Label{"shop-1", "shop-2"}) {
		t.Errorf("it names %q", readers)
	}
	reads(again, all, "shop-1")
	reads(again, one, "shop-2")

	// An operator accepts it as that.
	moved, err := verb.NewBoxes(ctx, later(o))
	if box, there := moved["till-1"]; err != nil || !there || box.Kind != "stable" {
		t.Errorf("%v, %v", moved, err)
	}
	if err := verb.Accept(ctx, later(o), map[contract.Label]contract.AcceptedBox{"till-1": moved["till-1"]}); err != nil {
		t.Fatal(err)
	}
	if again, _, err = setups.Encrypt(ctx, later(o), "stable", setup, secrets, nil); err != nil {
		t.Fatal(err)
	}
	reads(again, all, "shop-1 till-1")
	if _, readers, err = setups.Encrypt(ctx, later(o), "stable", setup, secrets,
		repo.Secrets{one: []byte("new")}); err != nil ||
		!slices.Equal(readers, []contract.Label{"shop-2"}) {
		t.Errorf("of a new secret it names %q, %v", readers, err)
	}

	o.Keys = o.Keys[:0]
	if _, _, err := setups.Encrypt(ctx, later(o), "stable", setup, secrets, nil); err == nil {
		t.Error("nobody's key can read them")
	}
}
