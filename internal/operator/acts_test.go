package operator

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/verb"
	"sluice/internal/store"
	"sluice/internal/trust"
)

func forgot(label contract.Label) contract.Act {
	return contract.Act{Kind: contract.ActBoxForgotten, Names: []contract.Label{label}}
}

// stranger returns the repo of a machine that remembers nothing.
func (f *fleet) stranger() *repo.Repo {
	r := *f.Repo
	r.Home = &profile.Home{Deployment: f.Home.Deployment}
	return &r
}

// expectActs checks the history that a machine shows, by the first name of each act, or else its kind.
func (f *fleet) expectActs(r *repo.Repo, want string) {
	f.Helper()
	s, err := r.Snapshot(f.Context())
	f.must(err)
	acts, err := verb.Acts(f.Context(), s)
	f.must(err)
	var got []string
	for _, act := range acts {
		got = append(got, string(append(act.Names, contract.Label(act.Kind))[0]))
	}
	f.expectEqual("acts", strings.Join(got, " "), want)
}

func (f *fleet) storedActs() []byte {
	f.Helper()
	object, err := f.Store.Get(f.Context(), contract.ActsKey, contract.MaxActsSize, "")
	f.must(err)
	return object.Data
}

func TestEachActIsRecorded(t *testing.T) {
	f, _ := underway(t)
	ctx := f.Context()
	for _, request := range []verb.Token{{Label: "eve", Role: contract.RoleOwner},
		{Label: "ci", Role: contract.RoleBuild, Only: []contract.Target{shopTarget}},
		{Label: "box-9"}, {Label: "box-9", Deny: true}, {Label: "box-9", Allow: true}} {
		plan, err := request.PlanForBox(ctx, f.Home, f.Store)
		if request.Role != "" {
			plan, err = request.PlanForUser(ctx, f.Home)
		}
		f.must(err)
		plan.History = f.Repo
		_, err = plan.Commit(ctx, f.Now())
		f.must(err)
	}
	f.must(forget(ctx, f.Snapshot, "eve"))
	for _, action := range []verb.SteerAction{verb.Pause, verb.Continue, verb.SkipWaves} {
		f.steered(action)
	}
	f.enroll("new-1", "new-2")
	accept, err := verb.AcceptBoxes{}.Plan(ctx, f.snapshot())
	f.must(err)
	_, err = accept.Commit(ctx)
	f.must(err)
	f.must(forget(ctx, f.Snapshot, "new-1"))

	keyless := f.stranger()
	keyless.Keys = nil
	s, err := keyless.Snapshot(ctx)
	f.must(err)
	acts, err := verb.Acts(ctx, s)
	f.must(err)
	var said []string
	for _, act := range acts {
		said = append(said, fmt.Sprintf("%s: %s %s", act.Kind, act.By, act.Describe()))
	}
	worded(t, strings.Join(said, "\n"))
}

func TestTheStoreLiesAboutActs(t *testing.T) {
	forged := func(f *fleet, edit func(*contract.Acts)) []byte {
		list, err := f.Trust.Acts(f.storedActs())
		f.must(err)
		list.Payload.Acts[0].Names[0] = "forged"
		edit(&list)
		return list.Encode()
	}
	for name, c := range map[string]struct {
		lie  func(f *fleet, old []byte)
		want string
	}{
		"removed":  {func(f *fleet, _ []byte) { f.must(f.Store.Delete(f.Context(), contract.ActsKey)) }, "one two"},
		"replayed": {func(f *fleet, old []byte) { put(f.T, f.Snapshot, contract.ActsKey, old) }, "one two"},
		"a colleague goes on from an old list": {func(f *fleet, old []byte) {
			put(f.T, f.Snapshot, contract.ActsKey, old)
			f.stranger().Record(f.Context(), forgot("other"))
		}, "one two other"},
		"signed by another key": {func(f *fleet, _ []byte) {
			list := forged(f, func(*contract.Acts) {})
			put(f.T, f.Snapshot, contract.ActsKey, trust.Sign(contract.ActsLadder, list, seeded(9)).Encode())
		}, "one two"},
		"of another deployment": {func(f *fleet, _ []byte) {
			list := forged(f, func(list *contract.Acts) { list.Deployment = contract.NewDeploymentID() })
			put(f.T, f.Snapshot, contract.ActsKey, trust.Sign(contract.ActsLadder, list, key).Encode())
		}, "one two"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 0)
			f.Record(f.Context(), forgot("one"))
			old := f.storedActs()
			f.Record(f.Context(), forgot("two"))
			c.lie(f, old)
			f.expectActs(f.Repo, c.want)
			f.expectActs(f.Repo, c.want) // the first look has not made the lie this machine's own
			f.expectEqual("notices", len(f.notices), 2)
			f.Record(f.Context(), forgot("three"))
			f.notices = nil
			f.expectActs(f.stranger(), c.want+" three")
			f.expectActs(f.Repo, c.want+" three")
			f.expectNotices(0)
		})
	}
}

