package verb_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/verb"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/golden"
	"sluice/test/signed"
)

// enrollWith reports as a box that was enrolled with the seed of a deployment file.
func (site *mishapSite) enrollWith(seed []byte, label contract.Label, kind string) {
	site.Helper()
	beat := contract.Heartbeat{Schema: contract.One, Deployment: site.snapshot().Trust.Document.Deployment, Label: label,
		Platform: contract.Here(), At: contract.At(time.Now()), Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: kind}}}
	for key, data := range signed.Report(seed, beat) {
		_, err := store.PutBytes(site.Context(), site.store, key, data, store.Condition{})
		site.check(err)
	}
}

// draftEnrolmentKey returns a signed draft with a new enrolment key.
func (site *mishapSite) draftEnrolmentKey() rotate.Draft {
	site.Helper()
	s := site.snapshot()
	draft := rotate.NewDraft(s.Trust)
	site.check(rotate.Edit(site.Context(), s, &draft, rotate.ReplaceEnrolment(site.Context(), site.home)))
	site.check(draft.Sign(site.key))
	return draft
}

// prepare is a new run of `sluice trust publish`, up to its question.
func (site *mishapSite) prepare(draft rotate.Draft, s store.Store) (*rotate.Publication, error) {
	site.Helper()
	site.reopenHome()
	snapshot, err := repo.Open(site.Context(), site.home, s, site.key)
	site.check(err)
	return rotate.Prepare(site.Context(), snapshot, draft, false)
}

func (site *mishapSite) publish(draft rotate.Draft) *rotate.Publication {
	site.Helper()
	publication, err := site.prepare(draft, site.store)
	site.check(err)
	site.check(publication.Publish(site.Context()))
	return publication
}

func (site *mishapSite) reopenHome() {
	site.Helper()
	var err error
	site.home, err = profile.Open(site.home.Dir)
	site.check(err)
}

func (site *mishapSite) wantNew(want ...contract.Label) {
	site.Helper()
	boxes, err := site.snapshot().NewEnrolments(site.Context())
	site.check(err)
	if got := slices.Sorted(maps.Keys(boxes)); !slices.Equal(got, want) {
		site.Fatalf("new boxes: %v, want %v", got, want)
	}
	for label, keys := range boxes {
		if !keys.Equal(signed.Keys(label)) {
			site.Fatalf("%s has other keys", label)
		}
	}
}

func TestAnInterruptedChangeOfTheEnrolmentKeyRunsAgain(t *testing.T) {
	for writes, done := int64(0), false; !done; writes++ {
		site := newMishapSite(t)
		old := site.home.Deployment.Enrolment
		for _, label := range []contract.Label{"accepted", "new-1", "new-2"} {
			site.enrollWith(old, label, "stable")
		}
		site.check(verb.Accept(t.Context(), site.snapshot(),
			map[contract.Label]contract.AcceptedBox{"accepted": {BoxKeys: signed.Keys("accepted"), Kind: "stable"}}))
		draft := site.draftEnrolmentKey()
		site.draftEnrolmentKey() // the first is with those who sign

		failing := &failingStore{Store: site.store}
		failing.writes.Store(writes)
		publication, err := site.prepare(draft, failing)
		site.check(err)
		if named := slices.Sorted(maps.Keys(publication.NewBoxes)); !slices.Equal(named, []contract.Label{"new-1", "new-2"}) {
			t.Fatalf("the plan names %v", named)
		}
		done = publication.Publish(t.Context()) == nil
		if again := site.publish(draft); done && len(again.NewBoxes) > 0 {
			t.Fatalf("after %d writes, it has succeeded and left %v", writes, again.NewBoxes)
		}

		site.reopenHome()
		site.enrollWith(old, "thief", "stable")
		site.enrollWith(site.home.Deployment.Enrolment, "new-3", "stable")
		site.wantNew("new-1", "new-2", "new-3")
		site.checkingBox().accept("hello")
	}
}

