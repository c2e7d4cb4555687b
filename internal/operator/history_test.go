package operator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/test/signed"
)

// ends reports a box on which the promotes of a component have ended so, the newest first.
func ends(t *testing.T, o *repo.Snapshot, label contract.Label, c contract.Component, running contract.Version,
	all ...contract.Ended) {
	t.Helper()
	r := contract.Result{Schema: contract.One, Tuple: all[0].Tuple, Outcome: all[0].Outcome, Reason: all[0].Reason,
		Attempt: 1, Config: contract.Sum(nil), At: all[0].At, Before: all[1:]}
	report(t, o, contract.Heartbeat{Label: label, Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{c: {Channel: "stable", Running: string(running),
			Result: &r}}})
}

func ended(p contract.Pointer, how outcome.Outcome, why string) contract.Ended {
	return contract.Ended{Tuple: p.Tuple(), Outcome: how, Reason: reason.Text(why),
		At: contract.At(p.PromotedAt.Add(time.Minute))}
}

// must promotes a version of edge.
func must(t *testing.T, o *repo.Snapshot, v contract.Version) contract.Pointer {
	t.Helper()
	p, err := promote(o, "edge", "stable", repo.Promotion{Release: release(v)})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestOneBoxDoesNotDriveDownloadsUp(t *testing.T) {
	o := open(t, nil)
	one, two := ended(must(t, o, "1"), outcome.Applied, ""), ended(must(t, o, "2"), outcome.Applied, "")
	for label, bytes := range map[contract.Label]int64{"honest": 700, "captured": 1 << 62, "old": 0} {
		one.Downloaded = bytes
		ends(t, o, label, "edge", "2", two, one)
	}
	if changes, err := verb.History(t.Context(), later(o), "edge", ""); err != nil || changes[0].Downloaded != 700 {
		t.Errorf("%+v, %v", changes, err)
	}
}

func TestHistory(t *testing.T) {
	o := open(t, nil)
	one, two := must(t, o, "1"), must(t, o, "2")
	three, err := back(o, "edge", "stable")
	if err != nil {
		t.Fatal(err)
	}
	took := ended(one, outcome.Applied, "")
	ends(t, o, "box-1", "edge", "1", ended(three, outcome.Noted, ""), ended(two, outcome.RolledBack, "gate: a"), took)
	ends(t, o, "box-2", "edge", "1", ended(two, outcome.RolledBack, "gate: b"), took)
	// A captured box says the same again and again: it counts once.
	ends(t, o, "box-3", "edge", "1", ended(two, outcome.Refused, "gate: b"), ended(two, outcome.Refused, "gate: a"),
		ended(two, outcome.Refused, "gate: a"), took, took)
	changes, err := verb.History(context.Background(), later(o), "edge", "")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, c := range changes {
		got = append(got, fmt.Sprintf("%s %s>%s by %v: %d %d %s", c.Action, c.From, c.To, c.By == o.Actor, c.Took,
			c.Failed, c.Why))
	}
	want := []string{"promote >1 by true: 3 0 ", "promote 1>2 by true: 0 3 gate: b", "rollback 2>1 by true: 1 0 "}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	own, err := verb.BoxHistory(context.Background(), later(o), "box-1")
	if err != nil || len(own) != 3 || own[0].Version != "1" || own[1].Reason != "gate: a" ||
		own[2].Outcome != outcome.Noted {
		t.Errorf("%+v, %v", own, err)
	}
	_, err = verb.BoxHistory(context.Background(), later(o), "box-9")
	fails(t, err, outcome.ExitUsage)
	if elsewhere, err := verb.History(context.Background(), later(o), "", "canary"); err != nil || len(elsewhere) != 0 {
		t.Errorf("%+v, %v", elsewhere, err)
	}
}

// A rollback goes to a release that boxes have run, if it is certain that they never ran the one before.
func TestBack(t *testing.T) {
	for name, c := range map[string]struct {
		say  func(t *testing.T, o *repo.Snapshot, one, two, three contract.Pointer)
		want contract.Version
	}{
		"no box": {func(*testing.T, *repo.Snapshot, contract.Pointer, contract.Pointer, contract.Pointer) {}, "2"},
		"all ran it": {func(t *testing.T, o *repo.Snapshot, one, two, three contract.Pointer) {
			ends(t, o, "box-1", "edge", "3", ended(three, outcome.Applied, ""), ended(two, outcome.Applied, ""),
				ended(one, outcome.Applied, ""))
		}, "2"},
		"nobody ran it": {func(t *testing.T, o *repo.Snapshot, one, two, three contract.Pointer) {
			ends(t, o, "box-1", "edge", "3", ended(three, outcome.Applied, ""), ended(one, outcome.Applied, ""))
			ends(t, o, "box-2", "edge", "1", ended(three, outcome.RolledBack, "gate: x"),
				ended(two, outcome.Deferred, "window: x"), ended(one, outcome.Applied, ""))
		}, "1"},
		"nobody ran it, and strangers say they did": {func(t *testing.T, o *repo.Snapshot, one, two, three contract.Pointer) {
			ends(t, o, "box-1", "edge", "3", ended(three, outcome.Applied, ""), ended(one, outcome.Applied, ""))
			put(t, o, contract.StatusKey("x"), []byte("x"))
			if err := verb.Accept(t.Context(), later(o), map[contract.Label]contract.AcceptedBox{
				"box-1": {BoxKeys: signed.Keys("box-1")}}); err != nil {
				t.Fatal(err)
			}
			ends(t, o, "y", "edge", "2", ended(two, outcome.Applied, ""))
		}, "1"},
		"one box ran it": {func(t *testing.T, o *repo.Snapshot, one, two, three contract.Pointer) {
			ends(t, o, "box-1", "edge", "3", ended(three, outcome.Applied, ""), ended(one, outcome.Applied, ""))
			ends(t, o, "box-2", "edge", "2", ended(two, outcome.Applied, ""))
		}, "2"},
		"none of all": {func(t *testing.T, o *repo.Snapshot, _, _, three contract.Pointer) {
			ends(t, o, "box-1", "edge", "3", ended(three, outcome.Applied, ""))
		}, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			o := open(t, nil)
			one, two, three := must(t, o, "1"), must(t, o, "2"), must(t, o, "3")
			c.say(t, o, one, two, three)
			rows, err := later(o).Rows(context.Background())
			if got := status.Back(three, rows); got != c.want || err != nil {
				t.Errorf("back to %s, %v", got, err)
			}
		})
	}
	t.Run("nobody ran it, and there was a rollback since then", func(t *testing.T) {
		o := open(t, nil)
		one, two, three := must(t, o, "1"), must(t, o, "2"), must(t, o, "3")
		ends(t, o, "box-1", "edge", "3", ended(three, outcome.Applied, ""), ended(two, outcome.RolledBack, "gate: x"),
			ended(one, outcome.Applied, ""))
		must(t, o, "4")
		again, err := back(o, "edge", "stable") // no box has heard of it yet
		if err != nil {
			t.Fatal(err)
		}
		rows, err := later(o).Rows(context.Background())
		if got := status.Back(again, rows); got != "1" || !status.NeverRan(again, "2", rows) || err != nil {
			t.Errorf("back to %s, %v", got, err)
		}
	})
	t.Run("more was promoted than a box tells of", func(t *testing.T) {
		o := open(t, nil)
		var tells []contract.Ended
		var last contract.Pointer
		for i := range contract.MaxBefore + 5 {
			last = must(t, o, contract.Version(fmt.Sprint(i)))
			tells = append([]contract.Ended{ended(last, outcome.Applied, "")}, tells...)
		}
		tells[1].Outcome = outcome.RolledBack
		ends(t, o, "box-1", "edge", last.Payload.Current.Version, tells[:contract.MaxBefore+1]...)
		rows, err := later(o).Rows(context.Background())
		if got := status.Back(last, rows); got != tells[2].Version || err != nil {
			t.Errorf("back to %s, %v", got, err)
		}
	})
	t.Run("an old heartbeat", func(t *testing.T) { // somebody has put it back: it can't tell of what came after
		o := open(t, nil)
		one := must(t, o, "1")
		ends(t, o, "box-1", "edge", "1", ended(one, outcome.Applied, ""))
		must(t, o, "2")
		three := must(t, o, "3")
		rows, err := later(o).Rows(context.Background())
		if got := status.Back(three, rows); got != "2" || err != nil {
			t.Errorf("back to %s, %v", got, err)
		}
	})
}

