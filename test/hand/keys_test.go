package hand

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/verb"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// When a key is removed, what it vouched for last is no longer a watermark. The floors of the
// trust document keep what the other keys signed before from counting again.
func TestNoBoxGoesBackWhenAKeyIsRemoved(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	keys := []string{w.own(), "", ""}
	keys[1], _ = w.keypair("bob")
	keys[2], _ = w.keypair("carol")
	w.trustIs([]string{w.own()}, []string{w.own()}, []string{"add", keys[1] + ".pub"}, []string{"add", keys[2] + ".pub"})
	promote := func(version, key string, more ...string) {
		w.ok("sluice", append([]string{"update", "-key", key + ".key", "-file", w.bundle(version, script(version)), "-yes"},
			more...)...)
	}
	for i, removed := range keys {
		left := append(append([]string{}, keys[:i]...), keys[i+1:]...)
		name := filepath.Base(removed)
		w.row(name, func(t *testing.T) {
			old := map[string][]byte{}
			for _, key := range left {
				promote(name+"-"+filepath.Base(key), key)
				old[key] = w.raw(pointerKey)
			}
			promote(name, removed)
			w.roll()
			w.trustIs(left[:1], left[:1], []string{"remove", removed + ".pub"})
			// The box never sees the pointer that was signed again.
			for key, pointer := range old {
				w.put(pointerKey, pointer)
				w.pipeline()
				w.must(os.WriteFile(w.state().Path(layout.Pointer), pointer, 0o640)) // a captured fetch
				w.step("verify", 1, string(reason.Replay))
				p, err := contract.Spoken.DecodePointer(mustPayload(w, pointer))
				w.must(err)
				w.asks(p.Payload.Current.Version, p.PromotedAt, false)
				w.step("stage", 1, string(reason.Replay))
				if w.running() != name {
					t.Errorf("an old pointer of %s: runs %s", filepath.Base(key), w.running())
				}
				w.must(os.Remove(w.state().Path(layout.Hint)))
				w.must(os.Remove(w.state().Path(layout.Pointer)))
			}
			w.ok("sluice", "update", "-key", left[0]+".key", "-file", w.bundle(name+"-after", script(name+"-after")), "-yes",
				"-replace")
			w.roll()
			if w.running() != name+"-after" {
				t.Errorf("runs %s", w.running())
			}
			w.trustIs(left[:1], left[:1], []string{"add", removed + ".pub"}) // for the next row
			w.pipeline()
		})
	}
	w.row("a thief's promote from 2099", func(t *testing.T) {
		thief, err := keyfile.ReadPrivate(keys[2] + ".key")
		w.must(err)
		p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(pointerKey)))
		w.must(err)
		p.PromotedAt = contract.At(time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC))
		w.put(pointerKey, trust.Sign(contract.PointerLadder, p.Encode(), thief).Encode())
		w.pipeline()
		w.ok("sluice", "status") // the operator's machine has seen it, too
		w.trustIs([]string{w.own()}, []string{w.own()}, []string{"remove", keys[2] + ".pub"})
		promote("mended", w.own(), "-replace")
		w.roll()
		again := filepath.Join(w.dir, "again.json")
		w.ok("sluice", "init", "-o", again)
		b := &world{t: t, dir: w.dir, store: w.store, bucket: w.bucket, root: layout.Root(filepath.Join(w.dir, "new"))}
		b.ok("sluice", "enroll", again, "-root", string(b.root), "-label", "new")
		b.roll()
		if w.running() != "mended" || b.running() != "mended" {
			t.Errorf("one box runs %s, a new one %s", w.running(), b.running())
		}
	})
}

