package life

import (
	"fmt"
	"maps"
	"slices"
)

// A component has two services: UNIT.service, which answers HTTP, and UNIT-worker.service, which reads no values.
type component struct {
	name   string
	unit   string
	port   int
	secret bool // it can't be installed without one
}

func (c *component) server() string { return c.unit + ".service" }
func (c *component) worker() string { return c.unit + "-worker.service" }

var (
	web  = &component{name: "web", unit: "web", port: 8081}
	site = &component{name: "site", unit: "web", port: 8081} // web under another name: one replaces the other
	mail = &component{name: "mail", unit: "mail", port: 8082, secret: true}

	components = []*component{web, site, mail}

	// setups is the component whose releases say what boxes run.
	setups = &component{name: "box"}
)

var labels = []string{"north", "south"}

// A mark is the content of a file, a value or a secret. Each is used once, so a service can tell which one it has.
type mark string

// A release is one of a component with services, or a setup.
type release struct {
	component *component
	version   string
	program   mark // the server restarts for it
	config    mark // the server reloads for it
	task      mark // the worker restarts for it
	lines     lines
	ran       bool // on any box
	promoted  int  // how many changes its channel had before it
	sealedFor int  // of a setup: the newest of the founder's keys that can read its secret
}

// lines are those of a setup.
type lines map[line]string

// A line is a key for one box, or for all if label is empty.
type line struct{ label, key string }

func (l lines) get(label, key string) string {
	if value, own := l[line{label, key}]; own {
		return value
	}
	return l[line{key: key}]
}

const (
	windowKey       = "SLUICE_WINDOW"
	defaultGreeting = "hello"
)

func greetingKey(c *component) string { return c.name + ".GREETING" }
func secretKey(c *component) string   { return c.name + ".PASSWORD" }

// secret returns the only secret that a setup can have, or "".
func (l lines) secret() string { return l.get("", secretKey(mail)) }

type values struct{ greeting, secret mark }

func (l lines) values(label string, c *component) values {
	v := values{greeting: mark(l.get(label, greetingKey(c))), secret: mark(l.get(label, secretKey(c)))}
	if v.greeting == "" {
		v.greeting = defaultGreeting
	}
	return v
}

// An ending is how a change ended on a box.
type ending int

const (
	open ending = iota
	took
	failed
	raced   // a halt came while the box may have been taking it
	unclear // the box has taken a setup, and has trouble that may or may not come of it
)

// A change is a promote or a rollback.
type change struct {
	release  *release
	rollback bool
	urgent   bool
	endings  map[string]ending // by label
	removals int               // of its component since, from any box
}

type channel struct {
	changes []*change
	earlier []*release // to which a rollback can go, the newest last
}

func (ch *channel) current() *change { return ch.changes[len(ch.changes)-1] }

func (ch *channel) promote(r *release, urgent bool) {
	if len(ch.changes) > 0 {
		ch.earlier = append(ch.earlier, ch.current().release)
	}
	r.promoted = len(ch.changes)
	ch.changes = append(ch.changes, &change{release: r, urgent: urgent, endings: map[string]ending{}})
}

// goal returns the newest earlier release that a box has run, or nil.
func (ch *channel) goal() *release {
	for _, r := range slices.Backward(ch.earlier) {
		if r.ran {
			return r
		}
	}
	return nil
}

func (m *model) rollBack(c *component, urgent bool) {
	m.effects.rolledBack = true
	m.effects.newSetup = c == setups
	ch := m.channels[c]
	goal := ch.goal()
	ch.earlier = ch.earlier[:slices.Index(ch.earlier, goal)]
	ch.changes = append(ch.changes, &change{release: goal, rollback: true, urgent: urgent, endings: map[string]ending{}})
}

// A condition is how a server is doing.
type condition string

const (
	absent  condition = "absent"
	serving condition = "serving"
	killed  condition = "killed"   // and not started again yet
	exited  condition = "inactive" // with 0, though nobody has asked it to
	refused condition = "refused"  // it exited with 78, so nobody starts it again
	hung    condition = "hung"
)

// A failure is a change that a box has given up.
type failure struct {
	change *change
	values values
	twice  bool // the build before did not come up either
}

