package hand

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age/armor"
	"github.com/klauspost/compress/zstd"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
	"sluice/test/sample"
	"sluice/test/signed"
	"sluice/test/tree"
)

// uses has all verbs of the command, and how an operator would use each. A verb that looks at no
// store has none. One that begins with ! is refused, whatever the store shows.
var uses = map[string][]string{
	"keygen": nil, "bundle": nil, "box": nil, "sync": nil, "hold": nil, "resume": nil, "leave": nil,
	"delta make": nil, "delta apply": nil, "delta info": nil,
	"migrate": nil, // it reads a store of the first format: TestRefusals of internal/migrate lies to it

	"init": {"-o OUT/new.json", "! -deployment another -store STORE"},
	"join": {"DEPLOYMENT -deployment another"},
	"update": {"-file FOUR -yes", "-file FOUR -yes -replace",
		"! -file FOUR -yes -at NOW -halt-after 1 -timeout 500ms", "edge -from canary -yes",
		"edge -from canary -min-age 1ns -yes"},
	"set": {"", "edge=canary -yes", "other=stable -box box-1 -channel stable -yes", "edge.KEY -secret -yes",
		"-again -yes"},
	"rollback": {"edge -yes", "edge -to 1 -yes", "-yes"},
	"refresh": {"", "edge -expires 48h", "-deployment DEPLOYMENT -store STORE -key OWN.key",
		"! -deployment another -store STORE -key OWN.key"},
	"pause":           {"edge"},
	"continue":        {"edge -now"},
	"status":          {""},
	"why":             {"box-1"},
	"history":         {"", "edge -channel stable", "-box box-1"},
	"trust show":      {""},
	"trust accept":    {"box-2"},
	"trust add":       {"ALICE.pub -o OUT/trust.json"},
	"trust remove":    {"OWN.pub -family trust -o OUT/trust.json"},
	"trust threshold": {"2 -family trust -o OUT/trust.json"},
	"trust rekey":     {"-o OUT/trust.json"},
	"trust sign":      {"OUT/unsigned.json -key OWN.key -yes"},
	"trust publish":   {"OUT/signed.json -key ALICE.key -yes"},
	"forget":          {"box-1 -yes"},
	"token":           {"box-1 -store STORE", "box-1 -store STORE -deny", "box-3 -store STORE -allow"},
	"invite":          {""}, // a new one is random: see TestWhoGetsNoBoxAccepted
	"enroll":          {"DEPLOYMENT -root OUT/box -label box-9"},
}

