package operator

import (
	"context"
	"crypto/ed25519"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

var canary = contract.Target{Component: "edge", Channel: "canary"}

// ci is the key of a build server. Whoever takes the server over has it.
var ci = seeded(5)

// withServer lets a build server sign one target, and returns the operator and the server.
func withServer(t *testing.T, o *repo.Snapshot, target contract.Target) (operator, server *repo.Snapshot) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddOnly(public(ci), target))
	if _, err := publish(o, handed(t, path, key), key); err != nil {
		t.Fatal(err)
	}
	server, err := repo.Open(context.Background(), &profile.Home{Deployment: o.Home.Deployment}, o.Store, ci)
	if err != nil {
		t.Fatal(err)
	}
	return reopened(t, o), server
}

func reopened(t *testing.T, o *repo.Snapshot) *repo.Snapshot {
	t.Helper()
	o, err := repo.Open(context.Background(), o.Home, o.Store, key)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// forge signs a pointer with whatever a stolen key's thief likes to say in it.
func forge(t *testing.T, server *repo.Snapshot, target contract.Target, by ed25519.PrivateKey,
	lie func(*contract.Pointer)) {
	t.Helper()
	p, err := later(server).Head(context.Background(), target)
	if err != nil {
		t.Fatal(err)
	}
	p.Deployment, p.Trust, p.PromotedAt = server.Trust.Document.Deployment, server.Trust.Number, contract.At(server.Now())
	p.Payload.Schema = contract.One
	lie(&p.Pointer)
	put(t, server, contract.PointerKey(target.Component, target.Channel, 1),
		trust.Sign(contract.PointerLadder, p.Encode(), by).Encode())
}

// Whoever steals a key that is only for canary could choose the times of his promotes, too.
func TestAKeyForCanaryDecidesNothingElsewhere(t *testing.T) {
	hour := time.Hour
	o, server := withServer(t, open(t, nil), canary)
	begun := time.Now()
	at := func(after time.Duration) {
		o.Now = func() time.Time { return begun.Add(after) }
		healthyCanary(t, o)
	}
	forge(t, server, canary, ci, func(p *contract.Pointer) {
		p.Payload.Current, p.Payload.History = release("2"), []contract.Release{release("1")}
		p.Payload.Audit = []contract.Audit{{Action: contract.ActionPromote, To: "1",
			At: contract.At(begun.AddDate(0, -1, 0))}}
	})
	at(2 * hour)
	_, _, err := fromCanary(t, o, &hour)
	fails(t, err, outcome.ExitConfig)
	if version, _, err := fromCanary(t, o, nil); err != nil || version != "2" { // a person has looked
		t.Errorf("%q, %v", version, err)
	}

	// The operator undoes what it has promoted, and so signs the times, too.
	if _, err := back(o, "edge", "canary"); err != nil {
		t.Fatal(err)
	}
	for _, after := range []time.Duration{2 * hour, 3*hour - time.Second} {
		at(after)
		if version, skip, err := fromCanary(t, o, &hour); err != nil || skip.Cause != verb.TooYoung {
			t.Errorf("after %s: %s, %q, %v", after, version, skip.Text, err)
		}
	}
	at(4 * hour)
	if version, _, err := fromCanary(t, o, &hour); err != nil || version != "1" {
		t.Errorf("%q, %v", version, err)
	}
}

// What a key for one channel has promoted does not get the operator's signature when the key is removed.
func TestARemovedServerLeavesNothing(t *testing.T) {
	o, server := withServer(t, open(t, nil), canary)
	if _, err := promote(server, "edge", "canary", repo.Promotion{Release: release("1")}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.RemoveKey(trust.KeyID(public(ci)), rotate.Families))
	done, err := publish(o, handed(t, path, key), key)
	if err != nil || len(done.Anew) != 0 || len(done.Skipped) != 1 || !strings.Contains(done.Skipped[0], "-replace") {
		t.Fatalf("signed again: %+v, left out: %q, %v", done.Anew, done.Skipped, err)
	}
	o = reopened(t, o)
	_, err = promote(o, "edge", "canary", repo.Promotion{Release: release("2")})
	failsWith(t, err, reason.BadSignature)
	if p, err := replace(o, canary, release("2")); err != nil || history(p) != "2" {
		t.Errorf("%s, %v", history(p), err)
	}
}

// The operator's machine takes its own command from nobody whose key is only for some of the software.
func TestASuccessorIsTheOperators(t *testing.T) {
	pipeline, life := contract.Target{Component: "sluice", Channel: "stable"}, time.Hour
	here := func(v contract.Version) contract.Release {
		r := whole(v, string(v))
		a := r.Artifacts["linux-amd64"]
		a.Key = contract.BootstrapKey("sluice", v, "x")
		r.Artifacts = map[contract.Platform]contract.Artifact{contract.Here(): a}
		return r
	}
	next := func(o *repo.Snapshot) contract.Version {
		if r, newer := verb.Successor(context.Background(), later(o), "1", "stable"); newer {
			return r.Version
		}
		return ""
	}
	begun := func() *repo.Snapshot {
		o := open(t, nil)
		for _, v := range []contract.Version{"1", "2"} {
			if _, err := promote(o, "sluice", "stable", repo.Promotion{Release: here(v), Life: &life}); err != nil {
				t.Fatal(err)
			}
		}
		return o
	}
	o := begun()
	if v := next(o); v != "2" {
		t.Errorf("it goes on as %q", v)
	}
	o.Now = func() time.Time { return time.Now().Add(2 * life) }
	if v := next(o); v != "" {
		t.Errorf("it goes on as %q, which has expired", v)
	}
	o, server := withServer(t, begun(), pipeline)
	for _, v := range []contract.Version{"3", "4"} {
		if _, err := promote(server, "sluice", "stable", repo.Promotion{Release: here(v)}); err != nil {
			t.Fatal(err)
		}
	}
	if v := next(o); v != "" {
		t.Errorf("it goes on as the build server's %s", v)
	}
	if _, err := back(o, "sluice", "stable"); err != nil {
		t.Fatal(err)
	}
	if v := next(o); v != "" {
		t.Errorf("once the last one is undone, it goes on as the build server's %s", v)
	}
}

// A build server invents what versions are made of. Its own channel is all that it can spoil with that.
func TestAServerInventsVersions(t *testing.T) {
	o, server := withServer(t, open(t, nil), canary)
	forge(t, server, canary, ci, func(p *contract.Pointer) {
		p.Payload.Current = whole("1.1", "ci")
		p.Payload.History = []contract.Release{whole("1.0", "ci"), whole("2.0", "invented")}
	})
	if _, err := later(o).Head(context.Background(), canary); err != nil {
		t.Fatal(err)
	}
	if _, err := back(o, "edge", "canary"); err != nil { // the operator signs its history
		t.Fatal(err)
	}
	told := ""
	o.Notice = func(s string) { told += s }
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: whole("2.0", "ours")})
	if err != nil || history(p) != "2.0" {
		t.Errorf("%s, %v", history(p), err)
	}
	if _, err := later(o).Head(context.Background(), edge); err != nil || told != "" {
		t.Errorf("%v, %s", err, told)
	}
}

