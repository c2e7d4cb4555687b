package verb_test

import (
	"slices"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
)

// While one operator is asked, another replaces the machine under that name, and accepts one more box.
func TestForgetReadsTheBoxesAgainAfterItsQuestion(t *testing.T) {
	site := newMishapSite(t)
	site.acceptBox("shop")
	colleague := site.colleague()
	plan, err := verb.Forget{Label: "shop"}.Plan(t.Context(), site.snapshot())
	site.check(err)

	faster, err := verb.Forget{Label: "shop"}.Plan(t.Context(), colleague.snapshot())
	site.check(err)
	site.check(faster.Commit(t.Context()))
	colleague.acceptBox("shop")
	colleague.acceptBox("depot")
	before, err := colleague.snapshot().Roster(t.Context())
	site.check(err)

	site.check(plan.Commit(t.Context()))
	after, err := colleague.snapshot().Roster(t.Context())
	site.check(err)
	if accepted := verb.Labels(after.Payload.Boxes); !slices.Equal(accepted, []contract.Label{"depot"}) {
		t.Errorf("accepted boxes: %q", accepted)
	}
	if _, revoked := after.Payload.Forgotten[before.Payload.Boxes["shop"].Digest()]; !revoked {
		t.Error("the keys that had the name at the commit are not revoked")
	}
}
