// Package graph is what a build wants true on a box, and the walk that makes
// it so. It knows nothing of files or systemd, and does no I/O except through
// its nodes.
//
// A move from one build to another is one graph: the nodes that the new build
// wants, and those that only the old one has. Change takes the old ones down
// and brings the wanted ones up; Finish does what has to wait until the new
// build has proved itself.
package graph

import (
	"context"
	"slices"
	"strings"
)

// A Ref names the place that a node is about, not its content: two builds that
// declare one ref mean the same node.
type Ref string

// An Answer is what a check found.
type Answer int

// The answers. In a roll all but the first three mean: run up. When a build is kept, only Failed
// does.
const (
	Success    Answer = iota // the effect is there
	Skipped                  // there is nothing to do here
	Completed                // it did its work and stopped
	Failed                   // the effect is not there
	Unknown                  // it could not be looked at
	Immaterial               // asking costs as much as doing
	Changed                  // somebody has made something else of it
	Looping                  // the manager starts it again and again
	Hopeless                 // it has failed, and starting it again will not help
	Starting                 // it is on its way up
)

// A Check is an answer, and a few words for it.
type Check struct {
	Answer Answer
	Text   string
}

// There reports whether nothing has to be done.
func (c Check) There() bool {
	return c.Answer == Success || c.Answer == Skipped || c.Answer == Completed
}

// A Node is one thing that a build wants true. Check reads only; Up and Down
// are safe to repeat. A nil function has nothing to do.
type Node struct {
	Ref Ref
	// Step is the node's turn: nodes come up from the lowest step to the highest,
	// and go down the other way round. So every walk has the same order.
	Step int
	// Needs are nodes of lower steps that must be up before this one, and stay
	// up until it is down. If one of them fails, this node is blocked.
	Needs []Ref
	Reads []Ref  // when one of these was put back, this one has to come up again
	Runs  bool   // it is a service
	Late  bool   // comes up only in Finish
	Last  bool   // goes down only in Finish, when all that is wanted is up; and so does what it needs
	Batch *Batch // nodes of one batch are done in one call
	Check func(context.Context) Check
	Up    func(context.Context) error
	Down  func(context.Context) error
}

// Raise brings up one node alone, or several of one batch.
func Raise(ctx context.Context, nodes []Node) error {
	if nodes[0].Batch == nil {
		return nodes[0].Up(ctx)
	}
	var refs []Ref
	for _, n := range nodes {
		refs = append(refs, n.Ref)
	}
	return nodes[0].Batch.Up(ctx, refs)
}

// A Batch does many nodes in one call. Its failure is the failure of each.
type Batch struct {
	Up, Down func(context.Context, []Ref) error
}

// A Dag is one move between two builds.
type Dag struct {
	nodes  map[Ref]Node
	groups []*group // in the order in which they come up
	of     map[Ref]*group
	ended  map[Ref]bool // what has come to where its neighbours wait for it
}

// A group is what is done in one call: a node, or the members of a batch.
type group struct {
	members            []Ref
	step               int
	wanted, late, last bool
}

// New makes the graph of a move to the nodes of live, away from those of
// retiring. What both have is wanted as live has it.
func New(live, retiring []Node) *Dag {
	d := &Dag{nodes: map[Ref]Node{}, of: map[Ref]*group{}, ended: map[Ref]bool{}}
	wanted := map[Ref]bool{}
	var order []Ref
	for _, n := range slices.Concat(retiring, live) {
		if _, known := d.nodes[n.Ref]; !known {
			order = append(order, n.Ref)
		}
		d.nodes[n.Ref] = n
	}
	for _, n := range live {
		wanted[n.Ref] = true
	}
	d.delay(wanted)
	for _, ref := range order {
		n := d.nodes[ref]
		// What is wanted and what is not are never in one group, so that nothing
		// wanted ever lands in a removal.
		i := slices.IndexFunc(d.groups, func(g *group) bool {
			return n.Batch != nil && d.nodes[g.members[0]].Batch == n.Batch && g.step == n.Step && g.wanted == wanted[ref] &&
				g.late == n.Late && g.last == n.Last
		})
		if i < 0 {
			i = len(d.groups)
			d.groups = append(d.groups, &group{step: n.Step, wanted: wanted[ref], late: n.Late, last: n.Last})
		}
		d.groups[i].members = append(d.groups[i].members, ref)
		d.of[ref] = d.groups[i]
	}
	slices.SortStableFunc(d.groups, func(a, b *group) int { return a.step - b.step })
	return d
}

// delay has what is not wanted stay as long as something that goes last needs it: otherwise it would wait
// for that in vain.
func (d *Dag) delay(wanted map[Ref]bool) {
	var last func(Ref)
	last = func(ref Ref) {
		for _, need := range d.nodes[ref].Needs {
			if n, known := d.nodes[need]; known && !wanted[need] && !n.Last {
				n.Last = true
				d.nodes[need] = n
				last(need)
			}
		}
	}
	for ref, n := range d.nodes {
		if n.Last && !wanted[ref] {
			last(ref)
		}
	}
}

// Wanted reports whether the build that is moved to wants ref.
func (d *Dag) Wanted(ref Ref) bool { return d.of[ref] != nil && d.of[ref].wanted }

// Nodes returns every node in the order in which it would come up.
func (d *Dag) Nodes() []Node {
	var out []Node
	for _, g := range d.groups {
		for _, m := range g.members {
			out = append(out, d.nodes[m])
		}
	}
	return out
}

func (g *group) label() string {
	names := make([]string, len(g.members))
	for i, m := range g.members {
		names[i] = string(m)
	}
	return strings.Join(names, " ")
}