func TestAFloodPushesOutOnlyItsKind(t *testing.T) {
	f := newFleet(t, 0)
	f.Record(f.Context(), forgot("one"), contract.Act{Kind: contract.ActBoxToken, Names: []contract.Label{"first"}})
	var flood []contract.Act
	for number := range contract.MaxActsOfKind {
		flood = append(flood, contract.Act{Kind: contract.ActBoxToken,
			Names: slices.Repeat([]contract.Label{contract.Label(fmt.Sprint("box-", number))}, contract.MaxActNames+3)})
	}
	f.stranger().Record(f.Context(), flood...)
	acts, err := f.snapshot().Acts(f.Context())
	f.must(err)
	if len(acts) != contract.MaxActsOfKind+1 || acts[0].Kind != contract.ActBoxForgotten || acts[1].More != 3 {
		t.Errorf("%d acts, from %+v", len(acts), acts[:min(2, len(acts))])
	}
	f.expectNotices(0) // what was pushed out is not hidden
}

func TestActsAtTheSameTime(t *testing.T) {
	f := newFleet(t, 0)
	const operators = 8
	var all sync.WaitGroup
	for number := range operators {
		r := f.stranger().WithNotice(func(text string) { t.Error(text) })
		all.Go(func() { r.Record(t.Context(), forgot(contract.Label(fmt.Sprint("box-", number)))) })
	}
	all.Wait()
	acts, err := f.snapshot().Acts(f.Context())
	f.must(err)
	f.expectEqual("acts", len(acts), operators)
}

// withoutHistory is a store whose policy does not allow the list of acts.
type withoutHistory struct{ store.Store }

func (s withoutHistory) Put(ctx context.Context, key string, body io.ReadSeeker, size int64,
	condition store.Condition) (string, error) {
	if key == contract.ActsKey {
		return "", store.ErrDenied
	}
	return s.Store.Put(ctx, key, body, size, condition)
}

func TestAnActThatCannotBeRecordedIsDone(t *testing.T) {
	f, _ := underway(t)
	f.Store = withoutHistory{f.Store}
	f.notices = nil
	if !f.steered(verb.Pause).Rollout().Paused() {
		t.Error("it is not paused")
	}
	f.expectNotices(1)
}

func TestAListThatIsTooNewStays(t *testing.T) {
	f := newFleet(t, 0)
	list := contract.Acts{Envelope: contract.One, Deployment: f.Trust.Document.Deployment,
		PromotedAt: contract.At(f.Now()), Payload: contract.ActsPayload{Schema: contract.Step{Major: 1, Minor: 1}}}
	newer := trust.Sign(contract.ActsLadder, list.Encode(), key).Encode()
	put(t, f.Snapshot, contract.ActsKey, newer)
	f.Record(f.Context(), forgot("one"))
	f.expectNotices(1)
	f.expectEqual("the list", string(f.storedActs()), string(newer))
}

func TestActsOutliveTheirKey(t *testing.T) {
	f := newFleet(t, 0)
	f.Record(f.Context(), forgot("one"))
	thief := f.stranger()
	thief.Now = func() time.Time { return time.Now().Add(24 * time.Hour) }
	thief.Record(f.Context(), forgot("tomorrow"))
	alice := seeded(3)
	path := filepath.Join(t.TempDir(), "trust.json")
	edited(t, f.Snapshot, path, rotate.AddKey(public(alice), rotate.Families),
		rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
	for range 2 { // as after an interrupted run
		p, err := prepare(f.Snapshot, handed(t, path, key, alice), alice)
		f.must(err)
		p.Notice = f.Notice
		f.must(p.Publish(f.Context()))
	}
	f.expectActs(f.stranger(), "one trust-published")
	f.expectActs(f.Repo, "one trust-published")
	f.expectNotices(0)
}

// A released command signs no acts again when it changes the keys.
func TestActsOutliveAKeyThatAnotherCommandRemoves(t *testing.T) {
	f := newFleet(t, 0)
	f.Record(f.Context(), forgot("one"))
	before := f.Store
	f.Store = withoutHistory{before}
	f.rotate()
	f.Store = before
	f.Record(f.Context(), forgot("two"))
	f.expectActs(f.stranger(), "one two")
}

func TestActsAreRestored(t *testing.T) {
	f := newFleet(t, 0)
	restore := func() {
		plan, err := verb.Restore{Home: f.Home, Store: f.Store}.Plan(f.Context())
		f.must(err)
		f.must(plan.Commit(f.Context(), verb.NoProgress{}))
	}
	f.Record(f.Context(), forgot("one"))
	f.must(f.Store.Delete(f.Context(), contract.ActsKey))
	restore()
	f.stranger().Record(f.Context(), forgot("two"))
	restore() // which must not put an older list back
	f.expectActs(f.stranger(), "one two")
}
