package operator

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/signed"
)

var key = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))

func open(t *testing.T, wrap func(store.Store) store.Store) *repo.Snapshot {
	t.Helper()
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	t.Cleanup(program.Later.Wait) // it writes there
	h, err := verb.CreateDeployment(context.Background(), s, home,
		contract.Deployment{Schema: contract.One, Store: s.String(),
			Components: map[contract.Component]contract.Channel{"sluice": "stable"}}, nil, key, public(spare), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if wrap != nil {
		s = wrap(s)
	}
	o, err := repo.Open(context.Background(), h, s, key)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// spare is the recovery key.
var spare = seeded(99)

var edge = contract.Target{Component: "edge", Channel: "stable"}

// promote promotes on top of what the store shows now.
func promote(o *repo.Snapshot, c contract.Component, ch contract.Channel, n repo.Promotion) (contract.Pointer, error) {
	shown, err := later(o).Head(context.Background(), contract.Target{Component: c, Channel: ch})
	if err != nil {
		return shown.Pointer, err
	}
	p, err := o.Promote(context.Background(), shown, n)
	return p.Pointer, err
}

// replace promotes in the place of a pointer that is not trusted.
func replace(o *repo.Snapshot, t contract.Target, r contract.Release) (contract.Pointer, error) {
	shown, err := later(o).Replacing().Head(context.Background(), t)
	if err != nil {
		return shown.Pointer, err
	}
	p, err := o.Promote(context.Background(), shown, repo.Promotion{Release: r})
	return p.Pointer, err
}

// back rolls back from what the store shows now.
func back(o *repo.Snapshot, c contract.Component, ch contract.Channel) (contract.Pointer, error) {
	shown, err := later(o).Head(context.Background(), contract.Target{Component: c, Channel: ch})
	if err != nil {
		return shown.Pointer, err
	}
	p, err := o.Rollback(context.Background(), shown, repo.Rollback{})
	return p.Pointer, err
}

func refresh(o *repo.Snapshot, c contract.Component, ch contract.Channel,
	life *time.Duration) (contract.Pointer, error) {
	shown, err := later(o).Head(context.Background(), contract.Target{Component: c, Channel: ch})
	if err != nil {
		return shown.Pointer, err
	}
	p, err := o.Refresh(context.Background(), shown, repo.Renewal{Life: life})
	return p.Pointer, err
}

func release(v contract.Version) contract.Release {
	return contract.Release{Version: v, Artifacts: map[contract.Platform]contract.Artifact{}, Source: "file",
		ReleasedAt: contract.At(time.Unix(1, 0))}
}

func history(p contract.Pointer) string {
	var s []string
	for _, r := range append([]contract.Release{p.Payload.Current}, p.Payload.History...) {
		s = append(s, string(r.Version))
	}
	return strings.Join(s, " ")
}

func TestPromoteAndRollback(t *testing.T) {
	o := open(t, nil)
	var last contract.Pointer
	for _, c := range []struct{ promote, want string }{{"1", "1"}, {"2", "2 1"}, {"2", "2 1"}, {"3", "3 2 1"}, {"", "2 1"},
		{"", "1"}} {
		var p contract.Pointer
		var err error
		if c.promote != "" {
			p, err = promote(o, "edge", "stable", repo.Promotion{Release: release(contract.Version(c.promote))})
		} else {
			p, err = back(o, "edge", "stable")
		}
		if err != nil || history(p) != c.want {
			t.Errorf("%q: %q, want %q; %v", c.promote, history(p), c.want, err)
		}
		if !p.PromotedAt.After(last.PromotedAt.Time) {
			t.Errorf("%s is not after %s", p.PromotedAt, last.PromotedAt)
		}
		last = p
	}
	_, err := back(o, "edge", "stable")
	fails(t, err, outcome.ExitFailed)
}

// That a promote can't wait is said of this one only.
func TestUrgent(t *testing.T) {
	o := open(t, nil)
	for i, urgent := range []bool{false, true, false} {
		p, err := promote(o, "edge", "stable", repo.Promotion{Release: release(contract.Version(fmt.Sprint(i))),
			Urgent: urgent})
		if err != nil || p.Payload.Urgent != urgent {
			t.Errorf("promote %d is urgent: %t, want %t (%v)", i, p.Payload.Urgent, urgent, err)
		}
	}
	for _, urgent := range []bool{true, false} {
		shown, err := later(o).Head(t.Context(), edge)
		if err != nil {
			t.Fatal(err)
		}
		if p, err := o.Rollback(t.Context(), shown, repo.Rollback{Urgent: urgent}); err != nil || p.Payload.Urgent != urgent {
			t.Errorf("the rollback is urgent: %t, want %t (%v)", p.Payload.Urgent, urgent, err)
		}
	}
}

// A clock that went back makes no promote that boxes take for a replay.
func TestClockThatWentBack(t *testing.T) {
	o := open(t, nil)
	first, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")})
	if err != nil {
		t.Fatal(err)
	}
	o.Now = func() time.Time { return time.Unix(0, 0) }
	second, err := promote(o, "edge", "stable", repo.Promotion{Release: release("2")})
	if err != nil || second.PromotedAt.Sub(first.PromotedAt.Time) != time.Nanosecond {
		t.Errorf("%s after %s, %v", second.PromotedAt, first.PromotedAt, err)
	}
}

// lossy is a store that does something else at the next write of a pointer.
type lossy struct {
	store.Store
	next func(put func() (string, error)) (string, error)
	get  error // what the next read of a pointer answers
}

func (l *lossy) Put(ctx context.Context, key string, body io.ReadSeeker, size int64,
	cond store.Condition) (string, error) {
	put := func() (string, error) { return l.Store.Put(ctx, key, body, size, cond) }
	if do := l.next; strings.HasPrefix(key, contract.PointersPrefix) && do != nil {
		l.next = nil
		return do(put)
	}
	return put()
}

func (l *lossy) Get(ctx context.Context, key string, limit int64, unless string) (store.Object, error) {
	if err := l.get; strings.HasPrefix(key, contract.PointersPrefix) && err != nil {
		l.get = nil
		return store.Object{}, err
	}
	return l.Store.Get(ctx, key, limit, unless)
}

// After a lost answer, a conflict or a write that was retried, the client reads
// back and says which of three it is; the history has exactly one entry, or none.
func TestLostAnswers(t *testing.T) {
	ctx := context.Background()
	type put = func() (string, error)
	landed := func(answer error) func(*lossy, *repo.Snapshot) func(put) (string, error) {
		return func(*lossy, *repo.Snapshot) func(put) (string, error) {
			return func(put put) (string, error) {
				if _, err := put(); err != nil {
					return "", err
				}
				return "", answer
			}
		}
	}
	notWritten := func(answer error) func(*lossy, *repo.Snapshot) func(put) (string, error) {
		return func(*lossy, *repo.Snapshot) func(put) (string, error) {
			return func(put) (string, error) { return "", answer }
		}
	}
	as := func(o *repo.Snapshot, actor string) *repo.Snapshot {
		other := apart(o)
		other.Actor = actor
		return other
	}
	two := 48 * time.Hour
	for name, c := range map[string]struct {
		do      func(*lossy, *repo.Snapshot) func(put) (string, error)
		history string
		fails   bool
		tells   bool
	}{
		"landed, answered as conflict by a retry": {landed(store.ErrConflict), "4 3 2 1", false, true},
		"landed, connection lost":                 {landed(store.ErrTransient), "4 3 2 1", false, true},
		"not written, connection lost":            {notWritten(store.ErrTransient), "3 2 1", true, false},
		"not written, denied":                     {notWritten(store.ErrDenied), "3 2 1", true, false},
		"not written, conflict out of nothing":    {notWritten(store.ErrConflict), "4 3 2 1", false, false},
		"somebody else was faster": {func(l *lossy, o *repo.Snapshot) func(put) (string, error) {
			return func(put put) (string, error) {
				if _, err := promote(as(o, "bob@example.com"), "edge", "stable",
					repo.Promotion{Release: release("5")}); err != nil {
					return "", err
				}
				return put()
			}
		}, "5 3 2 1", true, false},
		"somebody else was faster, and the answer was lost": {func(l *lossy, o *repo.Snapshot) func(put) (string, error) {
			return func(put put) (string, error) {
				if _, err := back(as(o, "bob@example.com"), "edge", "stable"); err != nil {
					return "", err
				}
				_, _ = put()
				return "", store.ErrTransient
			}
		}, "2 1", true, false},
		"landed, connection lost, and somebody else came after": {func(l *lossy, o *repo.Snapshot) func(put) (string, error) {
			return func(put put) (string, error) {
				if _, err := put(); err != nil {
					return "", err
				}
				if _, err := promote(as(o, "bob@example.com"), "edge", "stable",
					repo.Promotion{Release: release("5")}); err != nil {
					return "", err
				}
				return "", store.ErrTransient
			}
		}, "5 4 3 2 1", false, true},
		"refreshed meanwhile": {func(l *lossy, o *repo.Snapshot) func(put) (string, error) {
			return func(put put) (string, error) {
				if _, err := refresh(as(o, "cron@example.com"), "edge", "stable", &two); err != nil {
					return "", err
				}
				return put()
			}
		}, "4 3 2 1", false, false},
		"landed, and can't be read back": {func(l *lossy, o *repo.Snapshot) func(put) (string, error) {
			return func(put put) (string, error) {
				if _, err := put(); err != nil {
					return "", err
				}
				l.get = store.ErrTransient
				return "", store.ErrTransient
			}
		}, "4 3 2 1", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			l := &lossy{}
			o := open(t, func(s store.Store) store.Store { l.Store = s; return l })
			var told []string
			o.Actor, o.Notice = "ann@example.com", func(s string) { told = append(told, s) }
			for _, v := range []contract.Version{"1", "2", "3"} {
				if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release(v)}); err != nil {
					t.Fatal(err)
				}
			}
			l.next = c.do(l, o)
			p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("4")})
			if (err != nil) != c.fails || (len(told) > 0) != c.tells {
				t.Errorf("told %q, %v", told, err)
			}
			if c.fails {
				worded(t, err)
			}
			if c.tells {
				worded(t, told)
			}
			now, err := later(o).Head(ctx, edge)
			if err != nil || history(now.Pointer) != c.history {
				t.Errorf("%q, want %q, %v", history(now.Pointer), c.history, err)
			}
			if !c.fails && history(p) != c.history {
				t.Errorf("returned %q", history(p))
			}
			// The same once more makes no second entry.
			if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("4")}); err != nil {
				t.Error(err)
			}
			now, err = later(o).Head(ctx, edge)
			if n := strings.Count(history(now.Pointer)+" ", "4 "); err != nil || n > 2 || n == 2 &&
				!strings.HasPrefix(c.history, "5 4") {
				t.Errorf("then %q, %v", history(now.Pointer), err)
			}
		})
	}
}

