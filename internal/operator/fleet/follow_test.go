package fleet

import (
	"os"
	"strings"
	"testing"
	"time"

	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A folder that is not mounted for a while is missing, or empty.
func TestFollowOutlastsAStoreThatIsAway(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	p.runs("a", statuses{"shop": {}})
	shown, _ := p.look("shop")
	f := &Followed{Shown: shown}
	look := func(f *Followed, over bool) {
		t.Helper()
		rows, err := p.Status(t.Context())
		if p.Operator.look(t.Context(), f, rows, err, 1); f.Over != over {
			t.Fatalf("over: %t, with %v", f.Over, f.Err)
		}
	}
	look(f, false)
	folder := strings.TrimPrefix(p.Store.String(), "file://")
	p.must(os.Rename(folder, folder+".away"))
	look(f, false)
	look(&Followed{Shown: shown}, true) // it never could be read
	p.must(os.Mkdir(folder, 0o755))
	look(f, false)
	p.must(os.RemoveAll(folder))
	p.must(os.Rename(folder+".away", folder))
	p.runs("a", statuses{"shop": {Running: "1"}})
	if look(f, true); f.Err != nil || f.Tally.Done != 1 {
		t.Errorf("%s, %v", f.Tally, f.Err)
	}
}

func TestNoEstimateForABoxThatIsBlocked(t *testing.T) {
	p := pointerAt("hello", looked-5)
	for why, estimated := range map[reason.Text]bool{"": true, "window: x": false, "needs: x": false} {
		c := running(p, "1")
		if why != "" {
			c = c.ended(outcome.Deferred, why, looked-2)
		}
		_, r := rowsOf(c)
		if left := tallyOf([]Row{r}, *p, nil).Remaining(*p, time.Unix(looked, 0)); left > 0 != estimated {
			t.Errorf("%q: %s left", why, left)
		}
	}
}

// No reason code says of a box that another promote has taken the place of this one.
func TestFollowNamesNoCodeForAnotherPromote(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	shown, _ := p.look("box")
	p.set("", "SLUICE_RATE=100000")
	f := &Followed{Shown: shown}
	if p.Follow(t.Context(), []*Followed{f}, 0, func() {}); f.Err == nil || outcome.CodeOf(f.Err) != "" {
		t.Error(f.Err)
	}
}