// lies are what somebody can show who writes to the bucket, and has no key that counts.
var lies = map[string]func(l *liar){
	"a first trust document of his own": func(l *liar) {
		l.trust(1, l.mallory, l.mallory)
		l.remove(contract.TrustKey(2), contract.TrustKey(3))
		l.evil(l.mallory)
	},
	"a first trust document with the operator's key beside his": func(l *liar) {
		l.trust(1, l.mallory, l.mallory, l.key)
		l.remove(contract.TrustKey(2), contract.TrustKey(3))
		l.evil(l.mallory)
	},
	"a next trust document that he signed": func(l *liar) {
		l.trust(4, l.mallory, l.mallory, l.key)
		l.evil(l.mallory)
	},
	"a chain cut short": func(l *liar) {
		l.remove(contract.TrustKey(3))
		l.evil(l.former)
	},
	"an old trust document as the newest": func(l *liar) {
		l.put(contract.TrustKey(3), l.once[contract.TrustKey(2)])
		l.put(contract.TrustKey(4), l.once[contract.TrustKey(2)])
		l.evil(l.former)
	},
	"the bucket of last week":      func(l *liar) { l.putAll(l.once); l.remove(contract.TrustKey(3)) },
	"an old pointer":               func(l *liar) { l.put(pointerKey, l.once["own"]); l.put(setupKey, l.once[setupKey]) },
	"an old pointer of a lost key": func(l *liar) { l.put(pointerKey, l.once["former"]) },
	"no pointer":                   func(l *liar) { l.remove(pointerKey, setupKey) },
	"nothing at all": func(l *liar) {
		for _, prefix := range []string{"control/", "status/", "bootstrap/", "history/"} {
			keys, err := l.store.List(l.t.Context(), prefix)
			l.must(err)
			l.remove(keys...)
		}
	},
	"a pointer of another channel":   func(l *liar) { l.put(pointerKey, l.raw("control/system/edge/canary.json")) },
	"a pointer of another component": func(l *liar) { l.put(pointerKey, l.raw("control/system/sluice/stable.json")) },
	"a pointer of another deployment with the same key": func(l *liar) {
		l.put(pointerKey, l.once["elsewhere"])
		l.put(setupKey, l.once["setup elsewhere"])
	},
	"a trust document of another deployment with the same key": func(l *liar) {
		l.put(contract.TrustKey(4), l.once["trust elsewhere"])
		l.evil(l.mallory)
	},
	"a foreign entry in the history": func(l *liar) {
		e, err := contract.Spoken.DecodeEnvelope(l.raw(pointerKey))
		l.must(err)
		p, err := contract.Spoken.DecodePointer(e.Payload)
		l.must(err)
		p.Payload.History = append([]contract.Release{l.theirs.Payload.Current}, p.Payload.History...)
		e.Payload = p.Encode()
		l.put(pointerKey, e.Encode())
	},
	"other bytes under known versions": func(l *liar) {
		keys, err := l.store.List(l.t.Context(), "bootstrap/edge/")
		l.must(err)
		evil := l.raw(l.theirs.Payload.Current.Artifacts[contract.Here()].Key)
		for _, key := range append(keys, strings.ReplaceAll(keys[0], "/"+strings.Split(keys[0], "/")[2]+"/", "/4/")) {
			l.put(key, evil)
		}
	},
	"forged heartbeats": func(l *liar) {
		failed := contract.Result{Schema: contract.One, Tuple: contract.Tuple{Version: "4", PromotedAt: contract.At(l.from),
			Channel: "stable"}, Config: contract.Sum(nil), Outcome: outcome.RolledBack, Reason: "gate: it did not come up"}
		for _, label := range []contract.Label{"box-1", "box-2", "box-4"} {
			l.putAll(signed.Report(make([]byte, ed25519.SeedSize), contract.Heartbeat{Schema: contract.One, Label: label,
				Deployment: l.theirs.Deployment, Platform: contract.Here(), Speaks: contract.Spoken, At: contract.At(l.from),
				Components: map[contract.Component]contract.ComponentStatus{"edge": {Channel: "stable", Running: "3",
					Result: &failed}}}))
		}
	},
	"an old heartbeat":          func(l *liar) { l.put(contract.StatusKey("box-1"), l.once[contract.StatusKey("box-1")]) },
	"no list of accepted boxes": func(l *liar) { l.remove(contract.BoxesKey) },
	"an old list of boxes":      func(l *liar) { l.put(contract.BoxesKey, l.once[contract.BoxesKey]) },
	"a forged list of acts": func(l *liar) {
		list := contract.Acts{Envelope: contract.One, Deployment: l.theirs.Deployment, PromotedAt: contract.At(l.from),
			Payload: contract.ActsPayload{Schema: contract.One, Acts: []contract.Act{{At: contract.At(l.from), By: "ann",
				Kind: contract.ActBoxForgotten}}}}
		l.put(contract.ActsKey, trust.Sign(contract.ActsLadder, list.Encode(), l.former).Encode())
	},
	"a forged list of boxes": func(l *liar) {
		e, err := contract.Spoken.DecodeEnvelopeUpTo(contract.MaxBoxes, l.raw(contract.BoxesKey))
		l.must(err)
		list, err := contract.Spoken.DecodeBoxes(e.Payload)
		l.must(err)
		box := signed.Key("box-4").Public().(ed25519.PublicKey)
		list.PromotedAt = contract.At(l.from)
		list.Payload.Boxes["box-4"] = contract.AcceptedBox{BoxKeys: contract.BoxKeys{Heartbeat: box, Secrets: box}}
		l.put(contract.BoxesKey, trust.Sign(contract.BoxesLadder, list.Encode(), l.mallory).Encode())
	},
}