// Only boxes that somebody has accepted decide whether a release counts as one to go back to.
func TestUntaken(t *testing.T) {
	o := open(t, nil)
	p := must(t, o, "1")
	untaken := func(want bool) {
		t.Helper()
		if rows, err := later(o).Rows(t.Context()); err != nil || status.Untaken(p, rows) != want {
			t.Errorf("%t, %v", !want, err)
		}
	}
	ends(t, o, "box-1", "edge", "0", ended(p, outcome.RolledBack, "gate: x"))
	untaken(false)
	if err := verb.Accept(t.Context(), later(o), map[contract.Label]contract.AcceptedBox{
		"box-1": {BoxKeys: signed.Keys("box-1")}}); err != nil {
		t.Fatal(err)
	}
	untaken(true)
	ends(t, o, "stranger", "edge", "1", ended(p, outcome.Applied, ""))
	untaken(true)
}

// Whoever waits for boxes does not wait for one that nobody has accepted.
func TestNobodyWaitsForStrangers(t *testing.T) {
	o := open(t, nil)
	p := must(t, o, "1")
	ends(t, o, "box-1", "edge", "1", ended(p, outcome.Applied, ""))
	if err := verb.Accept(t.Context(), later(o), map[contract.Label]contract.AcceptedBox{
		"box-1": {BoxKeys: signed.Keys("box-1")}}); err != nil {
		t.Fatal(err)
	}
	report(t, o, contract.Heartbeat{Label: "stranger", Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{"edge": {Channel: "stable", Running: "0"}}})
	f := &verb.Followed{Head: repo.Head{Pointer: p}}
	if verb.Poll(t.Context(), o.Repo, []*verb.Followed{f}); f.Ending != verb.EndingDone || f.Err != nil ||
		f.Tally.Done != 1 {
		t.Errorf("%+v", f)
	}
}

