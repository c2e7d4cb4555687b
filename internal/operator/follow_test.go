package operator

import (
	"os"
	"strings"
	"testing"

	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
)

// A folder that is not mounted for a while is missing, or empty.
func TestFollowOutlastsAStoreThatIsAway(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	p.runs("a", statuses{"shop": {}})
	shown, _ := p.look("shop")
	f := &verb.Followed{Head: shown, HaltAfter: 1}
	look := func(f *verb.Followed, want verb.Ending) {
		t.Helper()
		if verb.Poll(t.Context(), p.Repo, []*verb.Followed{f}); f.Ending != want {
			t.Fatalf("it has ended %q, with %v; want %q", f.Ending, f.Err, want)
		}
	}
	look(f, "")
	folder := strings.TrimPrefix(p.Store.String(), "file://")
	p.must(os.Rename(folder, folder+".away"))
	look(f, "")
	look(&verb.Followed{Head: shown}, verb.EndingUnknown) // it never could be read
	p.must(os.Mkdir(folder, 0o755))
	look(f, "")
	p.must(os.RemoveAll(folder))
	p.must(os.Rename(folder+".away", folder))
	p.runs("a", statuses{"shop": {Running: "1"}})
	if look(f, verb.EndingDone); f.Err != nil || f.Tally.Done != 1 {
		t.Errorf("%s, %v", f.Tally, f.Err)
	}
}

// No reason code says of a box that another promote has taken the place of this one.
func TestFollowNamesNoCodeForAnotherPromote(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	shown, _ := p.look("box")
	p.set("", "SLUICE_RATE=100000")
	f := &verb.Followed{Head: shown}
	verb.Follow(t.Context(), p.Repo, []*verb.Followed{f}, patient, unobserved)
	if f.Ending != verb.EndingSuperseded || f.Err == nil || outcome.CodeOf(f.Err) != "" {
		t.Error(f.Err)
	}
}