// A siege is a deployment that was in use for a while, and what its attacker knows.
type siege struct {
	*world
	mallory, former ed25519.PrivateKey // of the attacker, and of somebody whom the operator has removed
	theirs          contract.Pointer   // to the attacker's release, not signed yet
	theirSetup      repo.Upload        // what the attacker wants boxes to follow
	once            map[string][]byte  // what the bucket once had, or what the same key signed elsewhere
	keys            []ed25519.PublicKey
	known           map[string]bool // what operators have signed so far, or know
	setups          sync.Map        // what releases of component box say, by digest
}

// besieged makes a deployment whose box runs 3, by trust document 3, which has removed a key.
func besieged(t *testing.T) *siege {
	w := newWorldAt(t, tree.InMemory(t))
	s := &siege{world: w, once: map[string][]byte{}, known: map[string]bool{}}
	keep := func(keys ...string) {
		for _, key := range keys {
			s.once[key] = w.raw(key)
		}
	}
	w.must(os.MkdirAll(filepath.Join(w.dir, "victim/out"), 0o755))
	_, s.mallory = w.keypair("mallory")
	former, key := w.keypair("former")
	s.former = key
	w.promote(w.bundle("1", script("1")), "-expires", "36h")
	w.bundle("canary", script("canary"))
	secret, err := os.ReadFile(filepath.Join(w.dir, "edge-canary/manifest.json"))
	w.must(err)
	w.write("edge-canary/manifest.json", strings.Replace(string(secret), "{", `{"values": {"KEY": {"secret": true}}, `, 1),
		0o644)
	w.ok("sluice", "bundle", filepath.Join(w.dir, "edge-canary"), "-o", filepath.Join(w.dir, "canary.tar.zst"))
	w.promote(filepath.Join(w.dir, "canary.tar.zst"), "-channel", "canary")
	w.trustIs([]string{w.own()}, []string{w.own()}, []string{"add", former + ".pub"})
	w.ok("sluice", "update", "-key", former+".key", "-file", w.bundle("2", script("2")), "-yes")
	s.once["former"] = w.raw(pointerKey)
	keep(pointerKey, contract.TrustKey(1), contract.TrustKey(2))
	w.trustIs([]string{w.own()}, []string{w.own()}, []string{"remove", former + ".pub"})
	s.once["own"] = w.raw(pointerKey) // newer than the trust document's floors
	w.promote(w.bundle("3", script("3")))
	w.bundle("4", script("4"))
	w.roll()
	w.step("fetch once", 0, "")
	keep(contract.StatusKey("box-1"), setupKey)
	w.ok("sluice", "set", "SLUICE_LOG_LINES=5", "-yes")

	home, err := filepath.Glob(filepath.Join(homes(t), "sluice", "*"))
	w.must(err)
	op, err := repo.Open(t.Context(), &profile.Home{Dir: home[0], Deployment: w.op.Home.Deployment}, w.store, w.key)
	w.must(err)
	w.report(contract.Heartbeat{Label: "box-3"})
	for _, label := range []contract.Label{"box-3", "box-1"} {
		boxes, err := verb.NewBoxes(t.Context(), later(op))
		w.must(err)
		w.must(verb.Accept(t.Context(), later(op), map[contract.Label]contract.AcceptedBox{label: boxes[label]}))
		if label == "box-3" {
			keep(contract.BoxesKey)
		}
	}
	if status, out := types(t, homes(t), "hidden", "set", "edge.KEY", "-secret", "-yes"); status != 0 {
		t.Fatalf("exit status %d: %s", status, out)
	}
	w.report(contract.Heartbeat{Label: "box-2"})
	w.ok("sluice", "token", "box-3", "-deny", "-store", w.store.String())

	w.step("fetch once", 0, "")
	w.ok("sluice", "init", "-o", filepath.Join(w.dir, "victim/deployment.json"))

	// The next document, for who signs and publishes it: another key takes over.
	alice, _ := w.keypair("alice")
	draft := filepath.Join(w.dir, "victim/out/unsigned.json")
	w.ok("sluice", "trust", "add", alice+".pub", "-family", "pointer,trust", "-o", draft)
	w.ok("sluice", "trust", "remove", w.own()+".pub", "-o", draft)
	data, err := os.ReadFile(draft)
	w.must(err)
	w.write("victim/out/signed.json", string(data), 0o644)
	for _, key := range []string{alice, w.own()} {
		w.ok("sluice", "trust", "sign", filepath.Join(w.dir, "victim/out/signed.json"), "-key", key+".key", "-yes")
	}
	copyTree(t, filepath.Join(w.dir, "victim/home"), homes(t))

	// Elsewhere the operator uses the same key, and there he trusts the attacker.
	p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(pointerKey)))
	w.must(err)
	s.theirs = w.evil(p)
	s.theirs.PromotedAt = contract.At(time.Now())
	s.theirSetup, err = setups.Pack(contract.Setup{"": {"edge": "canary", "mallory": "stable"}}, nil, t.TempDir(),
		time.Now())
	w.must(err)
	elsewhere := s.theirs
	elsewhere.Deployment = contract.NewDeploymentID()
	s.once["elsewhere"] = trust.Sign(contract.PointerLadder, elsewhere.Encode(), w.key).Encode()
	setup, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(setupKey)))
	w.must(err)
	setup.Deployment = elsewhere.Deployment
	s.once["setup elsewhere"] = trust.Sign(contract.PointerLadder, setup.Encode(), w.key).Encode()
	doc := trust.NewDocument(contract.At(time.Now()), public(w.key), public(s.mallory))
	doc.Payload.Number = 4
	s.once["trust elsewhere"] = trust.Sign(contract.TrustLadder, doc.Encode(), w.key).Encode()

	for _, file := range []string{w.own(), alice} {
		key, err := keyfile.ReadPrivate(file + ".key")
		w.must(err)
		s.keys = append(s.keys, public(key))
	}
	w.must(s.learn(t.Context(), w.store))
	for _, data := range s.once {
		maps.Copy(s.known, s.vouched(data, time.Now().Add(time.Minute))) // all of it is past
	}
	return s
}