// A rollback without the data has failed on a box, which therefore still runs the newer release. One with the data goes
// to the same release, and covers what boxes run.
func TestRollbackAgainWithData(t *testing.T) {
	o := open(t, nil)
	for _, v := range []contract.Version{"1", "2", "3"} {
		must(t, o, v)
	}
	with := repo.Rollback{WithData: true}
	for name, c := range map[string]struct {
		how  outcome.Outcome
		row  status.Row
		r    repo.Rollback
		want contract.Version
	}{
		"it failed":       {outcome.RolledBack, status.Row{}, with, "2"},
		"without data":    {outcome.RolledBack, status.Row{}, repo.Rollback{}, "1"},
		"it went back":    {outcome.Applied, status.Row{}, with, "1"},
		"a stranger's":    {outcome.RolledBack, status.Row{New: true}, with, "1"},
		"he wants more":   {outcome.RolledBack, status.Row{}, repo.Rollback{WithData: true, To: "1"}, "1"},
		"he says it, too": {outcome.Applied, status.Row{}, repo.Rollback{WithData: true, To: "2"}, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			o := open(t, nil)
			for _, v := range []contract.Version{"1", "2", "3"} {
				must(t, o, v)
			}
			two, err := back(o, "edge", "stable")
			if err != nil {
				t.Fatal(err)
			}
			c.row.Component, c.row.Channel, c.row.Running = "edge", "stable", "3"
			c.row.Endings = []contract.Ended{ended(two, c.how, "")}
			c.r.To = c.r.Goal(two, []status.Row{c.row})
			shown, err := later(o).Head(t.Context(), edge)
			if err != nil {
				t.Fatal(err)
			}
			p, err := o.Rollback(t.Context(), shown, c.r)
			if got := p.Payload.Current.Version; got != c.want || err != nil {
				t.Errorf("it goes to %q, %v", got, err)
			}
			if left := p.Payload.WithData; c.r.WithData != slices.Contains(left, "3") {
				t.Errorf("a box that runs 3 does not get its data back: %v", left)
			}
		})
	}
	shown, err := later(o).Head(t.Context(), edge)
	if err != nil {
		t.Fatal(err)
	}
	_, err = o.Rollback(t.Context(), shown, repo.Rollback{To: "3", WithData: true}) // which boxes run
	fails(t, err, outcome.ExitUsage)
}

