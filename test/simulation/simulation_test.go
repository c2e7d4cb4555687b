package simulation

import (
	"fmt"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/waves"
)

func troubled(seed uint64) Scenario {
	policy := waves.DefaultPolicy()
	policy.Bake = contract.Duration(10 * time.Minute)
	return Scenario{Seed: seed, Boxes: 10_000, Policy: policy, Spread: 5 * time.Minute, Tick: time.Minute,
		Looks: 3, Limit: 36 * time.Hour, Off: 0.1, Slow: 0.2, Windowed: 0.2}
}

func TestGoodReleaseEnds(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := troubled(seed)
			r := s.Play()
			total := 0
			for wave, began := range r.Began {
				total += began
				if wave > 0 && r.First[wave] < r.First[wave-1]+time.Duration(s.Policy.Bake) {
					t.Errorf("wave %d began at %s, and the one before at %s", wave+1, r.First[wave], r.First[wave-1])
				}
			}
			if total != s.Boxes || r.Stopped != 0 || r.Began[0] != 1 || r.Began[1] < 900 || r.Began[1] > 1100 {
				t.Errorf("the waves reached %v boxes, and it stopped at %s", r.Began, r.Stopped)
			}
		})
	}
}

func TestBadReleaseStops(t *testing.T) {
	for bad := range 3 {
		for name, after := range map[string]time.Duration{"its gate": 0, "its bake": 8 * time.Minute} {
			t.Run(fmt.Sprintf("wave %d fails %s", bad+1, name), func(t *testing.T) {
				s := troubled(uint64(bad))
				s.Limit = 8 * time.Hour
				s.Fails = func(wave int) time.Duration {
					if wave < bad { // it fails only under load, say
						return -1
					}
					return after
				}
				r := s.Play()
				if r.Stopped == 0 || r.Began[bad] == 0 || r.Last > r.Stopped {
					t.Errorf("it stopped at %s, and the last box began at %s: %v", r.Stopped, r.Last, r.Began)
				}
				for wave := bad + 1; wave < len(r.Began); wave++ {
					if r.Began[wave] > 0 {
						t.Errorf("it has reached %d boxes of wave %d", r.Began[wave], wave+1)
					}
				}
			})
		}
	}
}

// A bucket charges for each request.
func TestRequestsOfARollout(t *testing.T) {
	s := Scenario{Boxes: 10_000, Policy: waves.DefaultPolicy(), Spread: 5 * time.Minute, Tick: 2 * time.Second,
		Looks: 12, Limit: time.Hour}
	if r := s.Play(); r.Last > 30*time.Minute || r.Dollars() > 1 {
		t.Errorf("it took %s, %d reads and %d writes: $%.2f", r.Last, r.Reads, r.Writes, r.Dollars())
	}
}