// A refresh changes its two members and the signature; a promote keeps the life.
func TestRefresh(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	day := 24 * time.Hour
	clock := time.Now()
	o.Now = func() time.Time { return clock }
	if _, err := refresh(o, "edge", "stable", &day); outcome.Exit(err) != outcome.ExitUsage {
		t.Errorf("without a promote: %v", err)
	}
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")}); err != nil {
		t.Fatal(err)
	}
	if _, err := refresh(o, "edge", "stable", nil); outcome.Exit(err) != outcome.ExitUsage {
		t.Errorf("without a life: %v", err)
	}
	fourteen, never := 14*day, time.Duration(0)
	first, err := promote(o, "edge", "stable", repo.Promotion{Release: release("2"), Life: &fourteen,
		Urgent: true})
	if err != nil || !first.Payload.ExpiresAt.Equal(first.PromotedAt.Add(fourteen)) {
		t.Fatalf("%s, %v", first.Payload.ExpiresAt, err)
	}
	clock = clock.Add(10 * day)
	second, err := refresh(o, "edge", "stable", nil)
	if err != nil || !second.Payload.Urgent || !second.Payload.ExpiresAt.Equal(clock.Add(fourteen)) ||
		!second.Payload.RefreshedAt.Equal(clock) {
		t.Fatalf("%+v, %v", second.Payload, err)
	}
	same := second
	same.Payload.ExpiresAt, same.Payload.RefreshedAt = first.Payload.ExpiresAt, first.Payload.RefreshedAt
	if !bytes.Equal(same.Encode(), first.Encode()) {
		t.Errorf("a refresh changed more:\n%s\n%s", first.Encode(), second.Encode())
	}
	// A clock that was far ahead is put right by saying how long.
	clock = clock.Add(2000 * day)
	if _, err := refresh(o, "edge", "stable", nil); err != nil {
		t.Fatal(err)
	}
	clock = clock.Add(-2000 * day)
	if p, err := refresh(o, "edge", "stable", &fourteen); err != nil ||
		!p.Payload.ExpiresAt.Equal(clock.Add(fourteen)) {
		t.Errorf("%s, %v", p.Payload.ExpiresAt, err)
	}
	// With a clock that went back it never expires earlier.
	clock = clock.Add(-5 * day)
	third, err := refresh(o, "edge", "stable", nil)
	if err != nil || third.Payload.ExpiresAt.Before(second.Payload.ExpiresAt.Time) {
		t.Errorf("%s, %v", third.Payload.ExpiresAt, err)
	}
	clock = clock.Add(6 * day)
	if _, err := promote(o, "rim", "canary", repo.Promotion{Release: release("1")}); err != nil {
		t.Fatal(err)
	}
	if expiring, err := later(o).Expiring(ctx); err != nil || len(expiring) != 1 || expiring[0] != edge {
		t.Errorf("%v, %v", expiring, err)
	}
	for what, do := range map[string]func() (contract.Pointer, error){
		"promote": func() (contract.Pointer, error) {
			return promote(o, "edge", "stable", repo.Promotion{Release: release("3")})
		},
		"rollback": func() (contract.Pointer, error) { return back(o, "edge", "stable") },
	} {
		if p, err := do(); err != nil || p.Payload.Life() != fourteen {
			t.Errorf("%s: lives %s, %v", what, p.Payload.Life(), err)
		}
	}
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("4"), Life: &never})
	if err != nil || !p.Payload.ExpiresAt.IsZero() || p.Payload.RefreshedAt != (contract.Time{}) {
		t.Errorf("%+v, %v", p.Payload, err)
	}
	if step, _ := p.Needs(); step != contract.One {
		t.Errorf("without an expiry it needs %s", step)
	}
}