func TestRollbackTo(t *testing.T) {
	o := open(t, nil)
	must(t, o, "1.0")
	must(t, o, "1.1")
	must(t, o, "1.2")
	shown, err := later(o).Head(context.Background(), edge)
	if err != nil {
		t.Fatal(err)
	}
	_, err = o.Rollback(context.Background(), shown, repo.Rollback{To: "v1.0"})
	fails(t, err, outcome.ExitUsage)
	if p, err := o.Rollback(context.Background(), shown, repo.Rollback{To: "1.0"}); err != nil ||
		history(p.Pointer) != "1.0" {
		t.Errorf("%s, %v", history(p.Pointer), err)
	}
}

func TestLastUpdate(t *testing.T) {
	o := open(t, nil)
	update := func(op string, v contract.Version, components ...contract.Component) {
		t.Helper()
		for _, c := range components {
			if _, err := promote(o, c, "stable", repo.Promotion{Release: release(v), Op: op}); err != nil {
				t.Fatal(err)
			}
		}
	}
	last := func(want string) {
		t.Helper()
		all, err := later(o).LastUpdate(context.Background(), "stable")
		var got []string
		for _, s := range all {
			got = append(got, string(s.Component))
		}
		if slices.Sort(got); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q, want %q: %v", got, want, err)
		}
	}
	undo := func(c contract.Component) {
		t.Helper()
		if _, err := back(o, c, "stable"); err != nil {
			t.Fatal(err)
		}
	}
	none := func(code reason.Code) {
		t.Helper()
		all, err := later(o).LastUpdate(context.Background(), "stable")
		if failsWith(t, err, code); len(all) > 0 {
			t.Errorf("%+v", all)
		}
	}
	none(reason.NoArtifact)
	update("first", "1", "db", "edge", "hello")
	update("alone", "2", "db")
	last("db")
	update("together", "2", "edge", "hello")
	last("edge hello")
	hidden := contract.PointerKey("hello", "stable", 1) // whoever removes it must not choose what is undone
	object, err := o.Store.Get(context.Background(), hidden, contract.MaxEnvelope, "")
	if err = errors.Join(err, o.Store.Delete(context.Background(), hidden)); err != nil {
		t.Fatal(err)
	}
	none(reason.Replay)
	put(t, o, hidden, object.Data)
	undo("edge") // and then it is stopped: the rest is still to be undone
	last("hello")
	undo("hello")
	none(reason.NoArtifact)
}

