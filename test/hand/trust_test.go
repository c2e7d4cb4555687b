package hand

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/keyfile"
	"sluice/internal/outcome"
	"sluice/internal/trust"
)

// A box that was off for twelve rotations, each of which takes every key out that
// was there before, catches up in one go; with a link missing it says which.
func TestTwelveRotations(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	last := w.own()
	const rotations = 12
	for i := range rotations {
		next, _ := w.keypair(fmt.Sprint("key-", i))
		w.trustIs([]string{last, next}, []string{next}, []string{"add", next + ".pub"}, []string{"remove", last + ".pub"})
		last = next
	}
	w.ok("sluice", "update", "-store", w.store.String(), "-key", last+".key", "-file", w.bundle("2", script("2")), "-yes")
	if status, out := run(t, "sluice", "update", "-store", w.store.String(), "-key", w.own()+".key", "-file",
		w.bundle("3", script("3")), "-yes"); status != 78 {
		t.Errorf("a key that was taken out: exit status %d: %s", status, out)
	}
	link := filepath.Join(w.bucket, contract.TrustKey(7))
	kept, err := os.ReadFile(link)
	w.must(err)
	w.must(os.Remove(link))
	w.unchanged(func() { tells(t, lastLine(w.step("fetch once", 1, ""))) })
	w.step("fetch once", 1, "bad-signature") // publishes why
	for _, verb := range []string{"status", "trust show"} {
		tells(t, w.ends(verb+" -store "+w.store.String(), 78))
	}
	w.must(os.WriteFile(link, kept, 0o644))
	w.roll()
	if r := w.result(); w.running() != "2" || r.Outcome != outcome.Applied {
		t.Errorf("runs %s: %+v", w.running(), r)
	}
	set, err := w.state().Trust()
	if err != nil || set.Number != rotations+1 {
		t.Errorf("trust document %d, %v", set.Number, err)
	}
	// What was handed on is gone once root has it.
	w.step("fetch once", 0, "")
	if left, _ := filepath.Glob(filepath.Join(w.state().Path(layout.Incoming), "trust-*.json")); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	// Another box, by the deployment file of the first day, and by a new one.
	again := filepath.Join(w.dir, "again.json")
	w.ok("sluice", "init", "-store", w.store.String(), "-key", last+".key", "-components", "edge=stable", "-o", again)
	for i, file := range []string{filepath.Join(w.dir, "deployment.json"), again} {
		b := &world{t: t, dir: w.dir, store: w.store, bucket: w.bucket,
			root: layout.Root(filepath.Join(w.dir, fmt.Sprint("box-", i)))}
		b.ok("sluice", "enroll", file, "-root", string(b.root), "-label", fmt.Sprint("more-", i))
		b.roll()
		if b.running() != "2" {
			t.Errorf("%s: runs %s", file, b.running())
		}
	}
}

// A box that has nothing else to do moves its trust all the same, and nothing of it
// rolls.
func TestTrustMovesAtRest(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	before, seen := w.result(), w.raw(pointerKey)
	alice, _ := w.keypair("alice")
	w.trustIs([]string{w.own(), alice}, []string{alice}, []string{"add", alice + ".pub"},
		[]string{"remove", w.own() + ".pub"})
	if string(w.raw(pointerKey)) == string(seen) {
		t.Error("the pointer was not signed anew")
	}
	w.unchanged(func() {
		w.step("fetch once", 0, "")
		w.step("verify", 0, "")
		tells(t, w.step("stage", 0, ""))
	}, "seen.json", "2.json")
	if set, err := w.state().Trust(); err != nil || set.Number != 2 {
		t.Errorf("trust document %d, %v", set.Number, err)
	}
	if r := w.result(); !reflect.DeepEqual(r, before) {
		t.Errorf("%+v", r)
	}
	w.step("fetch once", 0, "")
	if _, err := os.Lstat(w.state().Path(layout.Fetched)); err == nil { // to let verify tidy up
		w.step("verify", 0, "")
		if _, err := os.Lstat(w.state().Path(layout.Requested)); err == nil {
			t.Error("verify asks root, with nothing to do")
		}
	}
	w.step("fetch once", 0, "")
	if _, err := os.Lstat(w.state().Path(layout.Fetched)); err == nil {
		t.Error("it asks again, with nothing to do")
	}
}

