package stage

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/fetch"
	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/box/verify"
	"sluice/internal/bundle"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/fault"
	"sluice/test/signed"
	"sluice/test/tree"
)

// A traveller is a box that has yet to bring a promote from a store to apply.
type traveller struct {
	*testing.T
	state record.State
	store store.Store
}

func (w traveller) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// newStore is a store with one promote of edge 1, which has more files than usual, and the key that signed it.
func newStore(t *testing.T, more int) (store.Store, ed25519.PrivateKey) {
	w := traveller{T: t}
	dir, key := tree.InMemory(t), ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, ed25519.SeedSize))
	write := func(path string, data []byte) {
		path = filepath.Join(dir, path)
		w.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)))
	}
	write("edge/etc/one", []byte("one"))
	write("edge/etc/two", []byte("two"))
	w.must(errors.Join(os.Mkdir(filepath.Join(dir, "edge/lib"), 0o755),
		os.Symlink("../etc/two", filepath.Join(dir, "edge/lib/link"))))
	for n := range more {
		write(fmt.Sprintf("edge/etc/%d/%d", n%10, n), fmt.Append(nil, n))
	}
	write("edge/manifest.json", []byte(`{"component": "edge", "version": "1"}`))
	m, err := bundle.Read(filepath.Join(dir, "edge"))
	w.must(err)
	var packed bytes.Buffer
	info, err := bundle.Pack(&packed, filepath.Join(dir, "edge"), m, func(int64) {})
	w.must(err)
	at := contract.At(time.Now())
	a := contract.Artifact{Key: contract.BootstrapKey("edge", "1", "x"), Size: int64(packed.Len()), SHA256: info.SHA256,
		TarSize: info.TarSize, ManifestSHA256: info.ManifestSHA256}
	p := contract.Pointer{Envelope: contract.One, Deployment: signed.Deployment, Trust: 1, Component: "edge",
		Channel: "stable", PromotedAt: at,
		Payload: contract.PointerPayload{Schema: contract.One, Current: contract.Release{Version: "1", ReleasedAt: at,
			Artifacts: map[contract.Platform]contract.Artifact{contract.Here(): a}},
			History: []contract.Release{}, Audit: []contract.Audit{}}}
	write("bucket/"+a.Key, packed.Bytes())
	write("bucket/"+contract.PointerKey("edge", "stable", 1),
		trust.Sign(contract.PointerLadder, p.Encode(), key).Encode())
	s, err := store.Open("file://" + filepath.Join(dir, "bucket"))
	w.must(err)
	return s, key
}

func newTraveller(t *testing.T, s store.Store, key ed25519.PrivateKey) traveller {
	return newTravellerIn(t, tree.InMemory(t), s, key)
}

