package life

import "slices"

// An effect is what a step does to a running service. A later one includes those before it.
type effect int

const (
	untouched effect = iota
	reloaded
	restarted // or started, or stopped
	unknown   // it depends on who is faster
)

func (e effect) String() string {
	return [...]string{"untouched", "reloaded", "restarted", "unknown"}[e]
}

// A place is a component, or one of its units, on a box.
type place struct{ label, name string }

func (p place) String() string { return p.name + " on " + p.label }

// effects are what one step does to the boxes.
type effects struct {
	promoted   *component // of which the step promotes a release; nil for a setup, and for a step of an owner
	units      map[place]effect
	gaveUp     map[place]bool // components that tried something, and went back
	passed     []trouble      // that began and ended within the step
	rolledBack bool
	// failed has the boxes on which something went wrong that had not before. A release that was given up, and fails
	// again with new values, is no news as long as another one runs.
	failed   map[string]bool
	newSetup bool
}

func newEffects() *effects {
	return &effects{units: map[place]effect{}, gaveUp: map[place]bool{}, failed: map[string]bool{}}
}

func (e *effects) touch(b *machine, unit string, with effect) {
	at := place{b.label, unit}
	e.units[at] = max(e.units[at], with)
}

// An obstacle is what a box waits for.
type obstacle string

const (
	nothing   obstacle = ""
	forOwner  obstacle = "held"
	forWindow obstacle = "window"
	forSecret obstacle = "needs"
	forRival  obstacle = "rival"
)

// obstacle returns what keeps a box from changing a component now.
func (b *machine) obstacle(c *component, urgent bool) obstacle {
	switch {
	case b.holds(c):
		return forOwner
	case b.shut() && !urgent:
		return forWindow
	}
	return nothing
}

// releaseWaits returns what keeps a box from trying the release of a change.
func (b *machine) releaseWaits(ch *change) obstacle {
	c := ch.release.component
	if c.secret && b.wanted(c).secret == "" && !b.holds(c) {
		return forSecret
	}
	if o := b.obstacle(c, ch.urgent); o != nothing {
		return o
	}
	if b.rival(c) != nil {
		return forRival
	}
	return nothing
}

// releaseDue reports whether a box has yet to try a change, with the values that it is to have.
func (b *machine) releaseDue(ch *change) bool {
	c := ch.release.component
	in := b.installed[c]
	gaveUp := in.failure != nil && in.failure.change == ch && in.failure.values == b.wanted(c)
	return b.follows(c) && in.release != ch.release && !gaveUp
}

// valuesDue reports whether what runs on a box has yet to try the values that it is to have.
func (b *machine) valuesDue(c *component) bool {
	in, wanted := b.installed[c], b.wanted(c)
	return b.follows(c) && in.release != nil && in.values != wanted && (in.unfit == nil || *in.unfit != wanted)
}

func (b *machine) removalDue(c *component) bool {
	return !b.follows(c) && b.seen[c] != nil
}

// settle lets each box do all that it may.
func (m *model) settle() {
	for _, b := range m.boxes {
		setup := m.channels[setups].current()
		m.supersedeSetup(b, setup)
		if !b.held || b.setup.release == setup.release {
			b.setup = setup
			setup.endings[b.label] = took
			setup.release.ran = true
		}
		for _, c := range components {
			if b.removalDue(c) && b.obstacle(c, false) == nothing {
				m.remove(b, c)
			}
		}
		for _, c := range components {
			m.converge(b, c)
		}
	}
}

// supersedeSetup lets a box hear of a newer setup. If a component has not worked with the values of its own, that has
// failed.
func (m *model) supersedeSetup(b *machine, next *change) {
	unfit := func(c *component) bool {
		in := b.installed[c]
		return b.follows(c) && in.unfit != nil && in.unfitBy == b.setup
	}
	if b.setup != nil && b.setup.release != next.release && slices.ContainsFunc(components, unfit) {
		b.setup.endings[b.label] = failed
		m.effects.passed = append(m.effects.passed,
			trouble{place: place{b.label, setups.name}, event: "failed", change: b.setup, known: true})
	}
}

func (m *model) remove(b *machine, c *component) {
	ran := b.installed[c].release != nil
	b.installed[c] = &installation{condition: absent}
	delete(b.seen, c)
	for _, ch := range m.channels[c].changes {
		ch.removals++
		if !ran { // a box keeps no result of it
			delete(ch.endings, b.label)
		}
	}
	if !ran {
		return
	}
	for _, other := range b.installed {
		if other.release == nil { // a first install that has failed is tried once more: this may have been in its way
			other.failure = nil
		}
	}
	m.effects.touch(b, c.server(), restarted)
	m.effects.touch(b, c.worker(), restarted)
}