// The document is published, and the deployment file has the old key: the command was killed between the two, or
// another one has written the file meanwhile.
func TestTheNewEnrolmentKeyIsNeverLost(t *testing.T) {
	site := newMishapSite(t)
	old := site.home.Deployment
	site.publish(site.draftEnrolmentKey())
	seed := site.home.Deployment.Enrolment
	site.check(site.home.Save(old))
	site.check(site.snapshot().SignEnrolments(t.Context(), map[contract.Label]contract.BoxKeys{"a": signed.Keys("a")}))
	site.wantNew("a")
	site.check(verb.Renew(t.Context(), site.store, site.home, site.home.Deployment))
	if site.reopenHome(); !bytes.Equal(site.home.Deployment.Enrolment, seed) || bytes.Equal(seed, old.Enrolment) {
		t.Error("the deployment file does not have the new key")
	}
	if site.publish(site.draftEnrolmentKey()); bytes.Equal(site.home.Deployment.Enrolment, seed) {
		t.Error("the next change has made the same key")
	}
}

func TestOnlyTheEnrolmentsOfThePlanAreSignedAgain(t *testing.T) {
	site := newMishapSite(t)
	old := site.home.Deployment.Enrolment
	site.enrollWith(old, "stays", "stable")
	site.enrollWith(old, "forgotten", "stable")
	draft := site.draftEnrolmentKey()
	publication, err := site.prepare(draft, site.store)
	site.check(err)
	site.enrollWith(old, "late", "stable")
	site.check(site.store.Delete(t.Context(), contract.EnrolmentKey("forgotten")))
	site.check(publication.Publish(t.Context()))
	site.wantNew("stays")
	site.publish(draft)
	site.wantNew("late", "stays")
}

// After a theft of the whole machine, one document replaces both keys.
func TestBothKeysAreReplacedAtOnce(t *testing.T) {
	site := newMishapSite(t)
	site.enrollWith(site.home.Deployment.Enrolment, "accepted", "stable")
	site.enrollWith(site.home.Deployment.Enrolment, "new", "stable")
	site.check(verb.Accept(t.Context(), site.snapshot(),
		map[contract.Label]contract.AcceptedBox{"accepted": {BoxKeys: signed.Keys("accepted"), Kind: "stable"}}))
	draft := site.draftEnrolmentKey()
	public, private, err := ed25519.GenerateKey(nil)
	site.check(err)
	s := site.snapshot()
	site.check(rotate.Edit(t.Context(), s, &draft, rotate.AddKey(public, rotate.Families)))
	site.check(rotate.Edit(t.Context(), s, &draft,
		rotate.RemoveKey(trust.KeyID(site.key.Public().(ed25519.PublicKey)), rotate.Families)))
	site.check(draft.SignAfter(s.Trust, []ed25519.PrivateKey{site.key, private}))
	site.key = private
	site.publish(draft)
	site.wantNew("new")
	if again := site.publish(draft); len(again.NewBoxes) > 0 {
		t.Errorf("a second run takes %v for new", again.NewBoxes)
	}
}

func TestAColleagueHasTheOldEnrolmentKey(t *testing.T) {
	site := newMishapSite(t)
	site.enrollWith(site.home.Deployment.Enrolment, "new", "stable")
	colleague := site.colleague()
	draft := site.draftEnrolmentKey()
	_, err := colleague.prepare(draft, site.store)
	golden.Refusal(t, err, true)

	site.publish(draft)
	colleague.wantNew("new")
	if again := colleague.publish(draft); len(again.Skipped) != 1 {
		t.Errorf("skipped: %v", again.Skipped)
	}
	err = colleague.snapshot().SignEnrolments(t.Context(), map[contract.Label]contract.BoxKeys{"a": signed.Keys("a")})
	if !errors.Is(err, profile.ErrEnrolmentReplaced) {
		t.Errorf("it signs with the old key: %v", err)
	}
	site.check(verb.Renew(t.Context(), site.store, colleague.home, colleague.home.Deployment))

	site.emptyStore()
	if plan := colleague.restore(); !slices.Equal(plan.LostBoxes, []contract.Label{"new"}) {
		t.Errorf("lost: %v", plan.LostBoxes)
	}
	_, err = verb.Join{Deployment: site.home.Deployment}.TakeEnrolment(t.Context(), colleague.home, site.store)
	site.check(err)
	colleague.restore()
	site.wantNew("new")
}