// A refresh does not sign what a key for only one channel has promoted, not even at that moment:
// if that key was stolen, it would go on counting.
func TestRefreshLeavesWhatOthersPromote(t *testing.T) {
	ctx, l, ci := context.Background(), &lossy{}, seeded(5)
	o := open(t, func(s store.Store) store.Store { l.Store = s; return l })
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddOnly(public(ci), edge))
	if _, err := publish(o, handed(t, path, key), key); err != nil {
		t.Fatal(err)
	}
	life := time.Hour
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1"), Life: &life}); err != nil {
		t.Fatal(err)
	}
	server, err := repo.Open(ctx, &profile.Home{Deployment: o.Home.Deployment}, l.Store, ci)
	if err != nil {
		t.Fatal(err)
	}
	l.next = func(put func() (string, error)) (string, error) {
		if _, err := promote(server, "edge", "stable", repo.Promotion{Release: release("2")}); err != nil {
			t.Error(err)
		}
		return put()
	}
	_, err = refresh(o, "edge", "stable", nil)
	fails(t, err, outcome.ExitConfig)
}

// A promote whose clock is behind the one before does not expire before it begins.
func TestLifeBeginsWithThePromote(t *testing.T) {
	o := open(t, nil)
	clock := time.Now().Add(6 * 24 * time.Hour)
	o.Now = func() time.Time { return clock }
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")}); err != nil {
		t.Fatal(err)
	}
	clock = time.Now()
	life := 3 * 24 * time.Hour
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("2"), Life: &life})
	if err != nil || p.Payload.ExpiresAt.Sub(p.PromotedAt.Time) != life {
		t.Errorf("promoted at %s, expires at %s, %v", p.PromotedAt, p.Payload.ExpiresAt, err)
	}
}