// The verbs that can't work say what to do, and change nothing.
func TestTrustVerbsRefuse(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	alice, _ := w.keypair("alice")
	draft := filepath.Join(w.dir, "trust.json")
	at := []string{"-store", w.store.String(), "-o", draft}
	words := func(line string) []string {
		return strings.Fields(strings.NewReplacer("ALICE", alice, "OWN", w.own(), "DRAFT", draft, "STORE",
			w.store.String()).Replace(line))
	}
	for line, want := range map[string]int{
		"trust":                                 2,
		"trust add":                             2,
		"trust add ALICE":                       78,
		"trust add ALICE.key":                   78,
		"trust add ALICE.pub -family hint":      2,
		"trust add ALICE.pub -expires tomorrow": 2,
		"trust add ALICE.pub -expires 99999d":   2,
		"trust remove nobody":                   78,
		"trust remove ALICE.pub":                2,
		"trust threshold":                       2,
		"trust threshold x":                     2,
		"trust threshold 2":                     2,
		"trust threshold 0 -family trust":       2,
		"trust threshold 2 -family pointer":     2,
	} {
		t.Run(line, func(t *testing.T) {
			args := words(line)
			if len(args) > 1 {
				args = append(args, at...)
			}
			status, out := run(t, "sluice", args...)
			if status != want {
				t.Errorf("exit status %d, want %d: %s", status, want, out)
			}
			tells(t, lastLine(out))
			if _, err := os.Lstat(draft); err == nil {
				t.Fatal("left a draft")
			}
		})
	}
	w.ok("sluice", append([]string{"trust", "add", alice + ".pub"}, at...)...)
	for line, want := range map[string]int{
		"trust sign nowhere -yes -key ALICE.key":               78,
		"trust sign DRAFT -key ALICE.key":                      2,
		"trust publish DRAFT -yes -key ALICE.key -store STORE": 1,
		"trust show OWN.pub":                                   78,
	} {
		w.row(line, func(t *testing.T) {
			before, err := os.ReadFile(draft)
			w.must(err)
			status, out := run(t, "sluice", words(line)...)
			if status != want {
				t.Errorf("exit status %d, want %d: %s", status, want, out)
			}
			tells(t, lastLine(out))
			after, err := os.ReadFile(draft)
			w.must(err)
			if string(before) != string(after) {
				t.Error("changed the draft")
			}
			if strings.Contains(out, "PRIVATE") {
				t.Error(out)
			}
		})
	}
	tells(t, w.ok("sluice", "trust", "show", draft))
	if out := w.ok("sluice", "trust", "show", "-store", w.store.String(), "-json"); !strings.Contains(out, `"number": 1`) {
		t.Error(out)
	}
}

// guide returns the commands of a chapter of a page in docs. They ask nothing.
func guide(t *testing.T, page, title string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	if err != nil {
		t.Fatal(err)
	}
	_, chapter, found := strings.Cut(string(text), "\n## "+title+"\n")
	chapter, _, _ = strings.Cut(chapter, "\n## ")
	commands := ""
	for line := range strings.Lines(chapter) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			command, _, _ = strings.Cut(strings.TrimSpace(command), " #")
			if strings.Contains(command, " sign ") || strings.Contains(command, " publish ") {
				command += " -yes"
			}
			commands += command + "\n"
		}
	}
	if !found || commands == "" {
		t.Fatalf("%s has no commands below %q", page, title)
	}
	return commands
}

// shell runs commands in the world's folder, with settings of their own.
func (w *world) shell(commands string, env ...string) {
	w.t.Helper()
	c := exec.CommandContext(w.t.Context(), "bash", "-euxc", commands)
	c.Dir, c.Env = w.dir, append(env, "PATH="+bin+":"+os.Getenv("PATH"))
	if out, err := c.CombinedOutput(); err != nil {
		w.t.Fatalf("%v: %s", err, out)
	}
}

// What docs/keys.md tells to do is done, word for word.
func TestTheGuideOnKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	for _, end := range []string{".key", ".pub"} {
		w.must(os.Link(w.own()+end, filepath.Join(w.dir, "operator"+end)))
	}
	for _, name := range []string{"alice", "root", "ci"} {
		w.keypair(name)
	}
	w.shell(guide(t, "keys.md", "Who may sign"), "SLUICE_STORE="+w.store.String(), "XDG_CONFIG_HOME="+homes(t))
	var shown struct{ Payload struct{ Number int } }
	w.decode(&shown, "trust", "show", "-store", w.store.String(), "-json")
	if text := w.ok("sluice", "trust", "show", "-store", w.store.String()); shown.Payload.Number != 2 ||
		!strings.Contains(text, "hello@canary") {
		t.Error(text)
	}
	// A deployment for new boxes is made by a key that counts, however many must sign.
	w.ok("sluice", "init", "-store", w.store.String(), "-key", filepath.Join(w.dir, "alice.key"), "-o",
		filepath.Join(w.dir, "new.json"))
}

// operator begins a deployment of its own in the world's folder, with a box that runs edge 1, as the
// guide's reader has it. It returns his home, and what runs his commands.
func (w *world) operator() (home string, do func(commands string)) {
	w.t.Helper()
	home = filepath.Join(w.dir, "home")
	do = func(commands string) { w.t.Helper(); w.shell(commands, "HOME="+home) }
	w.bundle("1", script("1"))
	w.bundle("2", script("2"))
	do(`rm deployment.json; mkdir own home; sluice init -store file://$PWD/own -components edge=stable -o deployment.json
		sluice update -file sluice.tar.zst -yes; sluice update -file edge-1.tar.zst -yes
		sluice enroll deployment.json -root $PWD/own-box -label box-1`)
	w.root = layout.Root(filepath.Join(w.dir, "own-box"))
	w.roll()
	return home, do
}