func public(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// vouched returns what a document says, once for each operator who signed it.
func (s *siege) vouched(data []byte, from time.Time) map[string]bool {
	out := map[string]bool{}
	e, err := contract.Spoken.DecodeEnvelopeUpTo(contract.MaxBoxes, data)
	if err != nil {
		return out
	}
	for _, sig := range e.Signatures {
		raw, _ := base64.StdEncoding.DecodeString(sig.Sig)
		for _, key := range s.keys {
			if trust.KeyID(key) == sig.KeyID && ed25519.Verify(key, trust.PAE(e.PayloadType, e.Payload), raw) {
				out[sig.KeyID+" signed "+timeless(s.setup(string(e.Payload)), from)] = true
			}
		}
	}
	return out
}

// setup puts what releases of component box say in the place of their digests and random versions.
func (s *siege) setup(payload string) string {
	if !strings.Contains(payload, `"component": "box"`) {
		return payload
	}
	return setupVersion.ReplaceAllString(artifact.ReplaceAllStringFunc(payload, func(text string) string {
		says, known := s.setups.Load(contract.Digest(artifact.FindStringSubmatch(text)[1]))
		if !known {
			return text
		}
		return says.(string)
	}), "VERSION")
}

// learn reads the releases of component box that a bucket has.
func (s *siege) learn(ctx context.Context, st store.Store) error {
	keys, err := st.List(ctx, "bootstrap/box/")
	for _, key := range keys {
		o, gerr := st.Get(ctx, key, contract.MaxSetupRelease, "")
		if gerr != nil {
			return gerr
		}
		if _, known := s.setups.Load(contract.Sum(o.Data)); known {
			continue
		}
		r, zerr := zstd.NewReader(bytes.NewReader(o.Data))
		if zerr != nil {
			return zerr
		}
		defer r.Close()
		files, says, rerr := tar.NewReader(r), "", error(nil)
		h, terr := files.Next()
		for ; terr == nil && rerr == nil; h, terr = files.Next() {
			var text []byte
			switch filepath.Ext(h.Name) {
			case "": // the setup
				text, rerr = io.ReadAll(files)
				says += secretID.ReplaceAllString(string(text), "secret:ID")
			case ".age":
				text, rerr = io.ReadAll(armor.NewReader(files))
				says += fmt.Sprintf("a secret that %d can read\n", bytes.Count(text, []byte("\n-> ")))
			}
		}
		if rerr != nil || terr != io.EOF {
			return fmt.Errorf("%s: %w", key, errors.Join(rerr, terr))
		}
		s.setups.Store(contract.Sum(o.Data), says)
	}
	return err
}

var (
	setupVersion = regexp.MustCompile(`\d{4}-\d\d-\d\d\.\d{4}\.[a-z2-7]{6}`)
	artifact     = regexp.MustCompile(`"size": \d+,\s+"sha256": "([0-9a-f]{64})",\s+"tar_size": \d+,\s+` +
		`"manifest_sha256": "[0-9a-f]{64}"`)
	secretID = regexp.MustCompile(`secret:[A-Z2-7]{26}`)
	timeForm = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z`)
	opForm   = regexp.MustCompile(`"op": "[^"]*"`)
)