func newTravellerIn(t *testing.T, folder string, s store.Store, key ed25519.PrivateKey) traveller {
	root := layout.Root(folder)
	w := traveller{t, record.State{Root: root, Disk: &durable.Disk{}, Name: "edge"}, s}
	for _, row := range layout.Folders() {
		w.must(os.MkdirAll(w.state.Path(row.Place), 0o755))
	}
	w.must(os.MkdirAll(root.Path(layout.VerifyRun, ""), 0o755))
	w.must(os.WriteFile(root.TrustFile("edge", 1), signed.First(contract.At(time.Unix(0, 0)), key), 0o644))
	w.must(os.WriteFile(w.state.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=stable\n"), 0o644))
	return w
}

// at is where a place is, for the version that is promoted.
func (w traveller) at(p layout.Place) string {
	return strings.ReplaceAll(w.state.Path(p), "{version}", "1")
}

func (w traveller) has(p layout.Place) bool {
	_, err := os.Lstat(w.at(p))
	return err == nil
}

// verifies brings the promote as far as to stage, whose marker is there.
func (w traveller) verifies() {
	w.Helper()
	w.must(w.unprivileged(nil))
}

// live starts fetch, and the others as path units would: each when its marker is there.
func (w traveller) live(points *fault.Points) error {
	return points.Run(func() error {
		err := w.unprivileged(points)
		if w.has(layout.Requested) {
			err = errors.Join(err, w.stage(points))
		}
		return err
	})
}

// unprivileged starts fetch and verify.
func (w traveller) unprivileged(points *fault.Points) error {
	ctx, log, status := context.Background(), slog.New(slog.DiscardHandler), func(string, ...any) {}
	state := w.state
	state.Disk = &durable.Disk{Fault: points, Replace: true, Scratch: true}
	f := &fetch.Fetcher{Key: func() (ed25519.PrivateKey, error) { return signed.Key("box-1"), nil },
		Root: state.Root, Disk: state.Disk, Store: w.store, Only: "edge", Log: log, Status: status,
		Box: config.Box{Label: "box-1", Poll: time.Second}, Beat: func() {}}
	err := f.Once(ctx)
	if w.has(layout.Fetched) {
		err = errors.Join(err, (&verify.Verifier{State: state, Log: log, Status: status}).Run(ctx))
	}
	return err
}

// stage starts root's part.
func (w traveller) stage(points *fault.Points) error {
	state := w.state
	state.Disk = &durable.Disk{Fault: points}
	ask := func(ctx context.Context, folder string) error {
		return errors.Join(os.Mkdir(folder, 0o700), fetch.Pointer(ctx, state.Root, w.store, state.Name, folder, nil))
	}
	s := &Stager{State: state, Log: slog.New(slog.DiscardHandler), Status: func(string, ...any) {}, Now: time.Now,
		Ask: ask, Marked: true}
	return s.Run(context.Background())
}

// The power fails before each durable operation on the way. The page says what is on
// the disk then, and what becomes of it: fetch starts again, and the promote arrives.
func TestWay(t *testing.T) {
	s, key := newStore(t, 0)
	all := &fault.Points{}
	if err := newTraveller(t, s, key).live(all); err != nil {
		t.Fatal(err)
	}
	reached := make([]int, len(Way))
	// A download runs beside the rest, so that not every time each moment has its number.
	const sweeps = 10
	for n := 1; n <= all.Count() || n <= sweeps*all.Count() && slices.Contains(reached, 0); n++ {
		at := (n-1)%all.Count() + 1
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			w := newTraveller(t, s, key)
			_ = w.live(&fault.Points{At: at})
			last := -1
			for i, p := range Way {
				if w.has(p.Place) {
					last = i
				}
			}
			for _, p := range Way[:max(last, 0)] {
				if p.Fate == Used && !w.has(p.Place) {
					t.Errorf("%s is there, and %s is not", Way[last].Place, p.Place)
				}
			}
			for _, marker := range []layout.Place{layout.Fetched, layout.Requested, layout.Staged} {
				w.must(os.RemoveAll(w.at(marker))) // no marker is durable
			}
			if last >= 0 {
				reached[last]++
				defer w.meets(Way[last].Place, Way[last].Fate)()
			}
			w.arrives()
		})
	}
	for i, n := range reached {
		if n == 0 {
			t.Errorf("no cut ends at %s", Way[i].Place)
		}
	}
}

// A thousand small files are flushed together.
func TestFlushes(t *testing.T) {
	s, key := newStore(t, 1000)
	w, flushes := newTraveller(t, s, key), 0
	w.must(w.live(&fault.Points{Seen: func(_ int, op, _ string) {
		if strings.HasPrefix(op, "f") { // fsync, fsync folder, flush
			flushes++
		}
	}}))
	if flushes > maxFlushes {
		t.Errorf("%d flushes from the store to root's set, and %d are enough", flushes, maxFlushes)
	}
}

const maxFlushes = 28

// Apply starts while stage copies.
func TestApplyIsWokenEarly(t *testing.T) {
	s, key := newStore(t, 1)
	w, early := newTraveller(t, s, key), false
	w.must(w.live(&fault.Points{Seen: func(_ int, _, object string) {
		early = early || w.has(layout.Staged) && !w.has(layout.Sets+"/1")
	}}))
	if !early {
		t.Error("its marker comes after the set")
	}
}

