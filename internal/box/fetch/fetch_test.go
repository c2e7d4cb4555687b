package fetch

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/decide"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/fault"
	"sluice/test/golden"
	"sluice/test/signed"
)

var key = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))

// counting counts what a store is asked for.
type counting struct {
	store.Store
	mu    sync.Mutex
	gets  map[string]int
	puts  int
	noPut bool
	short atomic.Int64            // how many bytes a body has before it breaks; 0: all
	stall string                  // of this key no byte comes
	opens func()                  // is called before a body comes; nil: nothing
	stale map[string]store.Object // what a replica that lags shows
}

func (c *counting) Get(ctx context.Context, key string, limit int64, unless string) (store.Object, error) {
	c.mu.Lock()
	c.gets[key]++
	old, lags := c.stale[key]
	c.mu.Unlock()
	if lags {
		return old, nil
	}
	return c.Store.Get(ctx, key, limit, unless)
}

// got is how often a key was asked for.
func (c *counting) got(key string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gets[key]
}

// lag has a replica answer with what it showed before; nil: it has caught up.
func (c *counting) lag(key string, old *store.Object) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.stale, key); old != nil {
		c.stale[key] = *old
	}
}

func (c *counting) Put(ctx context.Context, key string, body io.ReadSeeker, size int64, cond store.Condition) (string,
	error) {
	c.mu.Lock()
	c.puts++
	c.mu.Unlock()
	if c.noPut {
		return "", store.ErrDenied
	}
	return c.Store.Put(ctx, key, body, size, cond)
}

func (c *counting) Open(ctx context.Context, key string, offset int64) (*store.Stream, error) {
	c.mu.Lock()
	c.gets[key]++
	c.mu.Unlock()
	if c.opens != nil {
		c.opens()
	}
	s, err := c.Store.Open(ctx, key, offset)
	if err != nil {
		return s, err
	}
	body := s.ReadCloser
	reader := io.Reader(body)
	if n := c.short.Load(); n > 0 {
		reader = io.MultiReader(io.LimitReader(body, n), broken(func() {}))
	}
	if key == c.stall {
		reader = broken(func() { <-ctx.Done() })
	}
	s.ReadCloser = struct {
		io.Reader
		io.Closer
	}{reader, body}
	return s, nil
}

// broken is a connection that breaks, after something.
type broken func()

func (b broken) Read([]byte) (int, error) { b(); return 0, errors.New("connection reset") }

// A testbox is a box and its store. Its time is that of a bubble: it passes at once
// when everybody waits.
type testbox struct {
	*Fetcher
	t     *testing.T
	store *counting
	state record.State
	log   bytes.Buffer
	n     int
}

func onBox(t *testing.T, test func(b *testbox)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(newBox(t)) })
}

func newBox(t *testing.T) *testbox {
	t.Helper()
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	root := layout.Root(t.TempDir())
	b := &testbox{t: t, store: &counting{Store: s, gets: map[string]int{}, stale: map[string]store.Object{}},
		state: record.State{Root: root, Disk: &durable.Disk{}, Name: "edge"}}
	b.follow("edge")
	b.must(os.MkdirAll(root.Path(layout.FetchRun, ""), 0o755))
	b.Fetcher = b.restarted()
	return b
}

// follow has the box follow a component.
func (b *testbox) follow(name string) record.State {
	b.t.Helper()
	root := b.state.Root
	for _, row := range layout.Folders() {
		b.must(os.MkdirAll(root.Path(row.Place, name), 0o755))
	}
	b.must(os.WriteFile(root.Path(layout.ComponentConf, name), []byte("SLUICE_CHANNEL=stable\n"), 0o644))
	b.must(os.WriteFile(root.TrustFile(name, 1), signed.First(contract.At(time.Now()), key), 0o644))
	return record.State{Root: root, Disk: &durable.Disk{}, Name: contract.Component(name)}
}

// restarted is a fetch that knows only what is on the disk.
func (b *testbox) restarted() *Fetcher {
	return &Fetcher{Key: func() (ed25519.PrivateKey, error) {
		return key, nil
	}, Root: b.state.Root, Disk: &durable.Disk{}, Store: b.store,
		Box: config.Box{Label: "box-1", Poll: time.Second},
		Log: slog.New(slog.NewTextHandler(&b.log, nil)), Status: func(string, ...any) {}, Beat: func() {}}
}

// watch lets a fetch live until stop.
func (b *testbox) watch() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- b.Watch(ctx) }()
	return func() {
		cancel()
		b.must(<-done)
	}
}

