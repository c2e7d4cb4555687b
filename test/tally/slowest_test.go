package main

import (
	"strings"
	"testing"
	"time"
)

func TestStopwatch(t *testing.T) {
	s := stopwatch{began: map[test]time.Time{}}
	for _, e := range []struct {
		second       int64
		action, test string
		elapsed      float64
	}{
		{0, "run", "TestWaitsForItsTurn", 0},
		{0, "pause", "TestWaitsForItsTurn", 0},
		{0, "run", "TestTable", 0},
		{0, "run", "TestTable/parallel_row", 0},
		{9, "pass", "TestTable/parallel_row", 9},
		{9, "pass", "TestTable", 0},
		{9, "cont", "TestWaitsForItsTurn", 0},
		{9, "run", "TestFails", 0},
		{11, "pass", "TestWaitsForItsTurn", 2},
		{12, "fail", "TestFails", 3},
		{12, "fail", "", 12.5},
	} {
		s.note(event{Time: time.Unix(e.second, 0), Action: e.action, Package: "p", Test: e.test, Elapsed: e.elapsed})
	}
	const want = `the slowest packages:
   12.5s p
the slowest tests:
    9.0s p TestTable
    3.0s p TestFails
    2.0s p TestWaitsForItsTurn
`
	if got := s.report(); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

func TestSlowestKeepsToItsLimit(t *testing.T) {
	got := slowest("tests", []timing{{"quick", time.Second}, {"slow", time.Minute}}, 1)
	if strings.Contains(got, "quick") || !strings.Contains(got, "60.0s slow") {
		t.Error(got)
	}
}