// arrives has the promote go all the way to apply.
func (w traveller) arrives() {
	w.Helper()
	if err := w.live(nil); err != nil {
		w.Error(err)
	}
	staged := record.Optional[contract.Staged](w.state, layout.StagedRecord)
	if staged == nil || staged.Version != "1" || !w.has(layout.Staged) {
		w.Errorf("staged is %+v, its marker is there: %t", staged, w.has(layout.Staged))
	} else if _, err := record.CheckSet(w.state.Set("1"), staged.ManifestSHA256); err != nil {
		w.Error(err)
	}
}

// meets returns a check that what is at a place has met its fate.
func (w traveller) meets(p layout.Place, fate Fate) func() {
	before, err := os.Lstat(w.at(p))
	w.must(err)
	switch {
	case fate == Redone && before.IsDir():
		w.must(os.WriteFile(filepath.Join(w.at(p), "half"), []byte("half of a fi"), 0o644))
		return func() {
			if w.has(p) {
				w.Errorf("%s is still there", p)
			}
		}
	case fate == Taken:
		return func() {
			if w.has(p) {
				w.Errorf("%s is still there", p)
			}
		}
	case fate == Redone:
		w.must(os.WriteFile(w.at(p), []byte("nobody reads this"), 0o644))
		return func() {}
	case fate == Resumed:
		p = layout.Place(strings.TrimSuffix(string(p), ".part"))
	}
	return func() {
		if after, err := os.Lstat(w.at(p)); err != nil || !os.SameFile(before, after) {
			w.Errorf("%s is not what it was: %v", p, err)
		}
	}
}

// Whoever was the user of fetch or verify for a moment can leave things in their folders.
// None of them stops the next promote, and none stays.
func TestLeft(t *testing.T) {
	write := func(path string, age time.Duration) error {
		at := time.Now().Add(-age)
		return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("junk"), 0o600),
			os.Chtimes(filepath.Dir(path), at, at))
	}
	for name, leave := range map[string]func(in, out, run string) error{
		"junk": func(in, out, run string) error {
			return errors.Join(write(in+"/junk", 0), write(in+"/mark/junk", 0), write(in+"/1/junk", 0),
				write(out+"/junk", 0), write(out+"/mark/junk", 0), write(out+"/1/junk", 0),
				write(run+"/junk", 0))
		},
		"a tree of the future": func(_, out, _ string) error { return write(out+"/x/junk", -1e6*time.Hour) },
		"closed folders": func(in, out, _ string) error {
			return errors.Join(write(in+"/1/junk", 0), os.Chmod(in+"/1", 0), write(out+"/1/junk", 0), os.Chmod(out+"/1", 0o500))
		},
		"a closed part": func(in, _, _ string) error {
			return errors.Join(write(in+"/1/"+layout.ObjectName+".part", 0), os.Chmod(in+"/1/"+layout.ObjectName+".part", 0),
				os.Chmod(in+"/1", 0o750|fs.ModeSetgid))
		},
	} {
		t.Run(name, func(t *testing.T) {
			if !tree.Unprivileged(t) {
				return
			}
			s, key := newStore(t, 0)
			w := newTraveller(t, s, key)
			w.must(leave(w.state.Path(layout.Incoming), w.state.Path(layout.Verified), w.state.Path(layout.VerifyRun)))
			w.arrives()
			w.must(filepath.WalkDir(string(w.state.Root), func(path string, e fs.DirEntry, err error) error {
				if err == nil && (e.Name() == "junk" || e.Name() == "x") {
					t.Errorf("%s is left", path)
				}
				return err
			}))
		})
	}
}

// Root refuses a file that has a second name. verify does the same, and makes it again.
func TestSecondName(t *testing.T) {
	for _, file := range []string{"etc/two", contract.ManifestName} {
		t.Run(file, func(t *testing.T) {
			s, key := newStore(t, 0)
			w := newTraveller(t, s, key)
			w.verifies()
			w.must(os.Link(filepath.Join(w.state.Root.Tree("edge", "1"), file), w.state.Path(layout.Verified)+"/x"))
			w.arrives()
		})
	}
}

