package life

import (
	"slices"
)

// An expectation is how the fleet must be once a step has ended, and what Sluice must say of it.
type expectation struct {
	*effects
	facts    facts
	verdicts map[place]verdict
	history  map[string][]entry // by component
	troubles map[trouble]bool
	readers  map[person]bool // whether each operator can read the secret; empty if there is none
}

// A verdict is what status must say of a component on a box.
type verdict struct {
	running, target string   // of a setup they are not known beforehand
	states          []string // one of these
	codes           []string // all of these are among its reasons
	needsPerson     bool
	unsettled       bool // it waits for something that no person has chosen, so that it is not well either
}

// An entry is a line of the history.
type entry struct {
	action, to   string
	counted      bool // the boxes still remember it
	took, failed int
	raced        int // so many more may have taken it
	unclear      int // so many more have either taken it or failed
}

func (e entry) allows(took, failed int) bool {
	more := took - e.took + failed - e.failed
	return took >= e.took && failed >= e.failed && failed <= e.failed+e.unclear &&
		more >= e.unclear && more <= e.unclear+e.raced
}

// A trouble is something that needs a person. Each has to be told once.
type trouble struct {
	place
	event  string
	code   string  // of an event "attention"
	change *change // of an event "failed"
	known  bool    // it was told as "attention", unless that was held back
	// leaving says that the component is to be removed. No pointer vouches for its name then, so the notifier counts its
	// trouble as that of the box.
	leaving bool
}

// subject is what the notifier remembers a trouble by.
func (t trouble) subject() place {
	if t.leaving {
		return place{label: t.label}
	}
	return t.place
}

// on returns the same trouble on another box.
func (t trouble) on(label string) trouble {
	t.label = label
	return t
}

func (m *model) expect() expectation {
	e := expectation{effects: m.effects, facts: facts{}, verdicts: map[place]verdict{}, history: map[string][]entry{},
		troubles: map[trouble]bool{}, readers: map[person]bool{}}
	if m.lines().secret() != "" {
		for _, operator := range operators {
			e.readers[operator] = m.readsSecret(operator)
		}
	}
	for _, b := range m.boxes {
		e.verdicts[place{b.label, setups.name}] = m.verdictOfSetup(b)
		for _, c := range components {
			if b.reports(c) {
				e.verdicts[place{b.label, c.name}] = m.verdict(b, c)
			}
			b.describe(c, e.facts)
			for _, t := range b.troubles(c) {
				e.troubles[t] = true
			}
		}
	}
	for c := range m.channels {
		e.history[c.name] = m.history(c)
	}
	return e
}

// describe adds what a box runs of a component.
func (b *machine) describe(c *component, to facts) {
	in := b.installed[c]
	if in.release == nil {
		return
	}
	server := string(in.condition)
	if in.condition == serving {
		server = reply{Program: in.release.program, Config: in.release.config, Greeting: in.values.greeting,
			Secret: in.values.secret, DropIn: b.dropIns[c.server()]}.fact()
	}
	to[place{b.label, c.name}] = in.release.version
	to[place{b.label, c.server()}] = server
	to[place{b.label, c.worker()}] = string(in.release.task)
}

func (in *installation) down() bool { return in.condition != absent && in.condition != serving }

func (b *machine) troubles(c *component) (all []trouble) {
	in, at := b.installed[c], place{b.label, c.name}
	if in.failure != nil && b.follows(c) {
		all = append(all, trouble{place: at, event: "failed", change: in.failure.change})
	}
	if in.down() {
		all = append(all, trouble{place: at, event: "attention", code: in.symptom(), leaving: !b.follows(c)})
	}
	if in.unfit != nil && b.follows(c) {
		all = append(all, trouble{place: at, event: "attention", code: "values"})
	}
	return all
}

// symptom is the code for a server that is down.
func (in *installation) symptom() string {
	if in.condition == hung {
		return "hung"
	}
	return "down"
}

// well reports whether nothing needs a person, and nothing is still to come.
func (e expectation) well() bool {
	for _, v := range e.verdicts {
		if v.needsPerson || v.unsettled {
			return false
		}
	}
	return true
}

// waits returns what keeps a box from doing what is promoted of a component.
func (m *model) waits(b *machine, c *component) obstacle {
	ch := m.channels[c].current()
	switch {
	case b.releaseDue(ch):
		return b.releaseWaits(ch)
	case b.valuesDue(c):
		return b.obstacle(c, b.setup.urgent)
	case b.removalDue(c):
		return b.obstacle(c, false)
	}
	return nothing
}

