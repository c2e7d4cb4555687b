package contract

import (
	"strings"
	"testing"
	"time"
)

func TestSpreadOffset(t *testing.T) {
	at := func(s time.Duration) Time {
		return At(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).Add(s * time.Second))
	}
	counts := [4]int{}
	for i := range 4000 {
		label := Label("box" + strings.Repeat("x", i%50) + string(rune('a'+i/50%26)) + string(rune('a'+i/1300)))
		d := SpreadOffset(4*time.Minute, label, "edge", at(1))
		if d < 0 || d >= 4*time.Minute {
			t.Fatalf("%s waits %s", label, d)
		}
		counts[d/time.Minute]++
	}
	for i, n := range counts {
		if n < 800 || n > 1200 {
			t.Errorf("%d of 4000 boxes in minute %d", n, i)
		}
	}
	if SpreadOffset(time.Hour, "a", "edge", at(1)) == SpreadOffset(time.Hour, "a", "edge", at(2)) {
		t.Error("the same place in two promotes")
	}
	// An operator prints the plan before the boxes act on it: this figure is a
	if got := SpreadOffset(time.Hour, "a", "edge", at(1)); got != 2562995510500 {
		t.Errorf("box a waits %d, not what it always waited", got)
	}
	if SpreadOffset(0, "a", "edge", at(1)) != 0 {
		t.Error("waits without a spread")
	}
}
