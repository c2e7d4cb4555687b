package graph

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A world records what a walk did.
type world struct {
	calls []string
	fail  map[Ref]bool
	batch *Batch
}

func newWorld() *world {
	w := &world{fail: map[Ref]bool{}}
	w.batch = &Batch{
		Up:   func(_ context.Context, r []Ref) error { return w.did("up", r...) },
		Down: func(_ context.Context, r []Ref) error { return w.did("down", r...) },
	}
	return w
}

func (w *world) node(step int, needs ...Ref) Node {
	ref := Ref(fmt.Sprint("n", step))
	do := func(dir string) func(context.Context) error {
		return func(context.Context) error { return w.did(dir, ref) }
	}
	return Node{Ref: ref, Step: step, Needs: needs, Up: do("up"), Down: do("down")}
}

func (w *world) did(dir string, refs ...Ref) error {
	for _, r := range refs {
		w.calls = append(w.calls, dir+" "+string(r))
	}
	for _, r := range refs {
		if w.fail[r] {
			return errors.New("told to fail")
		}
	}
	return nil
}

func (w *world) index(dir string, ref Ref) int { return slices.Index(w.calls, dir+" "+string(ref)) }

// genBuild makes the nodes of a random build: each may need some before it.
func genBuild(t *rapid.T, w *world) []Node {
	const steps = 8
	var nodes []Node
	for s := range steps {
		if !rapid.Bool().Draw(t, "has") {
			continue
		}
		n := w.node(s)
		for before := range s {
			if rapid.IntRange(0, 3).Draw(t, "needs") == 0 {
				n.Needs = append(n.Needs, Ref(fmt.Sprint("n", before)))
			}
		}
		n.Late, n.Last = s > steps/2, s == steps-1
		if s == 1 || s == 2 {
			n.Batch = w.batch
		}
		nodes = append(nodes, n)
		w.fail[n.Ref] = rapid.IntRange(0, 4).Draw(t, "fails") == 0
	}
	return nodes
}

func TestWalkProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		live, retiring := genBuild(t, w), genBuild(t, w)
		d := New(live, retiring)
		reports := append(d.Change(context.Background(), Walk{}), d.Finish(context.Background(), Walk{})...)
		by := map[Ref]Report{}
		for _, r := range reports {
			by[r.Ref] = r
		}
		if len(reports) != len(d.Nodes()) || len(by) != len(reports) {
			t.Fatalf("%d reports of %d nodes", len(reports), len(d.Nodes()))
		}
		for _, n := range d.Nodes() {
			wanted := slices.ContainsFunc(live, func(l Node) bool { return l.Ref == n.Ref })
			if d.Wanted(n.Ref) != wanted || w.index(pick(wanted, "down", "up"), n.Ref) >= 0 {
				t.Fatalf("%s went the wrong way: %v", n.Ref, w.calls)
			}
			blocked := false
			for _, need := range n.Needs {
				if _, known := by[need]; !known || d.Wanted(need) != wanted {
					continue
				}
				// Needed first on the way up, and last on the way down.
				first, second, dir := need, n.Ref, "up"
				if !wanted {
					first, second, dir = n.Ref, need, "down"
				}
				if at := w.index(dir, second); at >= 0 && w.index(dir, first) > at {
					t.Fatalf("%s %s before %s: %v", second, dir, first, w.calls)
				}
				if s := by[first].State; (s == Failure || s == Blocked) && by[second].State != Blocked {
					t.Fatalf("%s is %s, and %s is %s", first, s, second, by[second].State)
				}
				blocked = blocked || by[first].State != Done
			}
			if r := by[n.Ref]; n.Batch == nil && r.State != Blocked && (r.State == Failure) != w.fail[n.Ref] {
				t.Fatalf("%s: %s", n.Ref, r.State)
			}
			if !wanted { // it waits for those that need it
				blocked = slices.ContainsFunc(d.Nodes(), func(o Node) bool {
					return slices.Contains(o.Needs, n.Ref) && !d.Wanted(o.Ref) && by[o.Ref].State != Done
				})
			}
			if n.Batch == nil && by[n.Ref].State == Blocked && !blocked {
				t.Fatalf("%s is blocked by nothing", n.Ref)
			}
		}
	})
}

// What is late waits for Finish, and what goes last stays until all else is up.
func TestOrder(t *testing.T) {
	w := newWorld()
	first, armed, own := w.node(1), w.node(2), w.node(3)
	armed.Late = true
	own.Late, own.Last = true, true
	old := w.node(4)
	old.Last = true
	d := New([]Node{own, armed, first}, []Node{old, w.node(5)})
	if err := errors.Join(Err(d.Change(context.Background(), Walk{})),
		Err(d.Finish(context.Background(), Walk{}))); err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(w.calls, ", "), "down n5, up n1, up n2, up n3, down n4"; got != want {
		t.Errorf("%s; want %s", got, want)
	}
}

func TestFirstFailureEndsTheWalk(t *testing.T) {
	w := newWorld()
	w.fail["n1"] = true
	d := New([]Node{w.node(1), w.node(2)}, nil)
	err := Err(d.Change(context.Background(), Walk{FirstFailure: true}))
	if err == nil || err.Error() != "n1: told to fail" || len(w.calls) != 1 {
		t.Errorf("%v: %v", err, w.calls)
	}
}

func TestBatchIsOneCallAndOneFailure(t *testing.T) {
	for _, fails := range []bool{false, true} {
		t.Run(fmt.Sprint("fails: ", fails), func(t *testing.T) {
			w := newWorld()
			w.fail["x"] = fails
			calls := 0
			b := &Batch{Up: func(_ context.Context, r []Ref) error { calls++; return w.did("up", r...) }}
			d := New([]Node{{Ref: "x", Batch: b}, {Ref: "y", Batch: b}}, []Node{{Ref: "z", Batch: b}})
			for _, r := range d.Change(context.Background(), Walk{}) {
				if r.Ref != "z" && r.State != pick(fails, Failure, Done) {
					t.Errorf("%s: %s", r.Ref, r.State)
				}
			}
			if calls != 1 || slices.Contains(w.calls, "up z") {
				t.Errorf("%d calls: %v", calls, w.calls)
			}
		})
	}
}

// What one member of a batch lacks keeps no other one down.
func TestBlockedMemberOfABatch(t *testing.T) {
	w := newWorld()
	w.fail["n1"] = true
	d := New([]Node{w.node(1), {Ref: "x", Step: 2, Batch: w.batch, Needs: []Ref{"n1"}},
		{Ref: "y", Step: 2, Batch: w.batch}}, nil)
	err := Err(d.Change(context.Background(), Walk{}))
	if err == nil || !slices.Contains(w.calls, "up y") || slices.Contains(w.calls, "up x") {
		t.Errorf("%v: %v", err, w.calls)
	}
}

func TestCheckDecides(t *testing.T) {
	for answer, want := range map[Answer]State{Success: Already, Skipped: Already, Completed: Already, Failed: Done,
		Unknown: Done, Immaterial: Done} {
		t.Run(fmt.Sprint(answer), func(t *testing.T) {
			n := newWorld().node(1)
			n.Check = func(context.Context) Check { return Check{Answer: answer} }
			if r := New([]Node{n}, nil).Change(context.Background(), Walk{}); r[0].State != want {
				t.Errorf("%s, want %s", r[0].State, want)
			}
		})
	}
}
