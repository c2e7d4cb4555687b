package phrase

import (
	"testing"
	"time"
)

func TestWhen(t *testing.T) {
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	for want, d := range map[string]time.Duration{"now": 0, "45s ago": -45 * time.Second, "1m ago": -80 * time.Second,
		"3m ago": -150 * time.Second, "in 3h": 3*time.Hour + time.Minute, "in 1h": time.Hour - time.Second,
		"2d ago": -47 * time.Hour, "400d ago": -400 * 24 * time.Hour} {
		if got := When(now.Add(d), now); got != want {
			t.Errorf("%s: %s, want %s", d, got, want)
		}
	}
	if got := When(time.Time{}, now); got != "never" {
		t.Error(got)
	}
	for want, d := range map[string]time.Duration{"30s": 30 * time.Second, "10m": 10 * time.Minute, "1h": time.Hour,
		"1h10m": 70 * time.Minute, "1m30s": 90 * time.Second, "10h0m5s": 10*time.Hour + 5*time.Second, "0s": 0} {
		if got := Exact(d); got != want {
			t.Errorf("%s: %s, want %s", d, got, want)
		}
	}
}
