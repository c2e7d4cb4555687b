package status

import (
	"testing"
	"time"

	"sluice/internal/outcome"
	"sluice/internal/reason"
)

func TestNoEstimateForABoxThatIsBlocked(t *testing.T) {
	p := pointerAt("hello", looked-5)
	for why, estimated := range map[reason.Text]bool{"": true, "window: x": false, "needs: x": false} {
		c := running(p, "1")
		if why != "" {
			c = c.ended(outcome.Deferred, why, looked-2)
		}
		_, r := rowsOf(c)
		if left := TallyOf([]Row{r}, *p, nil).Remaining(*p, time.Unix(looked, 0)); left > 0 != estimated {
			t.Errorf("%q: %s left", why, left)
		}
	}
}
