package graph

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
)

// When a node that was put back counts as up again, and how much a service may suffer from
// what it reads.
const (
	// Calm is how long a node must stay up until its failures are forgotten.
	Calm = 10 * time.Minute
	// LoopsAfter is how many times a service is started in vain until it is said to loop.
	LoopsAfter = 3
	// Steady is how long it must then run until it is said to be up.
	Steady = time.Minute
)

// settling is the text of a service that runs, but not for long enough.
var settling = fmt.Sprintf("it runs again, and counts as up after %g minute without a failure", Steady.Minutes())

// News reports whether a node is seen otherwise than it was told. A service that ends again and again is in one state
// all the time, but it must not be said to run once it has ended.
func News(seen, told Memory) bool {
	return seen.State != contract.NodeUnknown &&
		(seen.State != told.State || (seen.Text == settling) != (told.Text == settling))
}

// A Memory is what is remembered of a node that is not up, or was not lately. The zero value
// says that there is nothing to remember.
type Memory = contract.DriftRef

// ErrNotNow is what Up returns if it has not tried: that does not count.
var ErrNotNow = errors.New("not now")

// A Keeping is how a build that was applied is looked after.
type Keeping struct {
	Now   contract.Time
	Pause func(tries int) time.Duration // between two tries to put a node back
	// Force puts back at once, and also what the owner of the box has changed.
	Force bool
	// All tells also of what is up.
	All bool
	// Up brings up a node, or the services of a batch. If it is nil, nothing is changed.
	Up func(context.Context, []Node) error
}

// Keep looks at every node of a build that was applied, in order, and puts back what is
// missing and due. What reads it starts again. A node waits for those that it needs. Keep
// returns what is to be remembered, and whether there was something to put back.
func (d *Dag) Keep(ctx context.Context, k Keeping, memory map[Ref]Memory) (next []Memory, due bool) {
	lost, renewed := map[Ref]bool{}, map[Ref]bool{}
	if k.Force {
		memory = nil
	}
	for _, turn := range d.turns() {
		states := map[Ref]Memory{}
		var raise []Node
		for _, n := range turn {
			m := memory[n.Ref]
			m.Ref = string(n.Ref)
			m.Stale = m.Stale || slices.ContainsFunc(n.Reads, func(r Ref) bool { return renewed[r] })
			m, now := k.next(m, n.look(ctx), n.Runs)
			states[n.Ref] = m
			waits := slices.ContainsFunc(n.Needs, func(r Ref) bool { return lost[r] })
			if now && !waits && ctx.Err() == nil && (n.Up != nil || n.Batch != nil) {
				raise = append(raise, n)
			}
		}
		due = due || len(raise) > 0
		if len(raise) > 0 && k.Up != nil {
			err := k.Up(ctx, raise)
			for _, n := range raise {
				m := states[n.Ref]
				if errors.Is(err, ErrNotNow) {
					m.Text = contract.Clip(err.Error())
				} else {
					m = k.tried(m, err, n.look(ctx), n.Runs)
				}
				states[n.Ref] = m
				// What can't be seen may have been there all the time.
				renewed[n.Ref] = err == nil && m.State != contract.NodeUnknown
			}
		}
		for _, n := range turn {
			m := states[n.Ref]
			lost[n.Ref] = m.State.Failed() || m.State == contract.NodeDrifted
			if m.State == "" && k.All {
				m.State = contract.NodeUp
			}
			if m.State != "" {
				next = append(next, m)
			}
		}
	}
	return next, due
}

// turns returns all nodes in order, divided into what is put back in one call. Services of a batch start together,
// since each may take seconds. Anything else comes alone, so that its failure is not that of others.
func (d *Dag) turns() [][]Node {
	var turns [][]Node
	var last Node
	for _, n := range d.Nodes() {
		if !n.Runs || d.of[n.Ref] != d.of[last.Ref] {
			turns = append(turns, nil)
		}
		turns[len(turns)-1] = append(turns[len(turns)-1], n)
		last = n
	}
	return turns
}