// passes lets time pass, and those who wait for it do what they do then.
func (b *testbox) passes(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (b *testbox) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// promote signs a pointer of a version of edge, whose bundle is some bytes.
func (b *testbox) promote(version string, spread time.Duration) contract.Pointer {
	b.t.Helper()
	return b.promoteOf("edge", version, spread, []byte("the bundle of "+version))
}

func (b *testbox) promoteOf(name contract.Component, version string, spread time.Duration,
	object []byte) contract.Pointer {
	b.t.Helper()
	ctx := context.Background()
	k := contract.BootstrapKey(name, contract.Version(version), "x")
	_, err := store.PutBytes(ctx, b.store.Store, k, object, store.Condition{})
	b.must(err)
	b.n++
	p := contract.Pointer{Envelope: contract.One, Deployment: signed.Deployment, Trust: 1, Component: name,
		Channel:    "stable",
		PromotedAt: contract.At(time.Unix(int64(b.n), 0)), Payload: contract.PointerPayload{Schema: contract.One,
			Current: contract.Release{Version: contract.Version(version), Source: "file",
				ReleasedAt: contract.At(time.Unix(1, 0)), Artifacts: map[contract.Platform]contract.Artifact{
					contract.Here(): {Key: k, Size: int64(len(object)), SHA256: contract.Sum(object), TarSize: 1,
						ManifestSHA256: contract.Sum([]byte(version))}}},
			History: []contract.Release{}, Spread: contract.Duration(spread), Audit: []contract.Audit{}}}
	_, err = store.PutBytes(ctx, b.store.Store, contract.PointerKey(name, "stable", 1),
		trust.Sign(contract.PointerLadder, p.Encode(), key).Encode(), store.Condition{})
	b.must(err)
	_, err = store.PutBytes(ctx, b.store.Store, contract.SerialKey, fmt.Appendf(nil, "%d", b.n), store.Condition{})
	b.must(err)
	return p
}

// raised reports whether verify was told, and takes the marker.
func (b *testbox) raised() bool { return raised(b.state) }

func raised(s record.State) bool { return os.Remove(s.Path(layout.Fetched)) == nil }

// says is what the heartbeat says that edge waits for.
func (b *testbox) says() string {
	b.t.Helper()
	o, err := b.store.Store.Get(context.Background(), contract.StatusKey("box-1"), contract.MaxReport, "")
	b.must(err)
	beat, err := signed.Heartbeat(o.Data)
	b.must(err)
	return string(beat.Components["edge"].Pending)
}

// answers writes what root would.
func (b *testbox) answers(p contract.Pointer, o outcome.Outcome, why string, attempt int) {
	b.t.Helper()
	b.must(b.state.Save(layout.Result, contract.Result{Schema: contract.One, Tuple: p.Tuple(), Outcome: o,
		Reason:  reason.Text(why),
		Attempt: attempt, Config: contract.Sum(nil), At: contract.At(time.Now())}))
	if o == outcome.Applied {
		b.must(b.state.Save(layout.Applied, contract.Applied{Schema: contract.One,
			Build: contract.Build{Tuple: p.Tuple(), ManifestSHA256: p.Payload.Current.Artifacts[contract.Here()].ManifestSHA256},
			At:    contract.At(time.Now())}))
		number, err := b.state.TrustNumber()
		b.must(err)
		b.must(b.state.Save(layout.Seen, contract.Seen{Schema: contract.One,
			Channels: map[contract.Channel]contract.Water{"stable": {PromotedAt: p.PromotedAt,
				Vouched: contract.Vouched{Trust: number,
					KeyIDs: []string{}}}}}))
	}
}

func TestAsksOnceAndTidiesUp(t *testing.T) {
	t.Run("a tree is left", func(t *testing.T) { asksOnceAndTidiesUp(t, true) })
	t.Run("stage took it", func(t *testing.T) { asksOnceAndTidiesUp(t, false) })
}

func asksOnceAndTidiesUp(t *testing.T, left bool) {
	onBox(t, func(b *testbox) {
		ctx := context.Background()
		p := b.promote("1", 0)
		b.must(b.Once(ctx))
		if !b.raised() {
			t.Fatal("verify was not told")
		}
		b.must(b.Once(ctx))
		if b.raised() {
			t.Error("asked again within the minute")
		}
		if left {
			b.must(os.MkdirAll(b.state.Root.Tree("edge", "1"), 0o755))
		}
		b.answers(p, outcome.Applied, "", 1)
		b.must(b.Once(ctx))
		if b.raised() != left {
			t.Errorf("verify was told to tidy up: %t", !left)
		}
		entries, _ := os.ReadDir(b.state.Path(layout.Incoming))
		for _, e := range entries {
			if e.Name() != "mark" && e.Name() != "pointer.json" && e.Name() != "downloads.json" {
				t.Errorf("%s is left", e.Name())
			}
		}
		b.must(b.Once(ctx))
		if b.raised() {
			t.Error("tidied up twice")
		}
	})
}

// However many components a box follows, and whatever they have to say, the operator can read
// its heartbeat.
func TestLongHeartbeat(t *testing.T) {
	onBox(t, func(b *testbox) {
		for i := range contract.MaxComponents + 5 {
			state := b.follow(fmt.Sprintf("c%d", i))
			at := contract.At(time.Now())
			b.must(state.Conclude(contract.Result{Tuple: contract.Tuple{Channel: "stable", Version: "1", PromotedAt: at},
				Outcome: outcome.RolledBack, Reason: reason.Text("gate: " + strings.Repeat("é", contract.MaxReason)),
				Config: contract.Sum(nil), At: at}, ""))
		}
		b.must(b.publish(context.Background()))
		o, err := b.store.Store.Get(context.Background(), contract.StatusKey("box-1"), contract.MaxReport, "")
		b.must(err)
		beat, err := signed.Heartbeat(o.Data)
		b.must(err)
		if r := beat.Components["c0"].Result; len(beat.Components) != contract.MaxComponents ||
			r.Reason.Code() != reason.Gate {
			t.Errorf("%d components, %+v", len(beat.Components), r)
		}
		if !regexp.MustCompile(fmt.Sprintf(`level=WARN.*\b%d\b`, contract.MaxComponents)).MatchString(b.log.String()) {
			t.Errorf("it logs %s", b.log.String())
		}
	})
}

// A component that the box does not want any more is told of until it is gone.
func TestGoneComponentsAreTold(t *testing.T) {
	onBox(t, func(b *testbox) {
		old := b.follow("old")
		tell := func() (contract.ComponentStatus, bool) {
			t.Helper()
			b.must(b.publish(context.Background()))
			o, err := b.store.Store.Get(context.Background(), contract.StatusKey("box-1"), contract.MaxReport, "")
			b.must(err)
			beat, err := signed.Heartbeat(o.Data)
			b.must(err)
			s, there := beat.Components["old"]
			return s, there
		}
		if s, there := tell(); !there || s.Gone {
			t.Errorf("followed: %+v", s)
		}
		b.must(os.WriteFile(old.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=none\n"), 0o644))
		if s, there := tell(); !there || !s.Gone || s.Channel != "" {
			t.Errorf("to be removed: %+v", s)
		}
		window := "SLUICE_WINDOW=" + time.Now().Add(-2*time.Hour).Format("15:04") + " 1h\n"
		b.must(os.WriteFile(b.Root.Path(layout.BoxConf, ""), []byte(window), 0o644))
		if s, _ := tell(); s.Pending.Code() != reason.Window || !s.Pending.List().Has(reason.Leaving) {
			t.Errorf("its window is shut: %+v", s)
		}
		b.must(old.Clear())
		if s, there := tell(); there {
			t.Errorf("removed: %+v", s)
		}
	})
}

// A box at rest writes nothing to its disk, and asks the store for little: the bell
// at every poll, a heartbeat every five minutes, a pointer an hour.
func TestIdlePollWritesNothing(t *testing.T) {
	onBox(t, func(b *testbox) {
		p := b.promote("1", 0)
		b.must(b.Once(context.Background()))
		b.answers(p, outcome.Applied, "", 1)
		b.must(b.Once(context.Background()))
		b.Fetcher = b.restarted()
		b.Box.Poll = time.Minute
		var writes atomic.Int64
		b.Disk = &durable.Disk{Fault: &fault.Points{Seen: func(_ int, op, object string) {
			if !strings.HasPrefix(object, b.Root.Path(layout.FetchRun, "")) { // which is in memory
				writes.Add(1)
			}
		}}}
		stop := b.watch()
		b.passes(3 * time.Hour) // what follows from the first bell is over
		pointer := contract.PointerKey("edge", "stable", 1)
		written, pointers, bells := writes.Load(), b.store.got(pointer), b.store.got(contract.SerialKey)
		b.passes(10 * time.Hour)
		if n := writes.Load() - written; n != 0 {
			t.Errorf("%d writes to the disk", n)
		}
		if n, m := b.store.got(pointer)-pointers, b.store.got(contract.SerialKey)-bells; n > 10 || m > 10*60 {
			t.Errorf("%d reads of the pointer, %d of the bell", n, m)
		}
		stop()
		if b.store.puts > 13*12+5 {
			t.Errorf("%d heartbeats", b.store.puts)
		}
	})
}

func TestTerminalOutcomesAreNotTriedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		outcome outcome.Outcome
		reason  string
		attempt int
		again   bool // once the back-off is over
	}{
		"rolled back":      {outcome.RolledBack, "gate: x", 1, false},
		"refused":          {outcome.Refused, "version-lie: x", 1, false},
		"interrupted":      {outcome.RolledBack, "interrupted: x", 1, true},
		"interrupted, 3":   {outcome.RolledBack, "interrupted: x", 3, false},
		"deferred":         {outcome.Deferred, "needs: x", 1, true},
		"rollback failed":  {outcome.RollbackFailed, "gate: x", 1, false},
		"foreign, config*": {outcome.Refused, "foreign-file: x", 1, true}, // another digest than the .conf has now
	} {
		t.Run(name, func(t *testing.T) {
			onBox(t, func(b *testbox) {
				p := b.promote("1", 0)
				b.must(b.Once(context.Background()))
				b.raised()
				b.must(os.MkdirAll(b.state.Root.Tree("edge", "1"), 0o755))
				b.answers(p, c.outcome, c.reason, c.attempt)
				b.must(b.Once(context.Background()))
				if got := b.raised(); got == c.again { // told to tidy up, or to wait
					t.Errorf("raised at once: %v", got)
				}
				if got := b.says(); c.again != (got == c.reason) {
					t.Errorf("the heartbeat says %q", got)
				}
				b.passes(decide.Backoff(c.attempt))
				b.must(b.Once(context.Background()))
				if got := b.raised(); got != c.again {
					t.Errorf("asked again: %v", got)
				}
			})
		})
	}
}

// What was deferred is tried at once when what it may have waited for changes.
func TestDeferredIsTriedWhenTheWorldChanges(t *testing.T) {
	onBox(t, func(b *testbox) {
		p := b.promote("1", 0)
		b.must(b.Once(context.Background()))
		b.raised()
		b.answers(p, outcome.Deferred, "needs: other 1", 5)
		b.must(b.Once(context.Background()))
		if b.raised() {
			t.Fatal("no back-off")
		}
		b.must(b.follow("other").Save(layout.Applied, contract.Applied{Schema: contract.One,
			Build: contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: "1",
				PromotedAt: contract.At(time.Unix(1, 0))}, ManifestSHA256: contract.Sum(nil)}, At: contract.At(time.Now())}))
		b.must(b.Once(context.Background()))
		if !b.raised() {
			t.Error("another component's change did not end the back-off")
		}
	})
}