// An installation is one component on one box.
type installation struct {
	release   *release // nil if nothing is installed
	values    values
	condition condition
	held      bool
	changed   bool // the owner has added a drop-in since the last roll
	repairs   int  // since the last roll
	failure   *failure
	unfit     *values // promoted values that the release did not work with
	unfitBy   *change // the setup that the box had then
}

// A machine is the model of one box.
type machine struct {
	label     string
	held      bool
	setup     *change
	seen      map[*component]*change // the newest change of each that has reached it, until it is removed
	rejected  map[mark]bool
	dropIns   map[string]mark // by unit; they are the owner's, and outlive components
	installed map[*component]*installation
	// acceptedAfter has the changes that were current when it was accepted again. Its failure halts none of them.
	acceptedAfter []*change
}

func (b *machine) follows(c *component) bool { return b.setup.release.lines.get(b.label, c.name) != "" }
func (b *machine) shut() bool                { return b.setup.release.lines.get(b.label, windowKey) != "" }
func (b *machine) holds(c *component) bool   { return b.held || b.installed[c].held }

func (b *machine) wanted(c *component) values { return b.setup.release.lines.values(b.label, c) }

// reports says whether the box has a row for a component.
func (b *machine) reports(c *component) bool { return b.follows(c) || b.seen[c] != nil }

func (b *machine) accepts(r *release, v values) bool {
	return !slices.ContainsFunc([]mark{r.program, r.config, v.greeting, v.secret},
		func(m mark) bool { return b.rejected[m] })
}

// rival returns the other component that is installed with the units of c, or nil.
func (b *machine) rival(c *component) *component {
	for _, other := range components {
		if other != c && other.unit == c.unit && b.installed[other].release != nil {
			return other
		}
	}
	return nil
}

// A model is what a fleet should be like, by the manual.
type model struct {
	channels map[*component]*channel
	boxes    []*machine
	marks    int
	effects  *effects // of the step that is being drawn
	operator person   // who takes that step

	founderKey int // how often it was changed
	forgotten  int // how many changes the setup had when a box was last forgotten
}

// newModel returns a fleet whose boxes are about to enroll. Each component has a release, and boxes follow web.
func newModel() *model {
	m := &model{channels: map[*component]*channel{setups: {}}, effects: newEffects()}
	m.channels[setups].promote(&release{component: setups, lines: lines{{key: web.name}: "stable"}}, false)
	for _, c := range components {
		m.channels[c] = &channel{}
		m.channels[c].promote(&release{component: c, version: "1", program: m.mark("program"), config: m.mark("config"),
			task: m.mark("task")}, false)
	}
	for _, label := range labels {
		b := &machine{label: label, rejected: map[mark]bool{}, dropIns: map[string]mark{},
			seen:      map[*component]*change{},
			installed: map[*component]*installation{}}
		for _, c := range components {
			b.installed[c] = &installation{condition: absent}
		}
		m.boxes = append(m.boxes, b)
	}
	return m
}

func (m *model) mark(kind string) mark {
	m.marks++
	return mark(fmt.Sprintf("%s-%d", kind, m.marks))
}

// lines returns the setup that is promoted.
func (m *model) lines() lines { return m.channels[setups].current().release.lines }

// set promotes a setup in which some lines differ. An empty value removes a line.
func (m *model) set(edits lines, urgent bool) {
	m.effects.newSetup = true
	next := maps.Clone(m.lines())
	maps.Copy(next, edits)
	maps.DeleteFunc(next, func(_ line, value string) bool { return value == "" })
	r := &release{component: setups, lines: next, sealedFor: m.founderKey}
	if last := m.channels[setups].current().release; next.secret() == last.lines.secret() && !m.readsSecret(m.operator) {
		r.sealedFor = last.sealedFor
	}
	m.channels[setups].promote(r, urgent)
}

// next returns a copy of the current release of a component, under a new version.
func (m *model) next(c *component) *release {
	ch := m.channels[c]
	last := ch.current().release
	return &release{component: c, version: fmt.Sprint(len(ch.changes) + 1), program: last.program, config: last.config,
		task: last.task}
}