func (m *model) verdictOfSetup(b *machine) verdict {
	if b.setup != m.channels[setups].current() {
		return verdict{states: []string{"held"}, codes: []string{string(forOwner)}}
	}
	return verdict{states: []string{"current"}}
}

func (m *model) verdict(b *machine, c *component) verdict {
	in := b.installed[c]
	v := verdict{needsPerson: len(b.troubles(c)) > 0}
	if b.follows(c) {
		v.target = m.channels[c].current().release.version
	}
	if in.release != nil {
		v.running = in.release.version
	}
	if in.failure != nil && b.follows(c) {
		v.states = []string{"rolled-back"}
		if in.failure.twice {
			v.states = []string{"rollback-failed"}
		}
	}
	if in.down() {
		if b.follows(c) {
			v.states = append(v.states, "down")
		}
		v.codes = append(v.codes, in.symptom())
	}
	if in.unfit != nil && b.follows(c) {
		v.codes = append(v.codes, "values")
	}
	waits := m.waits(b, c)
	v.unsettled = waits == forSecret || waits == forRival
	switch {
	case len(v.states) > 0:
	case waits == forOwner:
		v.states = []string{"held"}
	case waits != nothing:
		v.states = []string{"waiting"}
		if waits != forRival {
			v.codes = append(v.codes, string(waits))
		}
	case in.changed:
		v.states = []string{"changed"}
	default:
		v.states = []string{"current"}
	}
	return v
}

// maxHistory is how many changes a channel keeps.
const maxHistory = 50

// history returns the changes of a component. Only boxes that have it tell how those ended.
func (m *model) history(c *component) (entries []entry) {
	changes := m.channels[c].changes
	for i, ch := range changes {
		e := entry{action: "promote", to: ch.release.version, counted: m.channels[c].remembers(i)}
		if ch.rollback {
			e.action = "rollback"
		}
		for _, b := range m.boxes {
			if c != setups && !b.reports(c) {
				continue
			}
			switch m.ending(b, ch) {
			case took:
				e.took++
			case failed:
				e.failed++
			case raced:
				e.raced++
			case unclear:
				e.unclear++
			}
		}
		entries = append(entries, e)
	}
	return entries[max(0, len(entries)-maxHistory):]
}

// ending returns how a change counts for a box. The current one counts as -wait would judge it now.
func (m *model) ending(b *machine, ch *change) ending {
	c, ended := ch.release.component, ch.endings[b.label]
	if ended != took || ch != m.channels[c].current() {
		return ended
	}
	troubled := slices.ContainsFunc(components, func(c *component) bool { return len(b.troubles(c)) > 0 })
	switch {
	case c != setups && b.installed[c].down() && b.follows(c):
		return failed
	case c == setups && m.effects.newSetup && m.effects.failed[b.label]:
		return failed
	case c == setups && !m.effects.newSetup && troubled:
		return unclear
	}
	return took
}

// A wait is how a command ends that follows the boxes.
type wait int

const (
	noWait   wait = iota
	succeeds      // with 0, once all boxes that are not held have taken it
	fails         // with 1, once all those have ended
	halts         // with 1, as soon as it has rolled back
	lasts         // a box waits for its window or for a secret: it ends by its timeout, and not with 0
)

// wait returns how -wait ends for the promote of this step.
func (m *model) wait() wait {
	fail := len(m.effects.failed) > 0
	for _, b := range m.boxes {
		for _, c := range components {
			if !m.concerns(b, c) {
				continue
			}
			in, waits := b.installed[c], m.waits(b, c)
			overtakes := waits == forWindow && m.effects.promoted == nil && b.setup.urgent && in.release != nil &&
				b.follows(c)
			if waits != nothing && waits != forOwner && !overtakes {
				return lasts
			}
			fail = fail || m.effects.promoted == c && in.down() && waits == nothing
		}
	}
	if fail {
		return fails
	}
	return succeeds
}

// concerns reports whether the promote of this step changes a component on a box.
func (m *model) concerns(b *machine, c *component) bool {
	if m.effects.promoted != nil {
		return c == m.effects.promoted && b.reports(c)
	}
	changes := m.channels[setups].changes
	before, after := changes[len(changes)-2].release.lines, m.lines()
	return b.setup == m.channels[setups].current() && b.reports(c) &&
		(before.get(b.label, c.name) != after.get(b.label, c.name) || before.values(b.label, c) != after.values(b.label, c))
}