// A link of a set that leads elsewhere is damage, and the set is made again.
func TestLinkElsewhere(t *testing.T) {
	s, key := newStore(t, 0)
	w := newTraveller(t, s, key)
	w.arrives()
	link := filepath.Join(w.state.Set("1"), "lib/link")
	w.must(errors.Join(os.Remove(link), os.Symlink("/etc/shadow", link), os.Remove(w.state.Path(layout.StagedRecord))))
	w.verifies()
	if err := w.stage(nil); err == nil { // which removes it
		t.Error("the damaged set is taken")
	}
	w.must(errors.Join(os.Remove(w.state.Path(layout.Result)), os.Remove(w.state.Path(layout.Pending)))) // not yet again
	w.arrives()
	if to, err := os.Readlink(link); to != "../etc/two" {
		t.Errorf("it leads to %q, %v", to, err)
	}
}

// A bundle that verify can't open is brought again.
func TestClosedBundle(t *testing.T) {
	s, key := newStore(t, 0)
	w := newTraveller(t, s, key)
	w.must(w.live(nil))
	w.must(errors.Join(os.RemoveAll(w.state.Root.Tree("edge", "1")), os.RemoveAll(w.state.Set("1")),
		os.Link(filepath.Join(w.state.Root.Download("edge", "1"), layout.ObjectName), w.state.Path(layout.Incoming)+"/x")))
	w.must(errors.Join(os.Remove(w.state.Path(layout.StagedRecord)), intake.Raise(w.state.Path(layout.Fetched))))
	v := &verify.Verifier{State: w.state, Log: slog.New(slog.DiscardHandler), Status: func(string, ...any) {}}
	err := v.Run(t.Context())
	if r := record.Optional[contract.Verdict](w.state, layout.Verdict); r == nil || r.Verdict != contract.VerdictBad {
		t.Errorf("verify says %+v: %v", r, err)
	}
}

// A disk that is full while verify uses a delta does not make it ask for the whole bundle, which needs more room. A
// delta that kills verify does: it would do so for ever.
func TestVerifyAndADelta(t *testing.T) {
	s, key := newStore(t, 0)
	w := newTraveller(t, s, key)
	w.arrives()
	old := w.state.Set("0")
	w.must(errors.Join(os.Rename(w.state.Set("1"), old), os.RemoveAll(w.state.Root.Tree("edge", "1"))))
	var delta bytes.Buffer
	w.must(bundle.MakeDelta(t.Context(), &delta, old, old))
	envelope, err := os.ReadFile(w.state.Path(layout.Pointer))
	w.must(err)
	own, err := w.state.Trust()
	w.must(err)
	p, err := own.Pointer(envelope, "edge", "stable")
	w.must(err)
	a := p.Payload.Current.Artifacts[contract.Here()]
	a.Deltas = []contract.Delta{{From: "0", FromManifestSHA256: a.ManifestSHA256, Size: int64(delta.Len()),
		Key: contract.BootstrapKey("edge", "1", "x.delta"), SHA256: contract.Sum(delta.Bytes())}}
	p.Payload.Schema, p.Payload.Current.Artifacts[contract.Here()] = contract.Step{Major: 1, Minor: 1}, a
	w.must(errors.Join(os.WriteFile(w.state.Path(layout.Pointer),
		trust.Sign(contract.PointerLadder, p.Pointer.Encode(), key).Encode(), 0o640),
		os.WriteFile(filepath.Join(w.state.Root.Download("edge", "1"), layout.ObjectName), delta.Bytes(), 0o640)))
	verifies := func(at string, refused error) (string, error) {
		w.must(intake.Raise(w.state.Path(layout.Fetched)))
		state := w.state
		state.Disk = &durable.Disk{Replace: true, Fault: &fault.Points{Refuse: func(_, object string) error {
			if strings.Contains(object, at) {
				return refused
			}
			return nil
		}}}
		err := (&verify.Verifier{State: state, Log: slog.New(slog.DiscardHandler), Status: func(string, ...any) {}}).Run(
			t.Context())
		return record.Optional[contract.Verdict](w.state, layout.Verdict).Verdict, err
	}
	for _, at := range []string{"/1/tree", ".tree.partial/"} { // when it gets its name, and while it is made
		if said, err := verifies(at, unix.ENOSPC); said != contract.VerdictDeferred || !strings.Contains(err.Error(),
			unix.ENOSPC.Error()) {
			t.Errorf("%s: it is %s: %v", at, said, err)
		}
	}
	killed := filepath.Join(filepath.Dir(w.state.Root.Tree("edge", "1")), ".tree.partial/lib")
	w.must(os.MkdirAll(killed, 0o750))
	if said, err := verifies("", nil); said != contract.VerdictBad || err == nil {
		t.Errorf("it is %s: %v", said, err)
	}
	if said, err := verifies("", nil); said != contract.VerdictGood || err != nil { // fetch would have brought the bundle
		t.Errorf("it is %s: %v", said, err)
	}
}