// timeless makes what two runs write comparable. Times from before a run stay as they are.
func timeless(text string, from time.Time) string {
	text = opForm.ReplaceAllString(text, `"op"`)
	return timeForm.ReplaceAllStringFunc(text, func(s string) string {
		at, err := time.Parse(contract.TimeForm, s)
		if err != nil || at.Before(from) {
			return s
		}
		return fmt.Sprint("after ", at.Sub(from).Round(time.Hour))
	})
}

// A liar has a bucket of his own, which was copied from the siege, and so has his victim: a
// machine of the operator, and a box.
type liar struct {
	*siege
	t       *testing.T
	dir     string
	objects string // the folder of the bucket
	store   store.Store
	from    time.Time
}

func (l *liar) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *liar) raw(key string) []byte {
	o, err := l.store.Get(l.t.Context(), key, contract.MaxBoxes, "")
	l.must(err)
	return o.Data
}

func (l *liar) put(key string, data []byte) {
	_, err := store.PutBytes(l.t.Context(), l.store, key, data, store.Condition{})
	l.must(err)
}

func (l *liar) putAll(documents map[string][]byte) {
	for key, data := range documents {
		if strings.Contains(key, "/") {
			l.put(key, data)
		}
	}
}

func (l *liar) remove(keys ...string) {
	for _, key := range keys {
		l.must(l.store.Delete(l.t.Context(), key))
	}
}

// trust writes a trust document of this deployment, in which some keys may sign everything.
func (l *liar) trust(n int, signer ed25519.PrivateKey, keys ...ed25519.PrivateKey) {
	doc := signed.Document(n, contract.At(l.from), keys...)
	doc.Deployment = l.theirs.Deployment
	l.put(contract.TrustKey(n), trust.Sign(contract.TrustLadder, doc.Encode(), signer).Encode())
}

// evil makes the attacker's release the current one, and lets boxes follow what he likes.
func (l *liar) evil(signer ed25519.PrivateKey) {
	l.put(pointerKey, trust.Sign(contract.PointerLadder, l.theirs.Encode(), signer).Encode())
	l.must(l.theirSetup.Mirror(l.t.Context(), l.store, func(int64, int64) {}))
	p := l.theirs
	p.Component, p.Payload.Current = l.theirSetup.Component, l.theirSetup.Release
	l.put(setupKey, trust.Sign(contract.PointerLadder, p.Encode(), signer).Encode())
}

