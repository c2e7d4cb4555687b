package verb_test

import (
	"maps"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/test/golden"
	"sluice/test/signed"
)

func TestAcceptByFingerprint(t *testing.T) {
	site := newMishapSite(t)
	seed := site.home.Deployment.Enrolment
	accept := func(fingerprint string, labels ...contract.Label) error {
		plan, err := verb.AcceptBoxes{Labels: labels, Fingerprint: &fingerprint}.Plan(t.Context(), site.snapshot())
		if err == nil && len(plan.Boxes) > 0 {
			_, err = plan.Commit(t.Context())
		}
		return err
	}
	site.enrollWith(seed, "a", "stable")
	site.enrollWith(seed, "b", "stable")
	right, other := signed.Keys("a").Fingerprint(), signed.Keys("b").Fingerprint()
	refuses := func(name string, exit int, fingerprint string, labels ...contract.Label) {
		t.Run(name, func(t *testing.T) {
			before := site.objects("")
			err := accept(fingerprint, labels...)
			golden.Refusal(t, err, true)
			if outcome.Exit(err) != exit || !maps.Equal(before, site.objects("")) {
				t.Errorf("exit status %d, or the store has changed: %v", outcome.Exit(err), err)
			}
		})
	}
	refuses("no label", 2, right)
	refuses("two labels", 2, right, "a", "b")
	refuses("empty", 2, "", "a")
	refuses("a part of it", 2, right[:31], "a")
	refuses("no such box", 2, right, "nobody")
	refuses("that of another box", 78, other, "a")

	site.check(accept(right, "a"))
	site.wantNew("b")
	refuses("accepted with another", 78, other, "a")
	for _, kind := range []string{"stable", "vault"} { // nor does it vouch for another kind
		site.enrollWith(seed, "a", kind)
		before := site.objects("")
		if err := accept(right, "a"); err != nil || !maps.Equal(before, site.objects("")) {
			t.Errorf("once more, as a box of kind %s: the store has changed, or: %v", kind, err)
		}
	}

	site.check(site.store.Delete(t.Context(), contract.StatusKey("b")))
	site.check(accept(other, "b"))
	site.enrollWith(seed, "b", "stable")
	site.check(accept(other, "b"))
	if roster, err := site.snapshot().Roster(t.Context()); err != nil || roster.Payload.Boxes["b"].Kind != "stable" {
		t.Errorf("a box that was accepted before its first heartbeat has no kind: %v", err)
	}
}
