package graph

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"sluice/internal/contract"
)

// A box simulates what a build made of one: nodes that vanish, are changed by somebody, and come
// up again or do not.
type box struct {
	t     *rapid.T
	nodes []Node
	lost  map[Ref]Answer // how a node is seen that is not there
	stuck map[Ref]int    // how often it will fail to come up
	clock time.Time
	ups   map[Ref][]time.Time
	dag   *Dag
	known map[Ref]Memory
}

func pauseOf(tries int) time.Duration { return min(5*time.Second<<min(tries, 20), time.Hour) }

func newKept(t *rapid.T) *box {
	b := &box{t: t, lost: map[Ref]Answer{}, stuck: map[Ref]int{}, clock: time.Unix(1e9, 0), ups: map[Ref][]time.Time{}}
	for s := range rapid.IntRange(1, 12).Draw(t, "nodes") {
		n := Node{Ref: Ref(fmt.Sprint("n", s)), Step: s, Runs: rapid.Bool().Draw(t, "runs")}
		for before := range s {
			switch rapid.IntRange(0, 5).Draw(t, "needs") {
			case 0:
				n.Needs = append(n.Needs, Ref(fmt.Sprint("n", before)))
			case 1:
				n.Needs, n.Reads = append(n.Needs, Ref(fmt.Sprint("n", before))), append(n.Reads, Ref(fmt.Sprint("n", before)))
			}
		}
		n.Check = func(context.Context) Check { return Check{Answer: b.lost[n.Ref], Text: "x"} }
		n.Up = func(context.Context) error { return b.up(n) }
		b.nodes = append(b.nodes, n)
	}
	b.dag = New(b.nodes, nil)
	return b
}

func (b *box) up(n Node) error {
	for _, need := range n.Needs {
		if b.lost[need] == Failed {
			b.t.Fatalf("%s came up, and %s, which it needs, is not there", n.Ref, need)
		}
	}
	b.ups[n.Ref] = append(b.ups[n.Ref], b.clock)
	if b.stuck[n.Ref] > 0 {
		b.stuck[n.Ref]--
		return errors.New("told to fail")
	}
	delete(b.lost, n.Ref)
	return nil
}

// look is one look of root's.
func (b *box) look(force bool) {
	k := Keeping{Now: contract.At(b.clock), Pause: pauseOf, Force: force, Up: Raise}
	next, _ := b.dag.Keep(context.Background(), k, b.known)
	b.known = map[Ref]Memory{}
	for _, m := range next {
		b.known[Ref(m.Ref)] = m
	}
	if len(next) > len(b.nodes) || len(b.known) != len(next) {
		b.t.Fatalf("%d nodes, and %d are remembered", len(b.nodes), len(next))
	}
}

// Whatever happens to a build, once nothing happens any more all of it is there, and nothing is
// remembered. What somebody has changed stays until he says otherwise.
func TestABuildComesBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := newKept(t)
		for range rapid.IntRange(0, 30).Draw(t, "looks") {
			for _, n := range b.nodes {
				if rapid.IntRange(0, 5).Draw(t, "happens") == 0 {
					b.lost[n.Ref] = rapid.SampledFrom([]Answer{Success, Failed, Failed, Changed, Unknown, Hopeless,
						Looping}).Draw(t, "what")
					b.stuck[n.Ref] = rapid.IntRange(0, 4).Draw(t, "stuck")
				}
			}
			b.look(rapid.IntRange(0, 9).Draw(t, "sync") == 0)
			b.clock = b.clock.Add(rapid.SampledFrom([]time.Duration{time.Second, time.Minute, time.Hour}).Draw(t, "later"))
		}
		touched, waits := map[Ref]Answer{}, map[Ref]bool{}
		for _, n := range b.nodes {
			waits[n.Ref] = slices.ContainsFunc(n.Needs, func(r Ref) bool {
				return waits[r] || b.lost[r] == Hopeless || b.lost[r] == Looping
			})
			if a := b.lost[n.Ref]; a == Changed || a == Hopeless || a == Looping {
				touched[n.Ref] = a
			} else if a == Unknown {
				delete(b.lost, n.Ref) // it can be looked at again
			}
		}
		before := len(slices.Concat(b.upsOf(touched)...))
		for range 8 * len(b.nodes) {
			b.clock = b.clock.Add(time.Hour)
			b.look(false)
		}
		if after := len(slices.Concat(b.upsOf(touched)...)); after != before {
			t.Fatalf("what somebody has changed was put back: %v", touched)
		}
		for _, n := range b.nodes {
			if waits[n.Ref] { // for what nobody can put back
				continue
			}
			if b.lost[n.Ref] != touched[n.Ref] || (b.known[n.Ref].State != "") != (touched[n.Ref] != Success) {
				t.Fatalf("%s is %d, and remembered as %+v", n.Ref, b.lost[n.Ref], b.known[n.Ref])
			}
		}
		for range 5 * len(b.nodes) { // some are told to fail, and others wait for them
			b.look(true)
		}
		maps.DeleteFunc(b.lost, func(_ Ref, a Answer) bool { return a == Success })
		if len(b.lost) > 0 || len(b.known) > 0 {
			t.Fatalf("asked for, and still %v, %v", b.lost, b.known)
		}
	})
}