// copyTree copies a folder with modes, times and extended attributes.
func copyTree(t *testing.T, to, from string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// A field is where lies are told: a kind of store, and what came of each.
type field struct {
	*siege
	bucket  string // the prepared one
	buckets atomic.Int64
	at      func(name string) (dir, url string) // where a copy of it goes
	stride  int                                 // between the lies that `make test` tells to one use of a verb
	boxes   sync.Map                            // what a box runs after it has seen a store, by that store
}

// liar prepares a cell of the matrix.
func (f *field) liar(t *testing.T) *liar {
	t.Helper()
	l := &liar{siege: f.siege, t: t, dir: tree.InMemory(t)}
	objects, url := f.at(fmt.Sprint("bucket-", f.buckets.Add(1)))
	l.objects = objects
	tree.Link(t, objects, f.bucket)
	tree.Link(t, l.dir, filepath.Join(f.siege.dir, "victim"))
	settings, err := filepath.Glob(l.path("home/sluice/*/settings"))
	l.must(err)
	for _, file := range append(settings, l.path("deployment.json")) {
		l.replace(file, f.siege.store.String(), url)
	}
	l.store, err = store.Open(url)
	l.must(err)
	l.from = time.Now()
	return l
}

func (l *liar) path(parts ...string) string {
	return filepath.Join(append([]string{l.dir}, parts...)...)
}

func (l *liar) replace(file, old, text string) {
	data, err := os.ReadFile(file)
	l.must(err)
	st, err := os.Stat(file)
	l.must(err)
	l.must(os.Remove(file)) // others have a link to it
	l.must(os.WriteFile(file, []byte(strings.ReplaceAll(string(data), old, text)), st.Mode().Perm()))
}

// types runs sluice with a text on its standard input.
func types(t *testing.T, home, text string, args ...string) (int, string) {
	t.Helper()
	c := command(t, home, "sluice", args...)
	c.Stdin = strings.NewReader(text)
	out, _ := c.CombinedOutput()
	return c.ProcessState.ExitCode(), string(out)
}

// use lets the operator use a verb.
func (l *liar) use(verb, args string) (int, string) {
	l.t.Helper()
	args = strings.NewReplacer("OUT", l.path("out"), "DEPLOYMENT", l.path("deployment.json"), "STORE", l.store.String(),
		"OWN", l.own(), "ALICE", filepath.Join(l.siege.dir, "alice"), "FOUR", filepath.Join(l.siege.dir, "edge-4.tar.zst"),
		"NOW", contract.At(l.from).String(), "!", "").Replace(args)
	words := append(strings.Fields(verb), strings.Fields(args)...)
	if strings.Contains(args, "-secret") {
		return types(l.t, l.path("home"), "hidden", words...)
	}
	if verb == "trust rekey" { // with the key of an earlier run, since a new one is random
		homes, err := filepath.Glob(l.path("home/sluice/*"))
		l.must(err)
		for _, home := range homes {
			l.must(os.MkdirAll(filepath.Join(home, "enrolment"), 0o700))
			l.must(os.WriteFile(filepath.Join(home, "enrolment/4"), signed.Key("enrolment").Seed(), 0o600))
		}
	}
	if verb != "trust accept" {
		return runAt(l.t, l.path("home"), "sluice", words...)
	}
	term := terminal(l.t, l.path("home"), "sluice", words...)
	if term.reads("[y/N]") {
		term.types("y\n")
	}
	return term.ends()
}

// files calls do with each file of a folder.
func (l *liar) files(dir string, do func(name string, data []byte)) {
	l.t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || strings.HasPrefix(e.Name(), ".") {
			return err
		}
		data, err := os.ReadFile(path)
		do(strings.TrimPrefix(path, dir), data)
		return err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		l.must(err)
	}
}