func TestSpreadIsWaitedAndSurvivesARestart(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.Box.Poll = time.Minute
		p := b.promote("1", 24*time.Hour)
		offset := contract.SpreadOffset(24*time.Hour, "box-1", "edge", p.PromotedAt)
		stop := b.watch()
		b.passes(offset / 2)
		if b.raised() || b.store.got("bootstrap/edge/1/x") > 0 || b.says() != string(reason.Spread) {
			t.Fatalf("it did not wait, and says %q", b.says())
		}
		stop()
		b.passes(24 * time.Hour) // it is off
		b.Fetcher = b.restarted()
		b.Box.Poll = time.Minute
		stop = b.watch()
		b.passes(offset/2 - time.Minute)
		if b.raised() {
			t.Error("the time between two lives counted")
		}
		b.passes(5 * time.Minute)
		if !b.raised() {
			t.Error("what was waited before is forgotten")
		}
		stop()
	})
}

// What fetch has noted could be an attacker's, who was its user for a moment.
func TestForgedNotes(t *testing.T) {
	for _, waited := range []int64{-1 << 40, math.MinInt64, math.MaxInt64} {
		t.Run(fmt.Sprint(waited), func(t *testing.T) {
			onBox(t, func(b *testbox) {
				b.must(b.state.Save(layout.Pending, contract.Pending{Schema: contract.One, Tuple: b.promote("1", 0).Tuple(),
					WaitedMS: waited}))
				b.must(b.Once(context.Background()))
				if !b.raised() {
					t.Error("it waits")
				}
			})
		})
	}
}

