package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// How many of the slowest are printed.
const (
	slowestPackages = 5
	slowestTests    = 15
)

// A stopwatch times packages, and tests together with their subtests. The runner's own figure for a test leaves out
// the subtests that run in parallel, which is where most of the time goes.
type stopwatch struct {
	began           map[test]time.Time
	packages, tests []timing
}

type timing struct {
	name string
	took time.Duration
}

func (s *stopwatch) note(e event) {
	if strings.Contains(e.Test, "/") {
		return
	}
	id := test{e.Package, e.Test}
	switch e.Action {
	case "run", "cont": // a parallel test starts when it gets its turn
		s.began[id] = e.Time
	case "pass", "fail":
		if e.Test == "" {
			s.packages = append(s.packages, timing{e.Package, time.Duration(e.Elapsed * float64(time.Second))})
		} else {
			s.tests = append(s.tests, timing{e.Package + " " + e.Test, e.Time.Sub(s.began[id])})
		}
	}
}

// report lists the slowest packages and tests.
func (s *stopwatch) report() string {
	return slowest("packages", s.packages, slowestPackages) + slowest("tests", s.tests, slowestTests)
}

func slowest(kind string, timings []timing, limit int) string {
	if len(timings) == 0 {
		return ""
	}
	slices.SortStableFunc(timings, func(a, b timing) int { return cmp.Compare(b.took, a.took) })
	var out strings.Builder
	fmt.Fprintf(&out, "the slowest %s:\n", kind)
	for _, t := range timings[:min(limit, len(timings))] {
		fmt.Fprintf(&out, "%7.1fs %s\n", t.took.Seconds(), t.name)
	}
	return out.String()
}