func TestFrom(t *testing.T) {
	hour := time.Hour
	canary := func(t *testing.T, o *repo.Snapshot, v contract.Version) {
		t.Helper()
		if _, err := promote(o, "edge", "canary", repo.Promotion{Release: release(v)}); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		before func(t *testing.T, o *repo.Snapshot)
		later  time.Duration
		age    *time.Duration
		skip   verb.SkipCause
		fails  bool
	}{
		"at once": {func(*testing.T, *repo.Snapshot) {}, 0, nil, "", false},
		"unripe":  {func(*testing.T, *repo.Snapshot) {}, 59 * time.Minute, &hour, verb.TooYoung, false},
		"ripe":    {func(*testing.T, *repo.Snapshot) {}, hour, &hour, "", false},
		"ripe, but new to this machine": {func(t *testing.T, o *repo.Snapshot) {
			if err := os.Remove(o.Home.Path(verb.CurrentFile)); err != nil {
				t.Fatal(err)
			}
		}, hour, &hour, verb.TooYoung, false},
		"expired": {func(t *testing.T, o *repo.Snapshot) {
			life := 30 * time.Minute
			if _, err := refresh(o, "edge", "canary", &life); err != nil {
				t.Fatal(err)
			}
		}, hour, nil, "", true},
		"an old pointer": {func(t *testing.T, o *repo.Snapshot) {
			key := contract.PointerKey("edge", "canary", 1)
			old, err := o.Store.Get(context.Background(), key, contract.MaxEnvelope, "")
			if err != nil {
				t.Fatal(err)
			}
			canary(t, o, "3")
			put(t, o, key, old.Data)
		}, 0, nil, "", true},
		"the same": {func(t *testing.T, o *repo.Snapshot) { must(t, o, "2") }, 0, nil, verb.Unchanged, false},
		"promoted again": {func(t *testing.T, o *repo.Snapshot) {
			o.Now = func() time.Time { return time.Now().Add(50 * time.Minute) }
			canary(t, o, "2")
		}, hour, &hour, "", false},
		"another one": {func(t *testing.T, o *repo.Snapshot) {
			o.Now = func() time.Time { return time.Now().Add(50 * time.Minute) }
			canary(t, o, "3")
		}, hour, &hour, verb.TooYoung, false},
		"rolled back here": {func(t *testing.T, o *repo.Snapshot) {
			must(t, o, "1")
			must(t, o, "2")
			if _, err := back(o, "edge", "stable"); err != nil {
				t.Fatal(err)
			}
		}, hour, &hour, verb.RolledBack, false},
		"by a person after that": {func(t *testing.T, o *repo.Snapshot) {
			must(t, o, "1")
			must(t, o, "2")
			if _, err := back(o, "edge", "stable"); err != nil {
				t.Fatal(err)
			}
		}, 0, nil, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			o := open(t, nil)
			canary(t, o, "2")
			if _, _, err := fromCanary(t, o, &hour); err != nil { // remembers it
				t.Fatal(err)
			}
			c.before(t, o)
			o.Now = func() time.Time { return time.Now().Add(c.later) }
			if c.age != nil { // so that only its age and its history can hold it back
				healthyCanary(t, o)
			}
			version, skip, err := fromCanary(t, o, c.age)
			if skip.Cause != c.skip || (err != nil) != c.fails || (version == "") != (c.fails || c.skip != "") {
				t.Errorf("%s, %q, %v", version, skip.Text, err)
			}
			if c.fails {
				worded(t, err)
			} else if c.skip != "" {
				worded(t, skip.Text)
			}
		})
	}
}

// cutOff is a store whose heartbeats break off.
type cutOff struct{ store.Store }

func (c cutOff) Get(ctx context.Context, key string, limit int64, unless string) (store.Object, error) {
	if strings.HasPrefix(key, contract.StatusPrefix) {
		return store.Object{}, store.ErrTransient
	}
	return c.Store.Get(ctx, key, limit, unless)
}

// A bad line is not taken for a box that did nothing.
func TestHeartbeatsThatBreakOff(t *testing.T) {
	o := open(t, nil)
	ends(t, o, "box-1", "edge", "1", ended(must(t, o, "1"), outcome.Applied, ""))
	o.Store = cutOff{o.Store}
	_, err := verb.History(t.Context(), later(o), "edge", "")
	fails(t, err, outcome.ExitFailed)
}