func (b *box) upsOf(refs map[Ref]Answer) (out [][]time.Time) {
	for r := range refs {
		out = append(out, b.ups[r])
	}
	return out
}

// A service that reads what flaps is not restarted each time.
func TestAFlappingFile(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := newKept(t)
		for range 200 {
			b.lost["n0"] = Failed
			b.look(false)
			b.clock = b.clock.Add(time.Minute)
		}
		for _, n := range b.nodes {
			if !n.Runs || n.Ref == "n0" {
				continue
			}
			for i, at := range b.ups[n.Ref] {
				if i > 0 && at.Sub(b.ups[n.Ref][i-1]) < Calm {
					t.Fatalf("%s was restarted twice within %s", n.Ref, at.Sub(b.ups[n.Ref][i-1]))
				}
			}
		}
	})
}

// The words for a service that fails, as time passes.
func TestAServiceThatFails(t *testing.T) {
	now, m := time.Unix(1e9, 0), map[Ref]Memory{}
	var up bool
	node := Node{Ref: "s", Runs: true, Check: func(context.Context) Check {
		return pick(up, Check{}, Check{Answer: Failed, Text: "it is failed"})
	},
		Up: func(context.Context) error { up = true; return nil }}
	look := func() contract.NodeState {
		k := Keeping{Now: contract.At(now), Pause: pauseOf, Up: Raise}
		next, _ := New([]Node{node}, nil).Keep(t.Context(), k, m)
		clear(m)
		for _, r := range next {
			m[Ref(r.Ref)] = r
		}
		if up && strings.Contains(m["s"].Text, "failed") {
			t.Errorf("it runs, and is said to be %+v", m["s"])
		}
		for _, runs := range []bool{true, false} { // whoever only looks sees when that is not so any more
			was := up
			up = runs
			seen, _ := New([]Node{node}, nil).Keep(t.Context(), Keeping{Now: contract.At(now), Pause: pauseOf}, m)
			up = was
			if told := m["s"]; told.State != "" && News(seen[0], told) != (runs != was) {
				t.Errorf("told %+v, seen %+v: news is %t", told, seen[0], runs == was)
			}
		}
		return m["s"].State
	}
	for i, want := range []contract.NodeState{"up", "up", "looping", "looping"} { // it dies soon after each start
		up = false
		if got := look(); got != want {
			t.Errorf("start %d: %s, want %s", i+1, got, want)
		}
		if i < 3 {
			now = now.Add(pauseOf(i + 1))
		}
	}
	for _, c := range []struct {
		later time.Duration
		want  contract.NodeState
	}{{0, "looping"}, {Steady, "up"}, {Calm, ""}} { // now it stays
		up = true
		if now = now.Add(c.later); look() != c.want {
			t.Errorf("after %s: %+v, want %s", c.later, m["s"], c.want)
		}
	}
	// A clock that was set back keeps nobody waiting.
	m["s"], up, now = Memory{Ref: "s", Tries: 9, Tried: contract.At(now)}, false, now.Add(-time.Hour)
	if look(); !up {
		t.Error("it was not started")
	}
}

// What is remembered belongs to the build that is kept, however many there were before it.
func TestMemoryIsBounded(t *testing.T) {
	known := map[Ref]Memory{}
	for i := range 10_000 {
		var nodes []Node
		for n := range 3 {
			nodes = append(nodes, Node{Ref: Ref(fmt.Sprint("n", i+n)), Step: n, Up: func(context.Context) error { return nil },
				Check: func(context.Context) Check { return Check{Answer: Failed} }})
		}
		k := Keeping{Now: contract.At(time.Unix(int64(i), 0)), Pause: pauseOf,
			Up: func(context.Context, []Node) error { return errors.New("told to fail") }}
		next, _ := New(nodes, nil).Keep(t.Context(), k, known)
		clear(known)
		for _, m := range next {
			known[Ref(m.Ref)] = m
		}
		if len(known) != len(nodes) {
			t.Fatalf("build %d: %d nodes, and %d are remembered", i, len(nodes), len(known))
		}
	}
}