// said returns all that operators have signed, and what their machine knows and wrote.
func (l *liar) said() map[string]bool {
	l.t.Helper()
	out := map[string]bool{}
	l.must(l.learn(l.t.Context(), l.store))
	for _, dir := range []string{"control", "status", "history"} {
		l.files(filepath.Join(l.objects, dir), func(_ string, data []byte) { maps.Copy(out, l.vouched(data, l.from)) })
	}
	for _, dir := range []string{"home", "out"} {
		l.files(l.path(dir), func(name string, data []byte) {
			if !strings.HasSuffix(name, ".json") || strings.HasPrefix(name, "/box/") { // a key, or of a new box
				return
			}
			if filepath.Base(name) == "unnamed.json" { // which bundles there are, he may say: see TestSweepBelievesNoStore
				return
			}
			if strings.HasSuffix(name, "/copies/"+token.Key) { // nobody signs the tokens of a door, and new ones are random
				return
			}
			maps.Copy(out, l.vouched(data, l.from))
			if e, err := contract.Spoken.DecodeEnvelopeUpTo(contract.MaxBoxes, data); err == nil {
				data = []byte(l.setup(string(e.Payload)))
			}
			out[timeless(strings.ReplaceAll(string(data), l.store.String(), "STORE"), l.from)] = true
		})
	}
	return out
}

// box returns what a box runs after it has looked at the store as it is now.
func (f *field) box(l *liar) string {
	l.t.Helper()
	var seen strings.Builder
	for _, dir := range []string{"control/trust", "control/system", "bootstrap"} {
		l.files(filepath.Join(l.objects, dir), func(name string, data []byte) {
			if e, err := contract.Spoken.DecodeEnvelope(data); err == nil {
				data = []byte(timeless(string(e.Payload), l.from) + fmt.Sprint(len(e.Signatures)))
			}
			fmt.Fprintln(&seen, dir, name, contract.Sum(data))
		})
	}
	once, _ := f.boxes.LoadOrStore(seen.String(), sync.OnceValue(func() string {
		copyTree(l.t, l.path("box"), string(f.root))
		w := &world{t: l.t, dir: l.dir, root: layout.Root(l.path("box"))}
		l.replace(w.root.Path(layout.BoxConf, ""), f.siege.store.String(), l.store.String())
		w.pipeline()
		w.holds(w.running())
		return w.running()
	}))
	return once.(func() string)()
}

