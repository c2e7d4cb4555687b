package fleet

import (
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/operator/repo"
)

// While the store hangs, the first who asks waits a while, and nobody else. None gets the old reading as a new one.
func TestAStoreThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := make(chan struct{})
		defer close(hangs)
		o := &Observer{last: &Reading{}, Open: func() (*repo.Repo, error) {
			<-hangs
			return nil, ErrSlow
		}}
		for _, most := range []time.Duration{patience, 0} {
			began := time.Now()
			reading, err := o.Reading(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if health, _ := reading.Summary(); health != Trouble || reading.WhyStale() == "" || time.Since(began) > most {
				t.Errorf("%s, after %s", health, time.Since(began))
			}
		}
	})
}