// A promote that began before the trust moved is signed by who counts now, or not
// written.
func TestTrustMovesBeforeAPromoteIsWritten(t *testing.T) {
	o := open(t, nil)
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, o, path, rotate.AddKey(public(seeded(3)), rotate.Families),
		rotate.Threshold([]contract.Ladder{contract.PointerLadder}, 2))
	if _, err := publish(o, handed(t, path, key)); err != nil {
		t.Fatal(err)
	}
	_, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")})
	fails(t, err, outcome.ExitConfig)
	o.Keys = append(o.Keys, seeded(3))
	if p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")}); err != nil || p.Trust != 2 {
		t.Errorf("document %d, %v", p.Trust, err)
	}
}

// A bell that can't be rung is said to be that.
func TestBellThatCannotBeRung(t *testing.T) {
	o := open(t, nil)
	o.Store = &cutting{o.Store, 2, false}
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")})
	if fails(t, err, outcome.ExitFailed); history(p) != "1" {
		t.Errorf("%q, %v", history(p), err)
	}
}

// beats publishes what a box of another build would, after it was accepted.
func beats(t *testing.T, o *repo.Snapshot, label contract.Label, ch contract.Channel, speaks contract.Speaks) {
	t.Helper()
	report(t, o, contract.Heartbeat{Label: label, Speaks: speaks,
		Components: map[contract.Component]contract.ComponentStatus{"edge": {Channel: string(ch), Running: "1"}}})
	fresh, err := verb.NewBoxes(context.Background(), later(o))
	if err == nil {
		err = verb.Accept(context.Background(), later(o), fresh)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A new box that changes while somebody looks at it stops no other.
func TestABoxThatKeepsChanging(t *testing.T) {
	ctx, o := t.Context(), open(t, nil)
	is := func(label contract.Label, kind string) {
		t.Helper()
		report(t, o, contract.Heartbeat{Label: label, Speaks: contract.Spoken,
			Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: kind}}})
	}
	is("box-1", "stable")
	is("captured", "stable")
	plan, err := verb.AcceptBoxes{}.Plan(ctx, later(o))
	if err != nil || len(plan.Boxes) != 2 {
		t.Fatalf("%+v, %v", plan, err)
	}
	is("captured", "canary")
	result, err := plan.Commit(ctx)
	if err != nil || !slices.Equal(result.Accepted, []contract.Label{"box-1"}) ||
		!slices.Equal(result.Changed, []contract.Label{"captured"}) {
		t.Errorf("%+v, %v", result, err)
	}
	if roster, err := later(o).Roster(ctx); err != nil ||
		!slices.Equal(verb.Labels(roster.Payload.Boxes), result.Accepted) {
		t.Errorf("%+v, %v", roster, err)
	}
}