// A tree that is gone once root has a copy is missed by nobody.
func TestTreeGoesMeanwhile(t *testing.T) {
	s, key := newStore(t, 0)
	w := newTraveller(t, s, key)
	w.verifies()
	w.must(w.stage(&fault.Points{Seen: func(_ int, _, path string) {
		if strings.HasSuffix(path, "/lib/link") { // the last that is copied
			w.must(os.RemoveAll(filepath.Dir(w.state.Root.Tree("edge", "1"))))
		}
	}}))
	w.arrives()
}

// verify can't have root copy a bad tree again and again.
func TestBadTreeIsCopiedOnce(t *testing.T) {
	s, key := newStore(t, 0)
	w := newTraveller(t, s, key)
	w.verifies()
	w.must(os.WriteFile(w.state.Root.Tree("edge", "1")+"/etc/two", []byte("bad"), 0o644))
	copies := 0
	points := &fault.Points{Seen: func(_ int, op, path string) {
		if op == "write" && strings.HasSuffix(path, "/etc/one") {
			copies++
		}
	}}
	for range 3 {
		w.must(intake.Raise(w.state.Path(layout.Requested)))
		_ = w.stage(points)
	}
	if copies != 1 {
		t.Errorf("it was copied %d times", copies)
	}
}

// Stage starts while verify unpacks, and waits for it. Whoever captured verify can't have it wait for long.
func TestWokenEarly(t *testing.T) {
	defer func(was time.Duration) { verifyTime = was }(verifyTime)
	verifyTime = time.Hour
	s, key := newStore(t, 0)
	w := newTraveller(t, s, key)
	woken := false
	w.must(os.WriteFile(w.state.Path(layout.Hint), []byte("of the promote before"), 0o640))
	w.must(w.unprivileged(&fault.Points{Refuse: func(_, object string) error {
		if strings.Contains(object, ".tree.partial/") {
			woken = w.has(layout.Verifying) && w.has(layout.Requested) && !w.has(layout.Hint)
		}
		return nil
	}}))
	if !woken || w.has(layout.Verifying) {
		t.Errorf("woken: %t, verify is said to go on: %t", woken, w.has(layout.Verifying))
	}
	hint, err := os.ReadFile(w.state.Path(layout.Hint))
	w.must(errors.Join(err, os.Remove(w.state.Path(layout.Hint)), intake.Raise(w.state.Path(layout.Verifying))))
	ended := make(chan error)
	go func() { ended <- w.stage(nil) }()
	select {
	case err := <-ended:
		t.Fatalf("it did not wait: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
	w.must(errors.Join(os.WriteFile(w.state.Path(layout.Hint), hint, 0o640), os.Remove(w.state.Path(layout.Verifying)),
		<-ended))
	if !w.has(layout.StagedRecord) {
		t.Error("it is not staged")
	}
	verifyTime = time.Millisecond
	w.must(errors.Join(os.Remove(w.state.Path(layout.StagedRecord)), intake.Raise(w.state.Path(layout.Verifying))))
	w.must(w.stage(nil))
	if !w.has(layout.StagedRecord) {
		t.Error("it waited for ever")
	}
}
