package operator

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

func seeded(n byte) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{n}, 32)) }

func public(k ed25519.PrivateKey) ed25519.PublicKey {
	return k.Public().(ed25519.PublicKey)
}

// edited is a draft in a file, that goes through several hands.
func edited(t *testing.T, o *repo.Snapshot, path string, changes ...func(*contract.TrustPayload) error) rotate.Draft {
	t.Helper()
	for _, change := range changes {
		now, err := repo.Open(context.Background(), o.Home, o.Store)
		if err != nil {
			t.Fatal(err)
		}
		d, err := rotate.OpenDraft(now, path)
		if err != nil {
			t.Fatal(err)
		}
		if err := rotate.Edit(context.Background(), later(now), &d, change); err != nil {
			t.Fatal(err)
		}
		if err := d.Save(path); err != nil {
			t.Fatal(err)
		}
	}
	return handed(t, path)
}

// handed signs the draft of a file, each key by itself.
func handed(t *testing.T, path string, keys ...ed25519.PrivateKey) rotate.Draft {
	t.Helper()
	for _, k := range keys {
		d, err := rotate.ReadDraft(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Sign(k); err != nil {
			t.Fatal(err)
		}
		if err := d.Save(path); err != nil {
			t.Fatal(err)
		}
	}
	d, err := rotate.ReadDraft(path)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func publish(o *repo.Snapshot, d rotate.Draft, keys ...ed25519.PrivateKey) (*rotate.Publication, error) {
	p, err := prepare(o, d, keys...)
	if err != nil {
		return p, err
	}
	return p, p.Publish(context.Background())
}

// newestTrust returns the trust document that the store leads to.
func newestTrust(ctx context.Context, o *repo.Snapshot) (trust.Set, error) {
	now, err := o.Snapshot(ctx)
	if err != nil {
		return trust.Set{}, err
	}
	return now.Trust, nil
}

func draft(o *repo.Snapshot, path string) (rotate.Draft, error) {
	now, err := repo.Open(context.Background(), o.Home, o.Store)
	if err != nil {
		return rotate.Draft{}, err
	}
	return rotate.OpenDraft(now, path)
}

func prepare(o *repo.Snapshot, d rotate.Draft, keys ...ed25519.PrivateKey) (*rotate.Publication, error) {
	now, err := repo.Open(context.Background(), o.Home, o.Store, keys...)
	if err != nil {
		return nil, err
	}
	return rotate.Prepare(context.Background(), later(now), d, false)
}

// Only what was looked at is signed anew: not what a thief has promoted while the
// operator thought about it, nor what he writes at the same instant.
func TestPublishSignsWhatWasLookedAt(t *testing.T) {
	ctx := context.Background()
	for name, when := range map[string]string{"before it is read again": "before",
		"between reading and writing": "within"} {
		t.Run(name, func(t *testing.T) {
			l := &lossy{}
			o := open(t, func(s store.Store) store.Store { l.Store = s; return l })
			if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")}); err != nil {
				t.Fatal(err)
			}
			path, alice := filepath.Join(t.TempDir(), "trust.json"), seeded(3)
			edited(t, o, path, rotate.AddKey(public(alice), rotate.Families),
				rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
			d := handed(t, path, key, alice)
			p, err := prepare(o, d, alice)
			if err != nil || len(p.Anew) != 1 {
				t.Fatalf("%d anew, %q, %v", len(p.Anew), p.Skipped, err)
			}
			evil := func() {
				t.Helper()
				p, err := later(o).Head(ctx, edge)
				if err == nil {
					p.Payload.Current, p.PromotedAt = release("evil"), contract.At(p.PromotedAt.Add(1))
					_, err = store.PutBytes(ctx, l.Store, contract.PointerKey("edge", "stable", 1),
						trust.Sign(contract.PointerLadder, p.Encode(), key).Encode(), store.Condition{})
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if when == "before" {
				evil()
			} else {
				l.next = func(put func() (string, error)) (string, error) { evil(); return put() }
			}
			fails(t, p.Publish(ctx), outcome.ExitFailed)
			obj, err := o.Store.Get(ctx, contract.PointerKey("edge", "stable", 1), contract.MaxEnvelope, "")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := p.Set.Pointer(obj.Data, "edge", "stable"); err == nil {
				t.Error("what nobody looked at is signed")
			}
		})
	}
}

// A trust document is never written over another operator's.
func TestPublishRacesAnother(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddKey(public(seeded(3)), rotate.Families))
	p, err := prepare(o, handed(t, path, key))
	if err != nil {
		t.Fatal(err)
	}
	other := rotate.NewDraft(o.Trust)
	if err := rotate.Edit(ctx, later(o), &other, rotate.AddKey(public(seeded(4)), rotate.Families)); err != nil {
		t.Fatal(err)
	}
	if err := other.Sign(key); err != nil {
		t.Fatal(err)
	}
	if _, err := publish(o, other); err != nil {
		t.Fatal(err)
	}
	if err := p.Publish(ctx); !errors.Is(err, store.ErrConflict) {
		t.Errorf("%v", err)
	}
	if set, err := newestTrust(ctx, o); err != nil || set.Suffices(edge, public(seeded(4))) != nil {
		t.Errorf("the other's document is gone: %v", err)
	}
}

// A document is made as a file, signed in several places, and counts once
// enough keys of both documents have signed it.
func TestATrustDocumentIsMade(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	promoted, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "trust.json")
	root, alice, bob := seeded(2), seeded(3), seeded(4)
	d := edited(t, o, path,
		rotate.AddKey(public(root), []contract.Ladder{contract.TrustLadder}),
		rotate.AddKey(public(alice), []contract.Ladder{contract.PointerLadder}),
		rotate.AddKey(public(bob), []contract.Ladder{contract.PointerLadder}),
		rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families),
		rotate.Threshold([]contract.Ladder{contract.PointerLadder}, 2))
	if d.Document.Payload.Number != 2 || len(d.Document.Payload.Keys) != 5 || len(d.Envelope.Signatures) != 0 ||
		!d.Document.PromotedAt.After(o.Trust.Document.PromotedAt.Time) {
		t.Fatalf("%+v", d.Document)
	}
	refused := func(err error, status int) {
		t.Helper()
		fails(t, err, status)
		if set, err := newestTrust(ctx, o); err != nil || set.Number != 1 {
			t.Errorf("the store has document %d, %v", set.Number, err)
		}
	}
	_, err = publish(o, d, alice, bob)
	refused(err, outcome.ExitFailed)
	_, err = publish(o, handed(t, path, root, alice), alice, bob)
	refused(err, outcome.ExitFailed)
	_, err = publish(o, handed(t, path, key), alice)
	refused(err, outcome.ExitConfig)
	p, err := publish(o, handed(t, path, key), alice, bob)
	if err != nil || len(p.Anew) != 1 || len(p.Skipped) != 0 {
		t.Fatalf("%d anew, %q, %v", len(p.Anew), p.Skipped, err)
	}
	set, err := newestTrust(ctx, o)
	if err != nil || set.Number != 2 {
		t.Fatalf("%d, %v", set.Number, err)
	}
	obj, err := o.Store.Get(ctx, contract.PointerKey("edge", "stable", 1), contract.MaxEnvelope, "")
	if err != nil {
		t.Fatal(err)
	}
	if again, err := set.Pointer(obj.Data, "edge", "stable"); err != nil ||
		!bytes.Equal(again.Encode(), promoted.Encode()) {
		t.Errorf("the pointer is another: %v", err)
	}
	if _, err := o.Trust.Pointer(obj.Data, "edge", "stable"); err == nil {
		t.Error("the old key's signature stays on it")
	}
	// Who may promote now.
	for name, c := range map[string]struct {
		keys []ed25519.PrivateKey
		ok   bool
	}{"the old key": {[]ed25519.PrivateKey{key}, false}, "one of two": {[]ed25519.PrivateKey{alice}, false},
		"one twice":              {[]ed25519.PrivateKey{alice, alice}, false},
		"one, and one for trust": {[]ed25519.PrivateKey{alice, root}, false},
		"both":                   {[]ed25519.PrivateKey{alice, bob}, true}} {
		t.Run(name, func(t *testing.T) {
			now, err := repo.Open(ctx, o.Home, o.Store, c.keys...)
			if err != nil {
				t.Fatal(err)
			}
			if err := now.Signs(edge); (err == nil) != c.ok || err != nil &&
				outcome.Exit(err) != outcome.ExitConfig {
				t.Error(err)
			}
		})
	}
	// Again: nothing more to do. After that, the file is for the next document.
	if p, err := publish(o, handed(t, path)); err != nil || len(p.Anew) != 0 {
		t.Errorf("again: %v", err)
	}
	if next, err := draft(o, path); err != nil || next.Document.Payload.Number != 3 {
		t.Errorf("after it is published: %d, %v", next.Document.Payload.Number, err)
	}
	// Another document 2 does not take its place, and nobody goes on with it.
	other := rotate.NewDraft(o.Trust)
	if err := rotate.Edit(ctx, later(o), &other, rotate.AddKey(public(alice), rotate.Families)); err != nil {
		t.Fatal(err)
	}
	if err := other.Sign(key); err != nil {
		t.Fatal(err)
	}
	if err := other.Save(path); err != nil {
		t.Fatal(err)
	}
	if _, err := draft(o, path); outcome.Exit(err) != outcome.ExitConfig {
		t.Errorf("a file that is behind: %v", err)
	}
	_, err = publish(o, other, alice)
	fails(t, err, outcome.ExitConfig)
}

func TestEditsThatMakeNoSense(t *testing.T) {
	o := open(t, nil)
	set := o.Trust
	both := rotate.Families
	for name, change := range map[string]func(*contract.TrustPayload) error{
		"a key that is there":     rotate.AddKey(public(key), both),
		"a key that is not there": rotate.RemoveKey(trust.KeyID(public(seeded(9))), both),
		"nobody left":             rotate.RemoveKey(trust.KeyID(public(key)), both),
		"more than there are":     rotate.Threshold(both, 2),
		"nobody needs to sign":    rotate.Threshold(both, 0),
		"less than nobody":        rotate.Threshold(both, -1),
	} {
		t.Run(name, func(t *testing.T) {
			d := rotate.NewDraft(set)
			before := string(d.Document.Encode())
			fails(t, rotate.Edit(context.Background(), later(o), &d, change), outcome.ExitUsage)
			if len(set.Document.Payload.Keys) != 3 || string(rotate.NewDraft(set).Document.Encode()) != before {
				t.Error("what was begun with has changed")
			}
		})
	}
	// 17 signatures could never be looked at.
	d := rotate.NewDraft(set)
	for i := range byte(17) {
		if err := rotate.Edit(context.Background(), later(o), &d, rotate.AddKey(public(seeded(10+i)), both)); err != nil {
			t.Fatal(err)
		}
	}
	if err := rotate.Edit(context.Background(), later(o), &d, rotate.Threshold(both, 16)); err != nil {
		t.Error(err)
	}
	if err := rotate.Edit(context.Background(), later(o), &d,
		rotate.Threshold(both, 17)); outcome.Exit(err) != outcome.ExitUsage {
		t.Error(err)
	}
}

// A change takes the signatures off, which were for what the file said before.
func TestAChangeTakesSignaturesOff(t *testing.T) {
	o, path := open(t, nil), filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddKey(public(seeded(2)), rotate.Families))
	if d := handed(t, path, key, seeded(2), key); len(d.Envelope.Signatures) != 2 {
		t.Errorf("%d signatures", len(d.Envelope.Signatures))
	}
	if d := edited(t, o, path, rotate.Threshold(rotate.Families, 2)); len(d.Envelope.Signatures) != 0 {
		t.Errorf("%d signatures", len(d.Envelope.Signatures))
	}
	if err := os.WriteFile(path, []byte("{}"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := draft(o, path); err == nil {
		t.Error("something else stood there, and was taken over")
	}
}

// cutting stops at its nth write, before it or after it.
type cutting struct {
	store.Store
	left  int
	after bool
}

var errCut = errors.New("cut")

func (c *cutting) Put(ctx context.Context, key string, body io.ReadSeeker, size int64, cond store.Condition) (string,
	error) {
	c.left--
	if c.left < 0 || c.left == 0 && !c.after {
		return "", errCut
	}
	etag, err := c.Store.Put(ctx, key, body, size, cond)
	if c.left == 0 && err == nil {
		err = errCut
	}
	return etag, err
}

// Publishing is cut at each of its writes, and run again: it ends the same.
func TestPublishIsCut(t *testing.T) {
	ctx := context.Background()
	for name, after := range map[string]bool{"before a write": false, "after a write": true} {
		t.Run(name, func(t *testing.T) {
			for n := 1; ; n++ {
				o := open(t, nil)
				for _, c := range []contract.Component{"edge", "rim"} {
					if _, err := promote(o, c, "stable", repo.Promotion{Release: release("1")}); err != nil {
						t.Fatal(err)
					}
				}
				path, alice := filepath.Join(t.TempDir(), "trust.json"), seeded(3)
				edited(t, o, path, rotate.AddKey(public(alice), rotate.Families),
					rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
				d := handed(t, path, key, alice)
				cut, torn := &cutting{o.Store, n, after}, apart(o)
				torn.Store = cut
				_, err := publish(torn, d, alice)
				if cut.left > 0 {
					if err != nil || n < 5 {
						t.Fatalf("%d writes, %v", n, err)
					}
					break
				}
				// A lost answer of the document is found to be its own, and the last write is only for the history.
				if err == nil && !(after && n == 1) && n != 5 {
					t.Errorf("cut at %d: no error", n)
				}
				d = handed(t, path, key) // in another order
				if _, err := publish(o, d, alice); err != nil {
					t.Errorf("cut at %d, again: %v", n, err)
				}
				set, err := newestTrust(ctx, o)
				if err != nil || set.Number != 2 {
					t.Fatalf("cut at %d: document %d, %v", n, set.Number, err)
				}
				if acts, err := o.Under(set).Acts(ctx); err != nil || len(acts) != 1 {
					t.Errorf("cut at %d: %+v, %v", n, acts, err)
				}
				for _, c := range []contract.Component{"edge", "rim"} {
					if p, err := o.Under(set).Head(ctx,
						contract.Target{Component: c, Channel: "stable"}); err != nil ||
						p.Payload.Current.Version != "1" {
						t.Errorf("cut at %d: %s: %v", n, c, err)
					}
				}
			}
		})
	}
}

// What a thief has left in the store is not made good by a new document.
func TestPublishLeavesWhatNobodyVouchesFor(t *testing.T) {
	ctx := context.Background()
	o, alice := open(t, nil), seeded(3)
	for _, c := range []contract.Component{"edge", "rim", "hub"} {
		if _, err := promote(o, c, "stable", repo.Promotion{Release: release("1")}); err != nil {
			t.Fatal(err)
		}
	}
	p, err := later(o).Head(ctx, edge)
	if err != nil {
		t.Fatal(err)
	}
	put := func(c contract.Component, e contract.Envelope) {
		t.Helper()
		if _, err := store.PutBytes(ctx, o.Store, contract.PointerKey(c, "stable", 1), e.Encode(),
			store.Condition{}); err != nil {
			t.Fatal(err)
		}
	}
	p.PromotedAt = contract.At(time.Now().AddDate(70, 0, 0)) // the stolen key: nothing is ever newer
	put("edge", trust.Sign(contract.PointerLadder, p.Encode(), key))
	p.PromotedAt = contract.At(time.Now())
	put("rim", trust.Sign(contract.PointerLadder, p.Encode(), seeded(8)))
	if _, err := store.PutBytes(ctx, o.Store, contract.PointerKey("huge", "stable", 1),
		make([]byte, contract.MaxEnvelope+1), store.Condition{}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddKey(public(alice), rotate.Families),
		rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
	done, err := publish(o, handed(t, path, key, alice), alice)
	if err != nil || len(done.Anew) != 1 || done.Anew[0].Pointer.Component != "hub" || len(done.Skipped) != 3 {
		t.Fatalf("%d anew, %q, %v", len(done.Anew), done.Skipped, err)
	}
	after, err := repo.Open(ctx, o.Home, o.Store, alice)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := promote(after, "edge", "stable",
		repo.Promotion{Release: release("2")}); outcome.Exit(err) != outcome.ExitFailed ||
		!strings.Contains(err.Error(), "-replace") {
		t.Errorf("over what does not count: %v", err)
	}
	if p, err := replace(after, edge, release("2")); err != nil || history(p) != "2" ||
		p.PromotedAt.After(time.Now().Add(time.Minute)) {
		t.Errorf("%+v, %v", p, err)
	}
}

// With a link missing, the command says which.
func TestAMissingLink(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	last := key
	for i := range byte(4) {
		path, next := filepath.Join(t.TempDir(), "trust.json"), seeded(20+i)
		edited(t, o, path, rotate.AddKey(public(next), rotate.Families),
			rotate.RemoveKey(trust.KeyID(public(last)), rotate.Families))
		if _, err := publish(o, handed(t, path, last, next)); err != nil {
			t.Fatal(err)
		}
		last = next
	}
	dir := strings.TrimPrefix(o.Store.String(), "file://")
	if err := os.Remove(filepath.Join(dir, contract.TrustKey(3))); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{
		"promoting":  func() error { _, err := repo.Open(ctx, o.Home, o.Store, last); return err }(),
		"drafting":   func() error { _, err := draft(o, filepath.Join(t.TempDir(), "x")); return err }(),
		"publishing": func() error { _, err := publish(o, rotate.NewDraft(o.Trust)); return err }(),
	} {
		t.Run(what, func(t *testing.T) { fails(t, err, outcome.ExitConfig) })
	}
	fails(t, verb.Renew(ctx, o.Store, o.Home, o.Home.Deployment), outcome.ExitConfig)
}

// A deployment that is made after rotations begins with the newest document.
func TestInitAfterARotation(t *testing.T) {
	ctx := context.Background()
	o, alice, path := open(t, nil), seeded(3), filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddKey(public(alice), rotate.Families),
		rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
	if _, err := publish(o, handed(t, path, key, alice)); err != nil {
		t.Fatal(err)
	}
	if err := verb.Renew(ctx, o.Store, o.Home, o.Home.Deployment); err != nil {
		t.Fatal(err)
	}
	if set, err := trust.First(o.Home.Deployment.Trust.Encode()); err != nil || set.Number != 2 {
		t.Errorf("document %d, %v", set.Number, err)
	}
}

// Boxes stay accepted when the key is removed that accepted them. A list that nobody signed
// stops neither status nor the next accept.
func TestAcceptedBoxesOutliveTheirKey(t *testing.T) {
	ctx, o, alice := context.Background(), open(t, nil), seeded(3)
	box := func(n byte) map[contract.Label]contract.AcceptedBox {
		return map[contract.Label]contract.AcceptedBox{"box-1": {BoxKeys: contract.BoxKeys{Heartbeat: public(seeded(n)),
			Secrets: public(seeded(n))}}}
	}
	if err := verb.Accept(ctx, later(o), box(7)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddKey(public(alice), rotate.Families),
		rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
	d := handed(t, path, key, alice)
	_, err := prepare(o, d, key) // the removed key would sign the list again
	fails(t, err, outcome.ExitConfig)
	p, err := publish(o, d, alice)
	if err != nil {
		t.Fatal(err)
	}
	if p.Boxes != 1 || len(p.Strange) > 0 {
		t.Errorf("%d boxes, not known here: %v", p.Boxes, p.Strange)
	}
	for name, home := range map[string]*profile.Home{"the same machine": o.Home,
		"another": {Deployment: o.Home.Deployment}} {
		now, err := repo.Open(ctx, home, o.Store, alice)
		if err != nil {
			t.Fatal(err)
		}
		if list, err := later(now).Roster(ctx); err != nil || len(list.Payload.Boxes) != 1 {
			t.Errorf("%s: %+v, %v", name, list, err)
		}
	}
	// One of another deployment that has the same key is no newer list.
	elsewhere := contract.Boxes{Envelope: contract.One, Deployment: contract.NewDeploymentID(),
		PromotedAt: contract.At(time.Now().Add(time.Hour)),
		Payload:    contract.BoxesPayload{Schema: contract.One, Boxes: map[contract.Label]contract.AcceptedBox{}}}
	if _, err := store.PutBytes(ctx, o.Store, contract.BoxesKey, trust.Sign(contract.BoxesLadder, elsewhere.Encode(),
		alice).Encode(), store.Condition{}); err != nil {
		t.Fatal(err)
	}
	same, err := repo.Open(ctx, o.Home, o.Store, alice)
	if err != nil {
		t.Fatal(err)
	}
	if list, err := later(same).Roster(ctx); err != nil || len(list.Payload.Boxes) != 1 {
		t.Errorf("a list of another deployment: %+v, %v", list, err)
	}
	forged := trust.Sign(contract.BoxesLadder, []byte("{}"), seeded(9)).Encode()
	if _, err := store.PutBytes(ctx, o.Store, contract.BoxesKey, forged, store.Condition{}); err != nil {
		t.Fatal(err)
	}
	now, err := repo.Open(ctx, &profile.Home{Deployment: o.Home.Deployment}, o.Store, alice)
	if err != nil {
		t.Fatal(err)
	}
	var told string
	now.Notice = func(s string) { told = s }
	if _, err := later(now).Rows(ctx); err != nil || told == "" {
		t.Errorf("%q, %v", told, err)
	}
	worded(t, told)
	if err := verb.Accept(ctx, later(now), box(8)); err != nil {
		t.Error(err)
	}
}

// Forgetting a box is cut at each of its writes, and run again: nothing of the box counts.
func TestForgetIsCut(t *testing.T) {
	ctx := context.Background()
	for n, write := range []string{"the list of boxes", "the tokens"} {
		t.Run(write, func(t *testing.T) {
			o := open(t, nil)
			beats(t, o, "box-1", "stable", contract.Spoken)
			boxes, err := verb.NewBoxes(ctx, later(o))
			if err == nil {
				err = verb.Accept(ctx, later(o), boxes)
			}
			if err == nil {
				_, err = token.Make(ctx, o.Store, "box-1", "", time.Now())
			}
			if err != nil {
				t.Fatal(err)
			}
			torn := apart(o)
			torn.Store = &cutting{o.Store, n + 1, false}
			if err := forget(ctx, torn, "box-1"); !errors.Is(err, errCut) {
				t.Fatalf("it was not cut: %v", err)
			}
			if err := forget(ctx, o, "box-1"); err != nil {
				t.Error(err)
			}
			if left, _, err := token.Read(ctx, o.Store, ""); err != nil || len(left.Tokens) > 0 || len(left.Denied) != 1 {
				t.Errorf("%+v, %v", left, err)
			}
		})
	}
}

// A home counts only once all of it is written: without its settings, nobody would find the key.
func TestAHomeIsWhole(t *testing.T) {
	o, dir := open(t, nil), t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, profile.SettingsFile), 0o700); err != nil { // it can't be written
		t.Fatal(err)
	}
	if _, err := profile.NewHome(dir, o.Home.Deployment, nil); err == nil {
		t.Error("it was made")
	}
	if _, err := profile.Open(dir); !errors.Is(err, profile.ErrUnknown) {
		t.Errorf("it counts: %v", err)
	}
}

// Whoever has stolen a key can promote until it is removed, and even while that happens. It does
// not keep the key in.
func TestAThiefCannotKeepHisKey(t *testing.T) {
	ctx, o, alice := context.Background(), open(t, nil), seeded(3)
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddKey(public(alice), rotate.Families),
		rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
	d := handed(t, path, key, alice)
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("evil")}); err != nil {
		t.Fatal(err)
	}
	p, err := publish(o, d, alice)
	if err != nil || len(p.Anew) > 0 || len(p.Skipped) != 1 || !strings.Contains(p.Skipped[0], "-replace") {
		t.Fatalf("%+v, %v", p, err)
	}
	now, err := repo.Open(ctx, o.Home, o.Store, alice)
	if err != nil {
		t.Fatal(err)
	}
	if p, err := later(now).Head(ctx, edge); err == nil {
		t.Errorf("what the thief promoted counts: %+v", p)
	}
}

// Boxes whose clock is behind a trust document take its time for the right one. One from the future
// would make everything expire.
func TestATrustDocumentFromTheFuture(t *testing.T) {
	o, path := open(t, nil), filepath.Join(t.TempDir(), "trust.json")
	d := rotate.NewDraft(o.Trust)
	o.Now = func() time.Time { return time.Now().AddDate(1, 0, 0) }
	if err := rotate.Edit(context.Background(), later(o), &d,
		rotate.AddKey(public(seeded(3)), rotate.Families)); err != nil {
		t.Fatal(err)
	}
	if err := d.Save(path); err != nil {
		t.Fatal(err)
	}
	_, err := prepare(o, handed(t, path, key), key)
	fails(t, err, outcome.ExitConfig)
}

// The door of a shared bucket turns the box away too, and no other fleet's.
func TestForgetInASharedBucket(t *testing.T) {
	ctx, dir := context.Background(), t.TempDir()
	whole, err := store.Open("file://" + dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "fleets/acme"), 0o755); err != nil {
		t.Fatal(err)
	}
	s, err := store.Open("file://" + dir + "/fleets/acme")
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	t.Cleanup(program.Later.Wait) // it writes there
	h, err := verb.CreateDeployment(ctx, s, home, contract.Deployment{Schema: contract.One, Store: s.String(),
		Components: map[contract.Component]contract.Channel{"sluice": "stable"}}, nil, key, public(spare), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	o, err := repo.Open(ctx, h, s, key)
	if err != nil {
		t.Fatal(err)
	}
	keys := contract.BoxKeys{Heartbeat: public(seeded(7)), Secrets: public(seeded(7))}
	forget := func() {
		t.Helper()
		if err := errors.Join(verb.Accept(ctx, later(o), map[contract.Label]contract.AcceptedBox{"box-1": {BoxKeys: keys}}),
			forget(ctx, o, "box-1")); err != nil {
			t.Fatal(err)
		}
	}
	forget()
	if _, etag, err := token.Read(ctx, whole, ""); etag != "" || err != nil {
		t.Errorf("there is no door, and now it has tokens (%v)", err)
	}
	for _, fleet := range []string{"acme", "other"} {
		if _, err := token.Make(ctx, whole, "box-1", fleet, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	forget()
	tokens, _, err := token.Read(ctx, whole, "")
	if err != nil || len(tokens.Tokens) != 1 || len(tokens.Denied) != 1 || tokens.Denied[0].Fleet != "acme" {
		t.Errorf("%+v, %v", tokens, err)
	}
}