// report publishes a heartbeat.
func report(t *testing.T, o *repo.Snapshot, b contract.Heartbeat) {
	t.Helper()
	b.Schema, b.Deployment, b.Platform, b.At = contract.One, o.Trust.Document.Deployment, "linux-amd64",
		contract.At(time.Now())
	for key, data := range signed.Report(o.Home.Deployment.Enrolment, b) {
		if _, err := store.PutBytes(context.Background(), o.Store, key, data, store.Condition{}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCeilings(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	old := contract.Speaks{contract.EnvelopeLadder: {{Major: 1}}, contract.PointerLadder: {{Major: 1, Minor: 1}},
		contract.ManifestLadder: {{Major: 1}}}
	beats(t, o, "old-1", "stable", old)
	beats(t, o, "old-2", "stable", old)
	beats(t, o, "old-elsewhere", "canary", old)
	beats(t, o, "new", "stable", contract.Spoken)
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")}); err != nil {
		t.Errorf("nothing new: %v", err)
	}
	life := time.Hour
	_, err := promote(o, "edge", "stable", repo.Promotion{Release: release("2"), Life: &life})
	failsWith(t, err, reason.UpgradeNeeded)
	_, err = promote(o, "edge", "stable", repo.Promotion{Release: release("2"),
		Manifest: contract.Step{Major: 1, Minor: 3}})
	failsWith(t, err, reason.UpgradeNeeded)
	_, err = refresh(o, "edge", "stable", &life)
	failsWith(t, err, reason.UpgradeNeeded)
	if p, err := later(o).Head(ctx, edge); err != nil || history(p.Pointer) != "1" {
		t.Errorf("%q, %v", history(p.Pointer), err)
	}
	if _, err := promote(o, "edge", "stable",
		repo.Promotion{Release: release("2"), Life: &life, Strand: true}); err != nil {
		t.Errorf("-strand: %v", err)
	}
	// Who can't read the pointer that is there is not stranded by its refresh.
	if _, err := refresh(o, "edge", "stable", nil); err != nil {
		t.Errorf("a refresh: %v", err)
	}
	rows, err := later(o).Rows(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		stuck := r.State == status.Unreadable && r.Code() == reason.UpgradeNeeded
		if stuck != (r.Label == "old-1" || r.Label == "old-2") {
			t.Errorf("%s: %s, %s", r.Label, r.State, r.Reason)
		}
		if stuck {
			worded(t, r.Reason)
		}
	}
}

// What this command is too old for is shown, and not failed at.
func TestStatusOfNewerDocuments(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")})
	if err != nil {
		t.Fatal(err)
	}
	beats(t, o, "box-1", "stable", contract.Spoken)
	beats(t, o, "box-2", "canary", contract.Spoken)
	newer := func(doc []byte, old, new string) []byte {
		t.Helper()
		if !bytes.Contains(doc, []byte(old)) {
			t.Fatalf("%s has no %s", doc, old)
		}
		return bytes.Replace(doc, []byte(old), []byte(new), 1)
	}
	put := func(t *testing.T, key string, data []byte) {
		t.Helper()
		if _, err := store.PutBytes(ctx, o.Store, key, data, store.Condition{}); err != nil {
			t.Fatal(err)
		}
	}
	beats(t, o, "box-3", "stable", contract.Spoken)
	b := contract.Heartbeat{Schema: contract.One, Deployment: o.Trust.Document.Deployment, Label: "box-3",
		Platform: "linux-amd64",
		Speaks:   contract.Spoken, Components: map[contract.Component]contract.ComponentStatus{}}
	put(t, contract.StatusKey("box-3"), trust.Sign(contract.HeartbeatLadder,
		newer(b.Encode(), `"schema":"1.0"`, `"schema":"2.0", "novel": []`), signed.Key("box-3")).Encode())
	for name, statement := range map[string][]byte{
		"a minor to come":     newer(p.Encode(), `"schema": "1.0"`, `"schema": "1.7", "novel": 1`),
		"a major to come":     newer(p.Encode(), `"schema": "1.0"`, `"schema": "3.0"`),
		"an envelope to come": newer(p.Encode(), `"envelope": "1.0"`, `"envelope": "2.0"`),
	} {
		t.Run(name, func(t *testing.T) {
			put(t, contract.PointerKey("edge", "stable", 1), trust.Sign(contract.PointerLadder, statement, key).Encode())
			rows, err := later(o).Rows(ctx)
			if err != nil || len(rows) != 3 {
				t.Fatalf("%+v, %v", rows, err)
			}
			if r := rows[0]; r.State != status.Unreadable || r.Code() != reason.UpgradeNeeded ||
				!strings.Contains(string(r.Reason), p.PromotedAt.String()) {
				t.Errorf("%+v", r)
			}
			if r := rows[1]; r.State != status.Waiting {
				t.Errorf("another channel: %+v", r)
			}
			if r := rows[2]; r.State != status.Unreadable || r.Label != "box-3" || r.Code() != reason.UpgradeNeeded {
				t.Errorf("%+v", r)
			}
			worded(t, rows[0].Reason)
			worded(t, rows[2].Reason)
			// Nor does anybody write over it.
			if _, err := promote(o, "edge", "stable",
				repo.Promotion{Release: release("2")}); outcome.Exit(err) != outcome.ExitDeferred {
				t.Error(err)
			}
		})
	}
	// A pointer of another major beside this one is kept true, or nothing is written.
	put(t, contract.PointerKey("edge", "canary", 2), []byte("{}")) // whoever writes to the store can put that there
	if _, err := promote(o, "edge", "canary", repo.Promotion{Release: release("1")}); err != nil {
		t.Error(err)
	}
	put(t, contract.PointerKey("edge", "canary", 2), trust.Sign(contract.PointerLadder, []byte(`{"new": 1}`),
		key).Encode())
	_, err = promote(o, "edge", "canary", repo.Promotion{Release: release("2")})
	failsWith(t, err, reason.UpgradeNeeded)
}

func TestExpiriesAreTold(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	life := 10 * 24 * time.Hour
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1"), Life: &life})
	if err != nil {
		t.Fatal(err)
	}
	beats(t, o, "box-1", "stable", contract.Spoken)
	beats(t, o, "box-2", "stable", contract.Spoken)
	for after, want := range map[time.Duration]int{0: 0, life - status.ExpiryWarning - time.Hour: 0,
		life - status.ExpiryWarning + time.Hour: 1, life + time.Hour: 1} {
		t.Run(after.String(), func(t *testing.T) {
			now := p.PromotedAt.Add(after)
			o.Now = func() time.Time { return now }
			rows, err := later(o).Rows(ctx)
			if err != nil {
				t.Fatal(err)
			}
			lines := status.Expiries(rows, o.Trust, now)
			if len(lines) != want {
				t.Errorf("%q", lines)
			}
			for _, line := range lines {
				worded(t, line)
			}
		})
	}
}

// A pointer keeps to its limits: the audit goes first, and history ends at ten.
func TestPointerStaysSmall(t *testing.T) {
	o := open(t, nil)
	o.Actor = strings.Repeat("a", 1000)
	var p contract.Pointer
	var err error
	for i := range 60 {
		if p, err = promote(o, "edge", "stable",
			repo.Promotion{Release: release(contract.Version("v" + strings.Repeat("x", i)))}); err != nil {
			t.Fatal(err)
		}
	}
	if len(p.Payload.History) != contract.MaxHistory || len(p.Payload.Audit) >= contract.MaxAudit ||
		len(p.Payload.Audit) < 10 {
		t.Errorf("%d in the history, %d in the audit", len(p.Payload.History), len(p.Payload.Audit))
	}
}

func TestKeyThatBoxesDoNotTrust(t *testing.T) {
	o := open(t, nil)
	o.Keys = []ed25519.PrivateKey{seeded(2)}
	if err := o.Signs(edge); outcome.Exit(err) != outcome.ExitConfig {
		t.Error(err)
	}
}

// A box speaks for itself alone.
func TestABoxSpeaksForItself(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1")}); err != nil {
		t.Fatal(err)
	}
	beats(t, o, "box-2", "stable", contract.Spoken)
	data, err := o.Store.Get(ctx, contract.StatusKey("box-2"), contract.MaxReport, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := store.PutBytes(ctx, o.Store, contract.StatusKey("box-1"), data.Data, store.Condition{}); err != nil {
		t.Fatal(err)
	}
	rows, err := later(o).Rows(ctx)
	if err != nil || len(rows) != 2 || rows[0].Label != "box-1" || rows[0].State != status.Unreadable ||
		rows[1].State != status.Current {
		t.Errorf("%+v, %v", rows, err)
	}
	report(t, o, contract.Heartbeat{Label: "box-1", Speaks: contract.Spoken, Twin: "another",
		Components: map[contract.Component]contract.ComponentStatus{"edge": {Channel: "stable", Running: "1"}}})
	if rows, err := later(o).Rows(ctx); err != nil || rows[0].State != status.Cloned || !rows[0].NeedsPerson() {
		t.Errorf("a clone: %+v, %v", rows, err)
	}
}

// What is followed is one promote: another one ends it, and is not undone.
func TestFollowOnePromote(t *testing.T) {
	ctx := context.Background()
	o := open(t, nil)
	for _, v := range []contract.Version{"1", "2"} {
		if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release(v)}); err != nil {
			t.Fatal(err)
		}
	}
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: release("3")})
	if err != nil {
		t.Fatal(err)
	}
	beats(t, o, "box-1", "stable", contract.Spoken) // runs 1
	shown, err := later(o).Head(ctx, edge)
	if err != nil {
		t.Fatal(err)
	}
	other, err := o.Rollback(ctx, shown, repo.Rollback{})
	if err != nil {
		t.Fatal(err)
	}
	ends := func(ctx context.Context, p contract.Pointer) error {
		f := &verb.Followed{Head: repo.Head{Pointer: p}}
		verb.Follow(ctx, o.Repo, []*verb.Followed{f}, patient, unobserved)
		return f.Err
	}
	if err := ends(ctx, p); !errors.Is(err, verb.ErrSuperseded) {
		t.Errorf("%v", err)
	}
	_, err = o.Rollback(ctx, shown, repo.Rollback{})
	fails(t, err, outcome.ExitFailed)
	if now, err := later(o).Head(ctx, edge); err != nil || !now.PromotedAt.Equal(other.PromotedAt.Time) {
		t.Errorf("%v", err)
	}
	if back, err := o.Rollback(ctx, other, repo.Rollback{}); err != nil || history(back.Pointer) != "1" {
		t.Errorf("%q, %v", history(back.Pointer), err)
	}
	// Nothing that was ever seen is no success.
	ended, cancel := context.WithCancel(ctx)
	cancel()
	o.Store = &lossy{Store: o.Store, get: store.ErrTransient}
	if err := ends(ended, other.Pointer); err == nil {
		t.Error("nothing was seen, and that is well")
	}
}