// Without room for a release, fetch has verify remove all that it keeps.
func TestNoRoom(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.promote("1", 0)
		b.must(b.Once(context.Background()))
		b.raised()
		c := b.components["edge"]
		c.haul = &haul{stop: func() {}}
		_ = c.landed(context.Background(), landing{err: outcome.Defer(reason.NoSpace, "the disk is full")})
		if _, there := os.Lstat(b.state.Path(layout.Pointer)); !b.raised() || !errors.Is(there, fs.ErrNotExist) {
			t.Errorf("verify was not told, or keeps what the pointer asks for: %v", there)
		}
	})
}

// A disk that fills up during a download is not the store's fault, and verify has to make room.
func TestDiskFillsUp(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a small disk")
	}
	onBox(t, func(b *testbox) {
		in := b.state.Path(layout.Incoming)
		b.must(unix.Mount("tmpfs", in, "tmpfs", 0, fmt.Sprintf("size=%d", spare+1<<20)))
		defer func() { b.must(unix.Unmount(in, unix.MNT_DETACH)) }()
		b.must(os.MkdirAll(b.state.Path(layout.FetchedMark), 0o755))
		b.promote("1", 0)
		b.store.opens = func() {
			if err := os.WriteFile(in+"/other", make([]byte, 2*spare), 0o600); !errors.Is(err, unix.ENOSPC) {
				t.Errorf("the disk is not full: %v", err)
			}
		}
		if err := b.Once(context.Background()); err == nil || !strings.Contains(err.Error(), "no-space: ") || !b.raised() {
			t.Errorf("it says %v", err)
		}
	})
}

// A newer promote within the spread of an older one: the newest wins.
func TestNewestWins(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.promote("1", 24*time.Hour)
		b.must(b.Once(context.Background()))
		b.promote("2", 0)
		b.must(b.Once(context.Background()))
		if !b.raised() || b.store.got("bootstrap/edge/1/x") > 0 {
			t.Error("the newest did not win")
		}
	})
}

func TestNoopDownloadsNothing(t *testing.T) {
	onBox(t, func(b *testbox) {
		p := b.promote("1", 0)
		b.answers(p, outcome.Applied, "", 1)
		b.promote("1", 24*time.Hour) // nor does it wait
		b.must(b.Once(context.Background()))
		if !b.raised() || b.store.got("bootstrap/edge/1/x") > 0 {
			t.Errorf("downloads: %v", b.store.gets)
		}
	})
}

// A download that is cut is resumed where it was. Why it was is told until it is
// over.
func TestDownloadIsResumed(t *testing.T) {
	onBox(t, func(b *testbox) {
		p := b.promote("1", 0)
		size := p.Payload.Current.Artifacts[contract.Here()].Size
		b.store.short.Store(size / 2)
		if err := b.Once(context.Background()); outcome.Exit(err) != outcome.ExitDeferred {
			t.Fatal(err)
		}
		if st, err := os.Stat(b.components["edge"].objectPath("1") + partSuffix); err != nil || st.Size() != size/2 {
			t.Fatalf("%v, %v", st, err)
		}
		b.store.short.Store(0)
		// Not at once: a store that hands out wrong bytes would be asked at every poll.
		for range 3 {
			b.must(b.Once(context.Background()))
			if b.raised() {
				t.Error("no back-off after a failed download")
			}
			if got := b.says(); !strings.Contains(got, "connection reset") {
				t.Errorf("the heartbeat says %q", got)
			}
		}
		b.passes(decide.Backoff(1))
		b.must(b.Once(context.Background()))
		if !b.raised() || b.components["edge"].downloaded != size || b.says() != string(reason.Asked) {
			t.Errorf("%d bytes were downloaded in all, of %d; it says %q", b.components["edge"].downloaded, size, b.says())
		}
	})
}

// withDelta promotes version 2, which has a delta from version 1, and returns both objects.
func (b *testbox) withDelta() (whole contract.Artifact, delta contract.Delta) {
	b.t.Helper()
	was := b.promote("1", 0)
	b.answers(was, outcome.Applied, "", 1)
	b.must(b.Once(context.Background()))
	b.raised()
	p, object := b.promoteOf("edge", "2", 0, make([]byte, 9*chunk)), bytes.Repeat([]byte{1}, 3*chunk+1)
	delta = contract.Delta{From: "1", FromManifestSHA256: was.Payload.Current.Artifacts[contract.Here()].ManifestSHA256,
		Key: contract.BootstrapKey("edge", "2", "x.delta"), Size: int64(len(object)), SHA256: contract.Sum(object)}
	whole = p.Payload.Current.Artifacts[contract.Here()]
	whole.Deltas = []contract.Delta{delta}
	p.Payload.Schema, p.Payload.Current.Artifacts[contract.Here()] = contract.Step{Major: 1, Minor: 1}, whole
	for at, data := range map[string][]byte{delta.Key: object,
		contract.PointerKey("edge", "stable", 1): trust.Sign(contract.PointerLadder, p.Encode(), key).Encode()} {
		_, err := store.PutBytes(context.Background(), b.store.Store, at, data, store.Condition{})
		b.must(err)
	}
	return whole, delta
}