// A stolen and a lost key are replaced by the words of the guide. Boxes then take what the new
// key promotes, and nothing of the old one.
func TestAKeyIsReplaced(t *testing.T) {
	t.Parallel()
	for title, before := range map[string]string{
		"A key is stolen": "",
		"A key is lost":   "mv ~/.config/sluice/default/recovery.key .; rm -r ~/.config",
	} {
		t.Run(title, func(t *testing.T) {
			w := newWorld(t) // for its bundles: the operator here begins with his first command
			home, do := w.operator()
			own := filepath.Join(home, ".config/sluice/default/operator")
			old, err := keyfile.ReadPublic(own + ".pub")
			w.must(err)
			do("cp " + own + ".key old.key; " + before)
			do(strings.ReplaceAll(guide(t, "lost-key.md", title), "KEY-ID", trust.KeyID(old)))
			do("if sluice update -file edge-2.tar.zst -yes -key old.key; then exit 1; fi")
			do("sluice update -file edge-2.tar.zst -yes")
			w.roll()
			if w.running() != "2" {
				t.Errorf("runs %s: %+v", w.running(), w.result())
			}
		})
	}
}

// A deployment moves to another bucket by the words of the guide, and its boxes with it.
func TestTheBucketMoves(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, do := w.operator()
	do(strings.NewReplacer("/srv/bucket", w.dir+"/own", "/srv/new", w.dir+"/new").Replace(
		guide(t, "store.md", "Moving to another bucket")))
	do("rm -r own; sluice enroll deployment.json -root $PWD/own-box; sluice update -file edge-2.tar.zst -yes")
	w.roll()
	if w.running() != "2" {
		t.Errorf("runs %s: %+v", w.running(), w.result())
	}
}

// Enrolling again never takes a box back to an earlier trust document, whatever is
// damaged, and a new component begins where the others are.
func TestEnrollNeverGoesBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	alice, _ := w.keypair("alice")
	w.trustIs([]string{w.own(), alice}, []string{alice}, []string{"add", alice + ".pub"},
		[]string{"remove", w.own() + ".pub"})
	for _, p := range []string{"fetch once", "verify", "stage"} {
		w.step(p, 0, "")
	}
	deployment := filepath.Join(w.dir, "deployment.json") // of the first day
	enroll := func() (int, string) {
		return run(t, "sluice", "enroll", deployment, "-root", string(w.root), "-label", "box-1")
	}
	number := func() int { set, _ := w.state().Trust(); return set.Number }
	newest := w.root.TrustFile("edge", 2)
	w.must(os.WriteFile(newest, []byte("garbage"), 0o644))
	two := w.raw(contract.TrustKey(2))
	w.must(os.Remove(filepath.Join(w.bucket, contract.TrustKey(2))))
	status, out := enroll()
	if status != 78 {
		t.Errorf("the store hides document 2: exit status %d: %s", status, out)
	}
	tells(t, lastLine(out))
	w.must(os.WriteFile(filepath.Join(w.bucket, contract.TrustKey(2)), two, 0o644))
	if status, out := enroll(); status != 0 || number() != 2 {
		t.Errorf("exit status %d, document %d: %s", status, number(), out)
	}
	// One of a version to come is left where it is.
	e, err := contract.Spoken.DecodeEnvelope(w.raw(contract.TrustKey(2)))
	w.must(err)
	e.Payload = []byte(strings.Replace(string(e.Payload), `"schema": "1.0"`, `"schema": "2.0"`, 1))
	w.must(os.WriteFile(newest, e.Encode(), 0o644))
	status, out = enroll()
	if status == 0 {
		t.Errorf("exit status %d: %s", status, out)
	}
	tells(t, lastLine(out))
	if data, err := os.ReadFile(newest); err != nil || string(data) != string(e.Encode()) {
		t.Errorf("it is gone: %v", err)
	}
}

// A new box is not enrolled from a pointer that has expired.
func TestEnrollHeedsExpiry(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p := w.promote(filepath.Join(w.dir, "sluice.tar.zst"), "-expires", "1s")
	w.await("the pointer to expire", func() bool { return time.Now().After(p.Payload.ExpiresAt.Time) })
	root := filepath.Join(w.dir, "new")
	if status, out := run(t, "sluice", "enroll", filepath.Join(w.dir, "deployment.json"), "-root", root); status != 69 ||
		!strings.Contains(out, "expired") {
		t.Errorf("exit status %d: %s", status, out)
	}
	w.ok("sluice", "refresh", "sluice", "-store", w.store.String(), "-key", w.own()+".key", "-expires", "1h")
	w.ok("sluice", "enroll", filepath.Join(w.dir, "deployment.json"), "-root", root)
}