// Of several promotes, one is over as soon as its boxes have failed, however long the others take.
func TestFollowSeveral(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	o := open(t, nil)
	beats(t, o, "box-1", "stable", contract.Spoken) // accepts it
	var all []*verb.Followed
	for _, c := range []contract.Component{"edge", "web"} {
		r := release("2")
		r.Artifacts[contract.Any] = contract.Artifact{Key: contract.BootstrapKey(c, "2", "a.tar.zst"), Size: 1, TarSize: 1,
			SHA256: contract.Sum(nil), ManifestSHA256: contract.Sum(nil)}
		p, err := promote(o, c, "stable", repo.Promotion{Release: r})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, &verb.Followed{Head: repo.Head{Pointer: p}, HaltAfter: 1})
	}
	report(t, o, contract.Heartbeat{Label: "box-1", Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{
			"edge": {Channel: "stable", Running: "1", Result: &contract.Result{Schema: contract.One, Tuple: all[0].Tuple(),
				Config: contract.Sum(nil), Outcome: outcome.RolledBack, Reason: "gate: x"}},
			"web": {Channel: "stable", Running: "1"}}})
	verb.Follow(ctx, o.Repo, all, patient, func([]*verb.Followed, string) { cancel() })
	if all[0].Ending != verb.EndingFailed || all[0].Tally.Proven != 1 || all[1].Ending != verb.EndingStopped ||
		all[1].Tally.Left != 1 {
		t.Errorf("%+v, %+v", all[0], all[1])
	}
}