// What there is of a delta is not taken for the beginning of the bundle.
func TestPartOfADelta(t *testing.T) {
	onBox(t, func(b *testbox) {
		whole, delta := b.withDelta()
		b.store.short.Store(chunk)
		if err := b.Once(context.Background()); outcome.Exit(err) != outcome.ExitDeferred || b.store.got(whole.Key) > 0 {
			t.Fatal(err)
		}
		b.store.short.Store(0)
		b.must(b.store.Delete(context.Background(), delta.Key))
		b.passes(decide.Backoff(1))
		b.must(b.Once(context.Background()))
		if !b.raised() {
			t.Error("the bundle has not arrived")
		}
	})
}

// A denying store does not give one object.
type denying struct {
	store.Store
	key string
	err error
}

func (d denying) Open(ctx context.Context, key string, at int64) (*store.Stream, error) {
	if key == d.key {
		return nil, d.err
	}
	return d.Store.Open(ctx, key, at)
}

// Nobody loses a promote because its delta can't be read: the bundle is there.
func TestADeltaThatCantBeRead(t *testing.T) {
	for _, err := range []error{store.ErrDenied, store.ErrTransient, store.ErrRange} {
		t.Run(err.Error(), func(t *testing.T) {
			onBox(t, func(b *testbox) {
				_, delta := b.withDelta()
				b.Fetcher.Store = denying{b.store, delta.Key, err}
				b.Fetcher.Box.Poll = time.Minute
				defer b.watch()()
				b.passes(15 * time.Minute)
				if !b.raised() {
					t.Error("the bundle has not arrived")
				}
			})
		})
	}
}

// A box whose disk is full does not download more because of that.
func TestNoRoomForADelta(t *testing.T) {
	onBox(t, func(b *testbox) {
		whole, delta := b.withDelta()
		b.must(b.Once(context.Background()))
		if !b.raised() || b.store.got(delta.Key) != 1 {
			t.Fatal("the delta has not arrived")
		}
		b.must(b.state.Save(layout.Verdict, contract.Verdict{Schema: contract.One, Version: "2",
			PromotedAt: b.components["edge"].errand.PromotedAt, Verdict: contract.VerdictDeferred, Reason: "no-space: full",
			Attempt: 1, Warnings: []string{}, Key: delta.Key, SHA256: delta.SHA256}))
		b.must(b.Once(context.Background()))
		b.passes(decide.Backoff(1))
		b.must(b.Once(context.Background()))
		if !b.raised() || b.store.got(whole.Key) > 0 {
			t.Errorf("verify is asked again, and there were these requests: %v", b.store.gets)
		}
	})
}

// A link that breaks every so often gets there nearly as soon as a good one; one that
// brings next to nothing is left alone for longer and longer.
func TestBadLinks(t *testing.T) {
	const size = 64 * chunk
	for name, c := range map[string]struct {
		short   int64
		arrives bool
		most    int // tries
	}{
		"progress":        {2 * chunk, true, 32},
		"next to nothing": {1, false, 11},
	} {
		t.Run(name, func(t *testing.T) {
			onBox(t, func(b *testbox) {
				b.promoteOf("edge", "1", 0, make([]byte, size))
				b.store.short.Store(c.short)
				b.Box.Poll = 5 * time.Second
				defer b.watch()()
				b.passes(time.Hour)
				if tries := b.store.got("bootstrap/edge/1/x"); b.raised() != c.arrives || tries > c.most {
					t.Errorf("after an hour and %d tries: %s", tries, b.says())
				}
			})
		})
	}
}

// A store that was off for an hour costs a download no more than that hour, however long its last
// pause has become.
func TestTheStoreIsBack(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.promote("1", 0)
		b.store.short.Store(1)
		defer b.watch()()
		b.passes(time.Second)
		folder := strings.TrimPrefix(b.store.String(), "file://")
		b.must(os.Rename(folder, folder+".moved"))
		b.passes(time.Hour)
		b.store.short.Store(0)
		b.must(os.Rename(folder+".moved", folder))
		if b.passes(time.Minute); !b.raised() {
			t.Errorf("a minute later: %s", b.says())
		}
	})
}

// A download that brings nothing holds up neither other components nor the
// heartbeat, and a newer promote ends it.
func TestNobodyWaitsForADownload(t *testing.T) {
	onBox(t, func(b *testbox) {
		other := b.follow("other")
		b.promote("1", 0)
		b.store.stall = "bootstrap/edge/1/x"
		defer b.watch()()
		b.passes(2 * time.Second)
		if b.raised() || b.says() != string(reason.Downloading) {
			t.Fatalf("the heartbeat says %q", b.says())
		}
		b.promoteOf("other", "1", 0, []byte("other"))
		b.passes(2 * time.Second)
		if !raised(other) {
			t.Error("another component waits for the download")
		}
		b.promote("2", 0)
		b.passes(2 * time.Second)
		if !b.raised() {
			t.Error("a newer promote waits for the download that it overtakes")
		}
		if _, err := os.Lstat(b.state.Root.Download("edge", "1")); err == nil {
			t.Error("what was overtaken is left")
		}
	})
}