// What this machine would refuse to read, it does not write.
func TestAVersionWithOtherBytesIsNotWritten(t *testing.T) {
	o := open(t, nil)
	for _, v := range []contract.Version{"1", "2"} {
		if _, err := promote(o, "edge", "stable", repo.Promotion{Release: whole(v, "ours")}); err != nil {
			t.Fatal(err)
		}
	}
	_, err := promote(o, "edge", "stable", repo.Promotion{Release: whole("1", "others")})
	failsWith(t, err, reason.Mutated)
	if p, err := later(o).Head(context.Background(), edge); err != nil || history(p.Pointer) != "2 1" {
		t.Errorf("%s, %v", history(p.Pointer), err)
	}
}

// A build server says that its release came together with others, so that they are undone with it.
func TestAServerUndoesNothingElse(t *testing.T) {
	ctx := context.Background()
	o, server := withServer(t, open(t, nil), canary)
	for _, v := range []contract.Version{"1", "2"} {
		if _, err := promote(o, "web", "canary", repo.Promotion{Release: release(v)}); err != nil {
			t.Fatal(err)
		}
	}
	web, err := later(o).Head(ctx, contract.Target{Component: "web", Channel: "canary"})
	if err != nil {
		t.Fatal(err)
	}
	forge(t, server, canary, ci, func(p *contract.Pointer) {
		p.Payload.Current, p.Payload.History = release("2"), []contract.Release{release("1")}
		p.Payload.Audit = web.Payload.Audit[:1]
	})
	if all, err := later(o).LastUpdate(ctx, "canary"); err != nil || len(all) != 1 || all[0].Component != "edge" {
		t.Fatalf("%+v, %v", all, err)
	}
	if _, err := back(o, "edge", "canary"); err != nil {
		t.Fatal(err)
	}
	all, err := later(o).LastUpdate(ctx, "canary")
	failsWith(t, err, reason.NoArtifact)
	if len(all) > 0 {
		t.Errorf("%+v", all)
	}
}

// Somebody puts a pointer into the bucket that nobody has signed. It stops nothing.
func TestRubbishIsPassedOver(t *testing.T) {
	s, said := newSwept(t), []string{}
	s.Notice = func(line string) { said = append(said, line) }
	put(t, s.Snapshot, contract.PointerKey("zzz", "stable", 1), []byte("{}"))
	if all, err := later(s.Snapshot).LastUpdate(context.Background(), "stable"); err != nil || len(all) != 1 {
		t.Errorf("%+v, %v", all, err)
	}
	if all, err := later(s.Snapshot).Expiring(context.Background()); err != nil || len(all) != 0 {
		t.Errorf("%+v, %v", all, err)
	}
	for _, days := range []int{0, 30, 60} {
		s.at(days)
	}
	if gone := s.at(91); gone != "edge 0" || s.told != "" {
		t.Errorf("removed %q, %s", gone, s.told)
	}
	if !slices.ContainsFunc(said, func(line string) bool { return strings.Contains(line, "zzz") }) {
		t.Errorf("nobody hears of it: %q", said)
	}
}
