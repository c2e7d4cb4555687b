package box

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/signed"
)

// Keys are rotated, and a pointer expires, on a box that runs by itself: in its
// sandboxes, with its three users.
func TestTrustMovesAndPointersExpire(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	sluice := func(args ...string) string {
		t.Helper()
		return must[string](t)(f.Sluice(ctx, args...))
	}
	bundle := func(version string) string {
		t.Helper()
		return must[string](t)(f.Bundle(ctx, "edge-"+version, sleeper("edge", version, "1s")))
	}
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, bundle("1"))), outcome.Applied))
	life := must[string](t)(f.Exec(ctx, "systemctl", "show", "-p", "InvocationID", "edge.service"))

	const draft, alice = Operator + "/trust.json", Operator + "/alice"
	sluice("keygen", "-o", alice)
	sluice("trust", "add", alice+".pub", "-family", "pointer,trust", "-store", f.Store, "-o", draft, "-expires", "365d")
	sluice("trust", "remove", Operator+"/key.pub", "-store", f.Store, "-o", draft)
	sluice("trust", "sign", draft, "-key", Operator+"/key.key", "-yes")
	sluice("trust", "sign", draft, "-key", alice+".key", "-yes")
	sluice("trust", "publish", draft, "-store", f.Store, "-key", alice+".key", "-yes")
	for _, c := range []contract.Component{"edge", layout.Pipeline} {
		err := Until(ctx, fmt.Sprintf("the trust of %s to move", c), RollTime, func() (bool, error) {
			set, err := f.State(c).Trust()
			return set.Number == 2, err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if now := must[string](t)(f.Exec(ctx, "systemctl", "show", "-p", "InvocationID", "edge.service")); now != life {
		t.Error("the service was restarted")
	}
	err := Until(ctx, "what was handed on to be gone", RollTime, func() (bool, error) {
		left, err := filepath.Glob(filepath.Join(f.State("edge").Path(layout.Incoming), "trust-*"))
		return len(left) == 0, err
	})
	if err != nil {
		t.Error(err)
	}

	promote := func(version string, args ...string) contract.Pointer {
		t.Helper()
		return must[contract.Pointer](t)(f.pointer(ctx, append([]string{"update", "-store", f.Store, "-key", alice + ".key",
			"-file", bundle(version), "-yes", "-json"}, args...)...))
	}
	must[contract.Result](t)(f.Ended(ctx, promote("2"), outcome.Applied))

	must[string](t)(f.Exec(ctx, "systemctl", "stop", "sluice-fetch")) // or a fast box gets it in time
	p := promote("3", "-expires", "1s")
	time.Sleep(time.Until(p.Payload.ExpiresAt.Time)) // it is over
	must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-fetch"))
	if r := must[contract.Result](t)(f.Ended(ctx, p, outcome.Deferred)); r.Reason.Code() != reason.Expired {
		t.Errorf("%+v", r)
	}
	if f.running("edge") != "2" {
		t.Errorf("runs %s", f.running("edge"))
	}
	sluice("refresh", "edge", "-store", f.Store, "-key", alice+".key", "-expires", "14d")
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied)) // at once: the back-off is not waited for
	seen, _, err := record.Load[contract.Seen](f.State("edge"), layout.Seen)
	if w := seen.Channels["stable"]; err != nil || w.Trust != 2 || !w.PromotedAt.Equal(p.PromotedAt.Time) {
		t.Errorf("%+v, %v", w, err)
	}

	// Somebody takes over the bucket. In his trust document the operator's key counts beside his own,
	// and he promotes what would run as root. The operator's timer must not sign it.
	f.takeOver(t, p, alice+".pub")
	out, err := f.Sluice(ctx, "refresh", "-store", f.Store, "-key", alice+".key")
	if said := fmt.Sprint(out, err); err == nil || !strings.Contains(said, "YOUR STORE MAY BE COMPROMISED") {
		t.Errorf("the operator is told %q", said)
	}
	err = Until(ctx, "the box to refuse it", RollTime, func() (bool, error) {
		data, err := os.ReadFile(filepath.Join(f.Root, "srv/bucket", contract.StatusKey("box-1")))
		if err != nil {
			return false, err
		}
		beat, err := signed.Heartbeat(data)
		return strings.HasPrefix(string(beat.Components["edge"].Pending), string(reason.BadSignature)), err
	})
	if _, serr := os.Lstat(filepath.Join(f.Root, "srv/owned")); err != nil || serr == nil || f.running("edge") != "3" {
		t.Errorf("runs %s: %v, %v", f.running("edge"), err, serr)
	}
}

// takeOver does what whoever can write to the bucket can do, without any key that counts.
func (f *Fleet) takeOver(t *testing.T, p contract.Pointer, operator string) {
	t.Helper()
	ctx := t.Context()
	evil := sleeper("edge", "evil", "1s")
	evil["units/edge.service"] = strings.Replace(evil["units/edge.service"], "ExecStart=",
		"ExecStartPre=/usr/bin/touch /srv/owned\nExecStart=", 1)
	bundle := must[string](t)(f.Bundle(ctx, "evil", evil))
	s := must[store.Store](t)(store.Open("file://" + filepath.Join(f.Root, "srv/bucket")))
	plan := must[repo.Upload](t)(repo.ReadBundles([]string{filepath.Join(f.Root, bundle)}, time.Now()))
	must[struct{}](t)(struct{}{}, plan.Mirror(ctx, s, func(int64, int64) {}))
	mine, key, err := ed25519.GenerateKey(nil)
	must[struct{}](t)(struct{}{}, err)
	doc := trust.NewDocument(contract.At(time.Now()), mine,
		must[ed25519.PublicKey](t)(keyfile.ReadPublic(filepath.Join(f.Root, operator))))
	doc.Deployment = p.Deployment
	p.Payload.Current, p.PromotedAt, p.Trust = plan.Release, contract.At(time.Now()), 1
	must[struct{}](t)(struct{}{}, s.Delete(ctx, contract.TrustKey(2)))
	for at, e := range map[string]contract.Envelope{
		contract.TrustKey(1):                     trust.Sign(contract.TrustLadder, doc.Encode(), key),
		contract.PointerKey("edge", "stable", 1): trust.Sign(contract.PointerLadder, p.Encode(), key)} {
		must[string](t)(store.PutBytes(ctx, s, at, e.Encode(), store.Condition{}))
	}
	must[struct{}](t)(struct{}{}, repo.BumpSerial(ctx, s, time.Now()))
}