// A download says how far it is once a second, however fast it is.
func TestDownloadTellsItsProgress(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.promoteOf("edge", "1", 0, make([]byte, 16*chunk))
		b.Box.Rate = 4 * chunk
		told := 0
		b.Fetcher.Status = func(format string, args ...any) {
			if strings.Contains(fmt.Sprintf(format, args...), fmt.Sprint(16*chunk)) {
				told++
			}
		}
		b.must(b.Once(context.Background()))
		if told != 4 {
			t.Errorf("told %d times in 4 seconds", told)
		}
	})
}

// All downloads of a box together take its rate.
func TestRateIsTheBoxs(t *testing.T) {
	onBox(t, func(b *testbox) {
		const size = 16 * chunk
		b.follow("other")
		for _, name := range []contract.Component{"edge", "other"} {
			b.promoteOf(name, "1", 0, make([]byte, size))
		}
		b.Box.Rate = chunk
		began := time.Now()
		b.must(b.Once(context.Background()))
		if took := time.Since(began); took != 32*time.Second {
			t.Errorf("twice 16 seconds of the rate took %s", took)
		}
	})
}

// A replica that lags shows the old pointer after the bell, and perhaps once more
// after the new one.
func TestReplicaThatLags(t *testing.T) {
	onBox(t, func(b *testbox) {
		p := b.promote("1", 0)
		b.must(b.Once(context.Background()))
		b.answers(p, outcome.Applied, "", 1)
		pointer := contract.PointerKey("edge", "stable", 1)
		old, err := b.store.Store.Get(context.Background(), pointer, contract.MaxEnvelope, "")
		b.must(err)
		defer b.watch()()
		b.passes(10 * time.Minute) // what follows from the first bell is rare by now
		b.raised()
		b.store.lag(pointer, &old)
		b.promote("2", 0)
		b.passes(5 * time.Second)
		b.store.lag(pointer, nil)
		b.passes(5 * time.Second)
		if !b.raised() {
			t.Fatal("ten seconds after the bell the promote is not noticed")
		}
		b.store.lag(pointer, &old)
		b.passes(time.Minute)
		if got := b.heart.of("edge").Target; got != "2" {
			t.Errorf("an old pointer took the place of a newer one: it brings %q", got)
		}
	})
}

// Root is called for help while a folder of fetch's own is broken, and while nobody
// answers.
func TestCallsForHelp(t *testing.T) {
	onBox(t, func(b *testbox) {
		calls := func() bool { _, err := os.Lstat(b.state.Path(layout.Stuck)); return err == nil }
		incoming := b.state.Path(layout.Incoming)
		b.must(os.RemoveAll(incoming))
		defer b.watch()()
		p := b.promote("1", 0)
		b.passes(10 * time.Second)
		if !calls() {
			t.Error("nobody knows that incoming/ is gone")
		}
		b.must(os.MkdirAll(filepath.Join(incoming, "mark"), 0o755))
		b.passes(10 * time.Second)
		if !b.raised() || calls() {
			t.Error("it does not go on, or still calls")
		}
		b.passes(2 * decide.AskAgain)
		if !calls() {
			t.Error("nobody knows that there is no answer")
		}
		b.answers(p, outcome.Applied, "", 1)
		b.passes(10 * time.Second)
		if calls() {
			t.Error("it is answered, and still calls")
		}
	})
}

func TestBadPointersAreSaidOnce(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.promote("1", 0)
		_, err := store.PutBytes(context.Background(), b.store, contract.PointerKey("edge", "stable", 1), []byte("{}"),
			store.Condition{})
		b.must(err)
		for range 3 {
			if err := b.Once(context.Background()); outcome.Exit(err) != outcome.ExitFailed {
				t.Error(err)
			}
		}
		if n := strings.Count(b.log.String(), "bad-signature"); n != 1 {
			t.Errorf("said %d times", n)
		}
		if got := b.says(); !strings.Contains(got, "bad-signature") {
			t.Errorf("the heartbeat says %q", got)
		}
		b.promote("2", 0)
		b.must(b.Once(context.Background()))
		if !b.raised() {
			t.Error("a good pointer after a bad one")
		}
	})
}

// A box that may not roll now has everything ready. As soon as it may, root is asked again.
func TestHoldAndWindow(t *testing.T) {
	window := func(b *testbox, text string) {
		b.must(os.WriteFile(b.Root.Path(layout.BoxConf, ""), []byte("SLUICE_WINDOW="+text+"\n"), 0o644))
	}
	for name, c := range map[string]struct{ begin, end func(*testbox) }{
		"held": {func(b *testbox) { b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644)) },
			func(b *testbox) { b.must(os.Remove(b.state.Path(layout.Hold))) }},
		"a hold ends by itself": {func(b *testbox) { b.holdFor(3 * time.Minute) },
			func(b *testbox) { b.passes(3 * time.Minute) }},
		"a window opens": {func(b *testbox) { window(b, time.Now().UTC().Add(3*time.Minute).Format("15:04")+" 1h") },
			func(b *testbox) { b.passes(3 * time.Minute) }},
		"the window is changed": {func(b *testbox) { window(b, time.Now().UTC().Add(2*time.Hour).Format("15:04")+" 1h") },
			func(b *testbox) { window(b, "00:00 24h") }},
	} {
		t.Run(name, func(t *testing.T) {
			onBox(t, func(b *testbox) {
				c.begin(b)
				p := b.promote("1", 0)
				defer b.watch()()
				b.passes(10 * time.Second)
				if !b.raised() {
					t.Fatal("it has not asked")
				}
				b.answers(p, outcome.Deferred, "window: it waits for Sunday 02:00 UTC", 1)
				b.passes(2 * time.Second)
				if _, err := os.Stat(b.Root.Download("edge", "1")); !b.raised() || err == nil {
					t.Error("root has it, and the download stays, or verify is not told to tidy up")
				}
				b.passes(2 * time.Minute)
				if b.raised() {
					t.Error("it asks again, and nothing has changed")
				}
				c.end(b)
				b.passes(2 * time.Second)
				if !b.raised() {
					t.Error("it may roll, and root does not hear of it")
				}
			})
		})
	}
}