func (m *model) converge(b *machine, c *component) {
	in, ch := b.installed[c], m.channels[c].current()
	if b.follows(c) && b.seen[c] != ch {
		m.supersede(b, c)
	}
	if b.follows(c) && in.release == ch.release && ch.endings[b.label] == open {
		ch.endings[b.label] = took
		if in.down() && !b.holds(c) {
			m.revive(b, c)
		}
	}
	if b.releaseDue(ch) && b.releaseWaits(ch) == nothing {
		m.roll(b, ch)
	}
	revalues := b.valuesDue(c) && b.obstacle(c, b.setup.urgent) == nothing
	if b.releaseDue(ch) && (in.failure == nil || revalues) { // the box has looked at it, and says that it waits
		in.failure = nil
		ch.endings[b.label] = open
	}
	if revalues {
		m.revalue(b, c)
	}
	if in.unfit != nil && *in.unfit != b.wanted(c) {
		in.unfit = nil
	}
	if (in.condition == killed || in.condition == exited) && !b.holds(c) {
		in.repairs++
		m.start(b, c)
	}
}

// revive is a roll from what is installed to itself.
func (m *model) revive(b *machine, c *component) {
	m.start(b, c)
	if in := b.installed[c]; in.condition == serving {
		in.changed = false
		in.repairs = 0
	}
}

// supersede lets a box hear of a newer change. If it leaves the one before with a server that is down, that has failed.
func (m *model) supersede(b *machine, c *component) {
	in, last := b.installed[c], b.seen[c]
	if in.down() && last.endings[b.label] == took {
		last.endings[b.label] = failed
		m.effects.passed = append(m.effects.passed,
			trouble{place: place{b.label, c.name}, event: "failed", change: last, known: true})
	}
	in.failure = nil
	b.seen[c] = m.channels[c].current()
}

// start starts the server of what is installed.
func (m *model) start(b *machine, c *component) {
	in := b.installed[c]
	in.condition = serving
	if !b.accepts(in.release, in.values) {
		in.condition = refused
	}
	m.effects.touch(b, c.server(), restarted)
}

// roll tries the release of a change, and goes back if the box rejects it.
func (m *model) roll(b *machine, ch *change) {
	next := ch.release
	c := next.component
	in, wanted := b.installed[c], b.wanted(c)
	server, worker := in.effectsOf(next, wanted)
	m.effects.touch(b, c.server(), server)

	if works := server == untouched || b.reloadsOrStarts(server, next, wanted); works {
		m.effects.touch(b, c.worker(), worker)
		ch.endings[b.label] = took
		next.ran = true
		*in = installation{release: next, values: wanted, condition: serving}
		return
	}
	if worker != untouched {
		m.effects.touch(b, c.worker(), unknown)
	}
	if in.release != nil && server == restarted {
		m.start(b, c)
	}
	ch.endings[b.label] = failed
	m.effects.gaveUp[place{b.label, c.name}] = true
	if in.failure == nil || in.release == nil {
		m.effects.failed[b.label] = true
	}
	in.failure = &failure{change: ch, values: wanted, twice: in.condition == refused}
}

// reloadsOrStarts reports whether a server comes through a reload, or a start.
func (b *machine) reloadsOrStarts(with effect, r *release, v values) bool {
	if with == reloaded {
		return !b.rejected[r.config]
	}
	return b.accepts(r, v)
}

// effectsOf returns what the services need to get another release, with these values.
func (in *installation) effectsOf(next *release, v values) (server, worker effect) {
	if in.release == nil {
		return restarted, restarted
	}
	switch {
	case next.program != in.release.program, v != in.values, in.condition != serving:
		server = restarted
	case next.config != in.release.config:
		server = reloaded
	}
	if next.task != in.release.task {
		worker = restarted
	}
	return server, worker
}

// revalue gives what is installed the values that are promoted, or else its old ones again.
func (m *model) revalue(b *machine, c *component) {
	in, wanted := b.installed[c], b.wanted(c)
	if b.accepts(in.release, wanted) {
		*in = installation{release: in.release, values: wanted, failure: in.failure}
	} else {
		in.unfit = &wanted
		in.unfitBy = b.setup
		m.effects.gaveUp[place{b.label, c.name}] = true
		m.effects.failed[b.label] = true
	}
	m.start(b, c)
}