// A build server has a key for one channel of one component. Boxes and the command accept it
// for that, and for nothing else.
func TestAKeyForOneChannel(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one, two := w.bundle("1", script("1")), w.bundle("2", script("2"))
	w.promote(one, "-expires", "36h")
	w.roll()
	ci, key := w.keypair("ci")
	w.trustIs([]string{w.own()}, []string{w.own()}, []string{"add", ci + ".pub", "-only", "edge@canary"})

	boxes, err := verb.NewBoxes(t.Context(), later(w.op))
	w.must(err)
	w.must(verb.Accept(t.Context(), later(w.op), boxes))

	// The build server has the deployment file, and remembers nothing.
	server, deployment := t.TempDir(), filepath.Join(w.dir, "deployment.json")
	w.ok("sluice", "init", "-o", deployment)
	as := func(line string) (int, string) {
		line = strings.NewReplacer("TWO", two, "SLUICE", filepath.Join(w.dir, "sluice.tar.zst"), "DRAFT",
			filepath.Join(w.dir, "ci.json"), "CI", ci).Replace(line)
		return runAt(t, server, "sluice", append(strings.Fields(line), "-deployment", deployment)...)
	}
	if status, out := as("update -file TWO -channel canary -expires 36h -key CI.key -yes"); status != 0 {
		t.Fatalf("its own channel: exit status %d: %s", status, out)
	}
	conf := w.state().Path(layout.ComponentConf)
	w.must(os.WriteFile(conf, []byte("SLUICE_CHANNEL=canary\n"), 0o644))
	w.roll()
	if w.running() != "2" {
		t.Errorf("its own channel: runs %s", w.running())
	}
	if status, out := as("refresh edge -channel canary -key CI.key"); status != 0 {
		t.Errorf("its own channel: exit status %d: %s", status, out)
	}
	own := w.raw("control/system/edge/canary.json")

	pointers := func() map[string]string {
		keys, err := w.store.List(t.Context(), contract.PointersPrefix)
		w.must(err)
		all := map[string]string{}
		for _, key := range keys {
			all[key] = string(w.raw(key))
		}
		return all
	}
	for _, line := range []string{
		"update -file TWO -key CI.key -yes",
		"update -file SLUICE -channel canary -key CI.key -yes",
		"rollback sluice -key CI.key -yes",
		"refresh edge -channel stable -key CI.key",
		"refresh sluice -expires 36h -key CI.key",
		"forget box-1 -key CI.key -yes",
		"init -components edge=stable",
	} {
		w.row(line, func(t *testing.T) {
			before := pointers()
			status, out := as(line)
			if status == 0 {
				t.Errorf("exit status %d: %s", status, out)
			}
			tells(t, out)
			if !maps.Equal(pointers(), before) {
				t.Error("a pointer has changed")
			}
		})
	}
	w.row("a trust document", func(t *testing.T) {
		if status, out := as("trust add CI.pub -o DRAFT"); status != 0 {
			t.Fatalf("exit status %d: %s", status, out)
		}
		for _, c := range []struct {
			verb   string
			status int
		}{{"sign", 2}, {"publish", 1}} {
			status, out := as("trust " + c.verb + " DRAFT -key CI.key -yes")
			if status != c.status {
				t.Errorf("trust %s: exit status %d: %s", c.verb, status, out)
			}
			tells(t, lastLine(out))
		}
	})
	w.row("the operator does not sign for it", func(t *testing.T) {
		tells(t, w.ends("refresh edge -channel canary -key "+w.own()+".key", 78))
		if out := w.ok("sluice", "refresh", "-key", w.own()+".key"); strings.Contains(out, "canary") {
			t.Error(out)
		}
	})

	// Whoever steals the key writes to the store himself.
	w.must(os.WriteFile(conf, []byte("SLUICE_CHANNEL=stable\n"), 0o644))
	w.pipeline()
	evil := func(component contract.Component) []byte {
		p, err := contract.Spoken.DecodePointer(mustPayload(w, own))
		w.must(err)
		p = w.evil(p)
		p.Component, p.Channel = component, "stable"
		if component != "edge" {
			p.Payload.Current.Artifacts, p.Payload.History = map[contract.Platform]contract.Artifact{}, []contract.Release{}
		}
		return trust.Sign(contract.PointerLadder, p.Encode(), key).Encode()
	}
	doc := trust.NewDocument(contract.At(time.Now()), public(key))
	doc.Deployment, doc.Payload.Number = w.op.Trust.Document.Deployment, 3
	for name, lie := range map[string]struct {
		key  string
		data []byte
	}{
		"his channel's pointer on another": {pointerKey, own},
		"another channel":                  {pointerKey, evil("edge")},
		"another component":                {"control/system/sluice/stable.json", evil("sluice")},
		"a trust document": {contract.TrustKey(3),
			trust.Sign(contract.TrustLadder, doc.Encode(), key).Encode()},
	} {
		w.row("the box: "+name, func(t *testing.T) {
			had, err := os.ReadFile(filepath.Join(w.bucket, lie.key))
			w.put(lie.key, lie.data)
			w.step("fetch once", 1, string(reason.BadSignature))
			w.asks("evil", contract.At(time.Now()), false)
			if lie.key != "control/system/sluice/stable.json" {
				w.step("stage", 1, string(reason.BadSignature))
			}
			w.holds(w.running())
			w.must(os.Remove(w.state().Path(layout.Hint)))
			w.must(os.Remove(filepath.Join(w.bucket, lie.key)))
			if err == nil {
				w.put(lie.key, had)
			}
		})
	}
}

// A thief's promote was staged, and then his key is removed: root does not install it after all.
func TestWhatNoLongerCountsIsNotApplied(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one := w.bundle("1", script("1"))
	w.promote(one)
	w.roll()
	alice, _ := w.keypair("alice")
	p := w.promote(w.bundle("2", script("2")))
	p.PromotedAt = contract.At(time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)) // no other is newer
	w.put(pointerKey, trust.Sign(contract.PointerLadder, p.Encode(), w.key).Encode())
	stage := func() {
		for _, program := range []string{"fetch once", "verify", "stage"} {
			w.step(program, 0, "")
		}
	}
	stage()
	w.trustIs([]string{w.own(), alice}, []string{alice}, []string{"add", alice + ".pub"},
		[]string{"remove", w.own() + ".pub"})
	w.ok("sluice", "update", "-key", alice+".key", "-file", one, "-yes", "-replace")
	stage()
	tells(t, lastLine(w.step("apply", 69, string(reason.BadSignature))))
	if w.running() != "1" {
		t.Errorf("runs %s", w.running())
	}
}