func (b *testbox) holdFor(length time.Duration) {
	b.must(os.WriteFile(b.state.Path(layout.Hold), config.Hold{Until: time.Now().Add(length)}.Encode(), 0o644))
}

// No file changes when a hold ends, and a component at rest notices it all the same: values may wait.
func TestAnIdleComponentNoticesTheEndOfAHold(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.holdFor(time.Hour)
		c := b.newComponent(b.state.Name)
		held := c.surroundings()
		b.passes(time.Hour)
		if c.surroundings() == held {
			t.Error("it would not look again")
		}
	})
}

func TestChannel(t *testing.T) {
	onBox(t, func(b *testbox) {
		defer b.watch()()
		b.promote("1", 0)
		b.passes(2 * time.Second)
		if !b.raised() {
			t.Error("it has not asked")
		}
		b.must(os.WriteFile(b.state.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=canary\n"), 0o644))
		b.passes(2 * time.Second)
		b.raised() // to tidy up
		if s := b.heart.of("edge"); s.Target != "" || s.Pending != "" {
			t.Errorf("it followed a channel that root has left: %+v", s)
		}
		b.must(os.WriteFile(b.state.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=stable\n"), 0o644))
		b.passes(2 * time.Second) // without a bell
		if !b.raised() {
			t.Error("the change of channel was not seen")
		}
	})
}

// A heartbeat that can't be written is complained of once, and not tried at
// every pass.
func TestHeartbeatThatFails(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.store.noPut = true
		for range 5 {
			_ = b.Once(context.Background())
		}
		if b.store.puts != 1 || strings.Count(b.log.String(), "level=WARN") != 1 {
			t.Errorf("%d tries; log: %s", b.store.puts, b.log.String())
		}
		b.store.noPut = false
		b.passes(heartRetry)
		b.must(b.Once(context.Background()))
		if b.heart.failed {
			t.Error("it does not recover")
		}
	})
}

// next publishes the trust document after n, with the same key.
func (b *testbox) next(n int) []byte {
	b.t.Helper()
	doc := signed.Document(1, contract.At(time.Now()), key)
	doc.Payload.Number = n + 1
	data := trust.Sign(contract.TrustLadder, doc.Encode(), key).Encode()
	_, err := store.PutBytes(context.Background(), b.store, contract.TrustKey(n+1), data, store.Condition{})
	b.must(err)
	return data
}

// Trust documents are read anew with each fresh pass, handed on to verify, and what
// is not of the chain is taken away.
func TestTrustIsHandedOn(t *testing.T) {
	b := newBox(t)
	p := b.promote("1", 0)
	b.must(b.Once(context.Background()))
	b.raised()
	b.answers(p, outcome.Applied, "", 1)
	b.must(b.Once(context.Background()))
	b.raised()
	step := func(n int) string { return filepath.Join(b.state.Path(layout.Incoming), layout.StepName(n)) }
	b.must(os.WriteFile(step(3), []byte("garbage"), 0o640))
	b.must(os.Mkdir(step(4), 0o755))
	b.must(os.WriteFile(filepath.Join(step(4), "x"), nil, 0o640))
	two := b.next(1)
	b.must(b.Once(context.Background()))
	if !b.raised() {
		t.Error("root was not asked to move its trust")
	}
	if data, err := os.ReadFile(step(2)); err != nil || !bytes.Equal(data, two) {
		t.Errorf("%v", err)
	}
	for _, n := range []int{3, 4} {
		if _, err := os.Lstat(step(n)); err == nil {
			t.Errorf("%s is left", step(n))
		}
	}
	b.must(os.WriteFile(b.state.Root.TrustFile("edge", 2), two, 0o644)) // root has it
	b.answers(p, outcome.Applied, "", 1)
	b.must(b.Once(context.Background()))
	if _, err := os.Lstat(step(2)); err == nil {
		t.Error("what root has is left")
	}
}

// What root gets is fresh: nothing of an earlier run, whatever it is.
func TestPointerForRoot(t *testing.T) {
	b := newBox(t)
	b.promote("1", 0)
	two := b.next(1)
	folder := t.TempDir()
	for _, name := range []string{"pointer.json", layout.StepName(2), layout.StepName(5)} {
		b.must(os.Mkdir(filepath.Join(folder, name), 0o755))
		b.must(os.WriteFile(filepath.Join(folder, name, "x"), nil, 0o644))
	}
	b.must(Pointer(context.Background(), b.state.Root, b.store, "edge", folder, nil))
	if data, err := os.ReadFile(filepath.Join(folder, layout.StepName(2))); err != nil || !bytes.Equal(data, two) {
		t.Errorf("%v", err)
	}
	if _, err := os.Lstat(filepath.Join(folder, layout.StepName(5))); err == nil {
		t.Error("a step of an earlier run is left")
	}
	// One that does not count is the last that is got.
	_, err := store.PutBytes(context.Background(), b.store, contract.TrustKey(3), two, store.Condition{})
	b.must(err)
	b.next(3)
	b.must(Pointer(context.Background(), b.state.Root, b.store, "edge", folder, nil))
	if _, err := os.Lstat(filepath.Join(folder, layout.StepName(3))); err != nil {
		t.Error("root does not see what is wrong")
	}
	if _, err := os.Lstat(filepath.Join(folder, layout.StepName(4))); err == nil {
		t.Error("a store can go on without an end")
	}
}

// What `sluice box` shows of the store is what fetch finds, until it is over.
func TestContact(t *testing.T) {
	onBox(t, func(b *testbox) {
		shows := func(trouble bool, answered time.Time) {
			t.Helper()
			c := record.Optional[contract.Contact](b.state, layout.Contact)
			if c == nil || (c.Trouble != "") != trouble ||
				answered.Sub(c.At.Time) < 0 || answered.Sub(c.At.Time) >= time.Minute+restful {
				t.Errorf("%+v, want trouble: %t, last answered at %s", c, trouble, answered)
			} else if trouble {
				golden.Wording(t, c.Trouble)
			}
		}
		defer b.watch()()
		b.passes(time.Second)
		shows(true, time.Time{})
		b.promote("1", 0)
		b.passes(3 * time.Minute)
		shows(false, time.Now())
		folder, answered := strings.TrimPrefix(b.store.String(), "file://"), time.Now()
		b.must(os.Rename(folder, folder+".moved"))
		b.passes(3 * time.Minute)
		shows(true, answered)
		b.must(os.Rename(folder+".moved", folder))
		b.passes(3 * time.Minute)
		shows(false, time.Now())
		b.must(os.WriteFile(filepath.Join(folder, contract.PointerKey("edge", "stable", 1)), []byte("{}"), 0o644))
		_, err := store.PutBytes(context.Background(), b.store, contract.SerialKey, []byte("x"), store.Condition{})
		b.must(err)
		b.passes(time.Minute)
		if c := record.Optional[contract.Contact](b.state, layout.Contact); c == nil ||
			!strings.Contains(string(c.Waits["edge"]),
				": ") {
			t.Errorf("a pointer that is none: %+v", c)
		}
	})
}

// Two machines that were made from one image have one name and one key. Each finds what the
// other has said, and says so until the other is silent. After a boot, a box is no clone of itself.
func TestClone(t *testing.T) {
	onBox(t, func(b *testbox) {
		ctx := context.Background()
		says := func(twin string) {
			t.Helper()
			b.must(b.publish(ctx))
			o, err := b.store.Get(ctx, contract.StatusKey("box-1"), contract.MaxReport, "")
			b.must(err)
			if beat, err := signed.Heartbeat(o.Data); err != nil || beat.Twin != twin {
				t.Errorf("its twin is %q, want %q; %v", beat.Twin, twin, err)
			}
		}
		reports := func(by ed25519.PrivateKey, ago time.Duration) {
			t.Helper()
			beat := contract.Heartbeat{Schema: contract.One, Deployment: signed.Deployment, Label: "box-1", Boot: "another",
				Platform: contract.Here(), At: contract.At(time.Now().Add(-ago)), Speaks: contract.Spoken,
				Components: map[contract.Component]contract.ComponentStatus{}}
			_, err := store.PutBytes(ctx, b.store, contract.StatusKey("box-1"),
				trust.Sign(contract.HeartbeatLadder, beat.Encode(), by).Encode(), store.Condition{})
			b.must(err)
		}
		reports(key, 0)
		says("")
		b.passes(heartInterval)
		reports(signed.Key("somebody"), 0)
		says("")
		b.passes(heartInterval)
		reports(key, time.Hour) // from before this boot: the store's owner has put it back
		says("")
		b.passes(heartInterval)
		reports(key, 0)
		says("another")
		b.passes(heartInterval)
		says("another")
		b.passes(3 * heartInterval)
		says("")
	})
}

// Most boxes have nothing to do for weeks. A store that can't tell by itself is then asked ever more seldom, and a
// promote still noticed.
func TestQuietStoresAreAskedSeldom(t *testing.T) {
	const poll, watched, month = 2 * time.Second, 8 * time.Hour, 30 * 24 * time.Hour
	onBox(t, func(b *testbox) {
		b.Box.Poll = poll
		defer b.watch()()
		asked := func() int { // and not told: heartbeats
			b.store.mu.Lock()
			defer b.store.mu.Unlock()
			all := 0
			for _, n := range b.store.gets {
				all += n
			}
			return all
		}
		b.answers(b.promote("1", 0), outcome.Applied, "", 1)
		b.passes(busy - time.Minute)
		if n, want := b.store.got(contract.SerialKey), int(busy/poll); n < want*9/10 {
			t.Errorf("in the first hour it is asked %d times, want about %d", n, want)
		}
		b.passes(2 * busy) // until it is as seldom as it gets
		before := asked()
		b.passes(watched)
		each := (asked() - before) * int(month/watched)
		t.Logf("SHOW a month in which nothing is promoted: a box reads its store %d times; every %s were %d", each, poll,
			month/poll)
		if most := int(month / poll / 10); each > most {
			t.Errorf("it is asked %d times, at most %d", each, most)
		}
		for n := b.store.got(contract.SerialKey); b.store.got(contract.SerialKey) == n; { // the worst moment
			b.passes(time.Second)
		}
		began := time.Now()
		p := b.promote("2", 0)
		for !b.raised() {
			b.passes(time.Second)
		}
		if late := time.Since(began); late > 30*time.Second {
			t.Errorf("%s is noticed after %s", p.Payload.Current.Version, late)
		}
	})
	if got := interval(time.Minute, month); got != time.Minute {
		t.Errorf("the owner wants to wait a minute, and not %s", got)
	}
}

// A store that can't be read is asked as seldom as the owner of the box says.
func TestSilentStoresAreAskedAsSeldom(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.Box.Poll = 10 * time.Minute
		defer b.watch()()
		b.passes(time.Hour)
		if n := b.store.got(contract.SerialKey); n > 7 {
			t.Errorf("it was asked %d times in an hour", n)
		}
	})
}