func (n Node) look(ctx context.Context) Check {
	if n.Check == nil {
		return Check{Answer: Immaterial}
	}
	return n.Check(ctx)
}

// next decides what a look at a node means, and whether the node is to be brought up now.
func (k Keeping) next(m Memory, seen Check, runs bool) (Memory, bool) {
	was, due := m, false
	rested := k.after(m.Tried, k.Pause(m.Tries)) || m.Tries == 0 || k.Force
	switch seen.Answer {
	case Unknown: // no evidence: what is known stays
		if m.State == "" {
			m.State, m.Text = contract.NodeUnknown, seen.Text
		}
	case Changed:
		m.State, m.Text, m.Tries, due = contract.NodeChanged, seen.Text, 0, k.Force
	case Looping:
		m.State, m.Text, due = contract.NodeLooping, seen.Text, k.Force
	case Hopeless:
		m.State, m.Text, due = contract.NodeDown, seen.Text, k.Force
	case Starting:
		// Trouble is over when it is up, and not each time that it tries.
		if !m.State.Failed() {
			m.State, m.Text = contract.NodeStarting, seen.Text
		} else if m.Text == settling {
			m.Text = seen.Text
		}
		due = k.Force
	case Failed:
		due = rested
		switch {
		case runs && (m.Tries >= LoopsAfter || was.State == contract.NodeLooping):
			m.State = contract.NodeLooping
		case runs:
			m.State = contract.NodeDown
		case m.State != contract.NodeUnknown || m.Tries == 0: // see tried
			m.State = contract.NodeDrifted
		}
		m.Text = seen.Text
	default:
		switch {
		case m.Stale: // a service pays once for what flaps, and not each time
			m.State, m.Text = contract.NodeUp, ""
			due = !runs || m.Tries == 0 || k.after(m.Tried, Calm) || k.Force
		case m.Tries >= LoopsAfter && runs && !k.after(m.Tried, Steady): // it is up between two deaths
			m.Text = settling
		case m.Tries > 0 && !k.after(m.Tried, Calm):
			m.State, m.Text = contract.NodeUp, ""
		default:
			m = Memory{Ref: m.Ref}
		}
	}
	if m.State != was.State {
		m.Since = k.Now
	}
	return m, due
}

// tried decides what it means that a node was brought up, and is seen like this now.
func (k Keeping) tried(m Memory, err error, seen Check, runs bool) Memory {
	was := m.State
	m.Tries, m.Tried = m.Tries+1, k.Now
	switch {
	case err != nil && runs && seen.Text != "": // how it ended says more
		m.Text = seen.Text
	case err != nil:
		m.Text = contract.Clip(err.Error())
	case seen.Answer == Immaterial || seen.There() && k.Force: // who asked for it knows
		return Memory{Ref: m.Ref}
	case seen.There() && runs && m.Tries >= LoopsAfter: // it has been up so often already
		m.State, m.Text = contract.NodeLooping, settling
	case seen.There():
		m.State, m.Text = contract.NodeUp, ""
	case seen.Answer == Starting && m.Tries >= LoopsAfter:
		m.State, m.Text = contract.NodeLooping, seen.Text
	case seen.Answer == Starting:
		m.State, m.Text = contract.NodeStarting, seen.Text
	case seen.Answer == Changed: // it is there, with what its owner has added
		m.State, m.Text = contract.NodeChanged, seen.Text
	case !seen.There() && !runs: // it was made, and still can't be seen: perhaps it is made by somebody else
		m.State, m.Text = contract.NodeUnknown, seen.Text
	case seen.Answer == Failed || seen.Answer == Hopeless: // a service that was up before, too
		m.State, m.Text = contract.NodeDown, seen.Text
		if was == contract.NodeLooping {
			m.State = was
		}
	}
	m.Stale = m.Stale && err != nil
	if m.State != was {
		m.Since = k.Now
	}
	return m
}

// after reports whether a time has passed since a moment. A clock that was set back must not
// keep anything waiting.
func (k Keeping) after(t contract.Time, d time.Duration) bool {
	passed := k.Now.Sub(t.Time)
	return passed < 0 || passed >= d
}