// A box follows what is promoted for it, even before it has said so.
func TestFollowersOfANewComponent(t *testing.T) {
	ctx, o := context.Background(), open(t, nil)
	first, err := verb.Bootstrap{Follow: contract.Section{"edge": "stable"}}.Plan(ctx, later(o))
	commit(t, first.Plan, err)
	second, err := verb.Set{Scope: verb.SetupScope{Channel: "stable", Box: "box-2"},
		Lines: []string{"edge=canary"}}.Plan(ctx, later(o))
	commit(t, second, err)
	shown, err := later(o).Head(ctx, contract.Target{Component: "box", Channel: "stable"})
	if err != nil {
		t.Fatal(err)
	}
	for label, running := range map[contract.Label]contract.Version{"box-1": "old", "box-2": "old",
		"box-3": shown.Payload.Current.Version} {
		report(t, o, contract.Heartbeat{Label: label, Speaks: contract.Spoken,
			Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: "stable", Running: string(running)}}})
	}
	rows, err := later(o).Rows(ctx)
	if err != nil {
		t.Fatal(err)
	}
	edge, err := later(o).Head(ctx, contract.Target{Component: "edge", Channel: "stable"})
	if err != nil {
		t.Fatal(err)
	}
	p := forecast.Propose(ctx, later(o), edge, release("1"), contract.One, rows)
	// box-3 has the setup, and its owner wants no edge.
	if got := slices.Collect(p.Boxes()); len(got) != 1 || got[0].Label != "box-1" {
		t.Errorf("it reaches %+v", got)
	}
}

