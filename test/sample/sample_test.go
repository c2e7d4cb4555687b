package sample

import (
	"slices"
	"testing"
)

func TestPoints(t *testing.T) {
	for name, c := range map[string]struct {
		exhaustive string
		turn       int
		want       []int
	}{
		"the first turn":  {"", 0, []int{1, 4, 7}},
		"the next turn":   {"", 1, []int{2, 5}},
		"the next round":  {"", 5, []int{3, 6}},
		"make exhaustive": {"1", 2, []int{1, 2, 3, 4, 5, 6, 7}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("EXHAUSTIVE", c.exhaustive)
			if got := slices.Collect(Points(7, 3, c.turn)); !slices.Equal(got, c.want) {
				t.Errorf("%v, want %v", got, c.want)
			}
		})
	}
}