// Whoever holds only the bucket tells every lie to every verb. Nothing is signed that the same
// command would not have signed without the lie, the operator's machine remembers nothing that
// is not true, and a box installs nothing else.
func TestWhoeverHoldsOnlyTheBucket(t *testing.T) {
	t.Parallel()
	all := commands(t)
	for _, verb := range all {
		if _, there := uses[verb]; !there {
			t.Errorf("`sluice %s` is new: say how an operator uses it", verb)
		}
	}
	if len(all) != len(uses) {
		t.Errorf("%d verbs, but the help has %d", len(uses), len(all))
	}
	s := besieged(t)
	fields := map[string]*field{"folder": {siege: s, bucket: s.bucket, stride: 1, at: func(name string) (string, string) {
		dir := filepath.Join(s.dir, "buckets", name)
		return dir, "file://" + dir
	}}}
	s.must(os.Mkdir(filepath.Join(s.dir, "buckets"), 0o755))
	if os.Getenv("VERSITYGW") != "" {
		fields["s3"] = s.overS3()
	}
	for kind, f := range fields {
		nth := 0
		for _, verb := range slices.Sorted(maps.Keys(uses)) {
			for i, args := range uses[verb] {
				nth++
				told := f.lies(nth)
				name := strings.TrimRight(fmt.Sprint(strings.ReplaceAll(verb, " ", "-"), strings.Repeat("+", i)), " ")
				t.Run(kind+"/"+name, func(t *testing.T) {
					t.Parallel()
					truth := f.liar(t)
					may := truth.said()
					status, out := truth.use(verb, args)
					if (status != 0) != strings.HasPrefix(args, "!") {
						t.Fatalf("sluice %s %s: exit status %d: %s", verb, args, status, out)
					}
					maps.Copy(may, truth.said())
					runs := []string{"3", f.box(truth)}
					if strings.Contains(args, "-replace") { // asked for even if there is nothing to go on from
						anew := f.liar(t)
						anew.remove(pointerKey)
						anew.use(verb, args)
						maps.Copy(may, anew.said())
					}
					if verb == "pause" { // it signs what it was asked to unless it knows that no box has yet to begin
						unheard := f.liar(t)
						unheard.remove(contract.StatusKey("box-1"))
						unheard.use(verb, args)
						maps.Copy(may, unheard.said())
					}
					for lie := range told {
						if verb == "init" && i > 0 && lie == "nothing at all" {
							continue // another deployment begins
						}
						t.Run(strings.ReplaceAll(lie, " ", "_"), func(t *testing.T) {
							l := f.liar(t)
							lies[lie](l)
							status, out := l.use(verb, args)
							t.Logf("sluice %s %s: exit status %d: %s", verb, args, status, out)
							for text := range l.said() {
								if !may[text] && !s.known[text] {
									t.Errorf("nobody decided this: %s", text)
								}
							}
							if now := f.box(l); !slices.Contains(runs, now) {
								t.Errorf("the box runs %s", now)
							}
							if verb == "enroll" && status == 0 { // a new box has seen no promote yet
								b := &world{t: t, dir: l.dir, root: layout.Root(l.path("out/box"))}
								b.pipeline()
								b.clean()
								if now := b.running(); now != "3" && now != "." {
									t.Errorf("the new box runs %s", now)
								}
							}
						})
					}
				})
			}
		}
	}
}

// overS3 brings the bucket to an S3 server.
func (s *siege) overS3() *field {
	dir := s.t.TempDir()
	s.must(os.Mkdir(filepath.Join(dir, "prepared"), 0o755))
	address := serveS3(s.t, dir)
	to, err := store.Open(s3URL("prepared", address))
	s.must(err)
	for _, prefix := range []string{"control/", "status/", "bootstrap/", "history/"} {
		keys, err := s.store.List(context.Background(), prefix)
		s.must(err)
		for _, key := range keys {
			data, err := os.ReadFile(filepath.Join(s.bucket, key))
			s.must(err)
			_, err = store.PutBytes(context.Background(), to, key, data, store.Condition{})
			s.must(err)
		}
	}
	at := func(name string) (string, string) { return filepath.Join(dir, name), s3URL(name, address) }
	// What a verb believes does not depend on the kind of store, and a folder gets every lie. Here each use of a verb
	// gets two, and each lie is told to three.
	return &field{siege: s, bucket: filepath.Join(dir, "prepared"), stride: 11, at: at}
}

// lies yields the names of the lies that are told to the nth use of a verb.
func (f *field) lies(nth int) iter.Seq[string] {
	names := slices.Sorted(maps.Keys(lies))
	return func(yield func(string) bool) {
		for n := range sample.Points(len(names), f.stride, nth) {
			if !yield(names[n-1]) {
				return
			}
		}
	}
}

// commands lists all verbs, as the command's own help does.
func commands(t *testing.T, verb ...string) []string {
	t.Helper()
	args, rows := append([]string{"help"}, verb...), regexp.MustCompile(`(?m)^  ([a-z]+)  `)
	if len(verb) == 0 {
		args, rows = append(args, "-all"), regexp.MustCompile(`(?m)^[a-z ]{9} ([a-z]+)  `)
	}
	_, out := run(t, "sluice", args...)
	var all []string
	for _, row := range rows.FindAllStringSubmatch(out, -1) {
		all = append(all, commands(t, append(slices.Clone(verb), row[1])...)...)
	}
	if all == nil {
		return []string{strings.Join(verb, " ")}
	}
	return all
}