// What status says of the deployment itself.
func TestStatusAdvice(t *testing.T) {
	report := []status.Row{{Label: "box-1"}}
	for name, c := range map[string]struct {
		before  func(*repo.Snapshot) // nil: as `sluice init` leaves it
		rows    []status.Row
		advises bool
	}{
		"all is well": {rows: report},
		"no box":      {advises: true},
		"new boxes": {rows: []status.Row{{Label: "a", New: true}, {Label: "a", New: true}, {}},
			advises: true},
		"one trust key":  {rows: report, advises: true, before: trusting(1, "a")},
		"two, both used": {rows: report, advises: true, before: trusting(2, "a", "b")},
		"two of three":   {rows: report, before: trusting(2, "a", "b", "c")},
		"recovery key": {rows: report, advises: true, before: func(o *repo.Snapshot) {
			if err := os.WriteFile(o.Home.Recovery(), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			o := open(t, nil)
			if c.before != nil {
				c.before(o)
			}
			got := verb.Advice(o, c.rows, false)
			if (len(got) > 0) != c.advises {
				t.Errorf("%q", got)
			}
			if c.advises {
				worded(t, got)
			}
		})
	}
}

// trusting lets these keys sign trust documents.
func trusting(threshold int, keys ...string) func(*repo.Snapshot) {
	return func(o *repo.Snapshot) {
		o.Trust.Document.Payload.Families = map[contract.Ladder]contract.Family{
			contract.TrustLadder: {Keys: keys, Threshold: threshold}}
	}
}
