package life

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"pgregory.net/rapid"
)

var kinds = []kind{
	{name: "promote", draw: promote},
	{name: "change keys", draw: changeKeys},
	{name: "promote side by side", draw: promoteSideBySide},
	{name: "forget", draw: forget},
	{name: "encrypt again", draw: encryptAgain, rare: true},
	{name: "contest", draw: contest},
	{name: "promote a configuration", draw: promoteConfig},
	{name: "promote a bad release", draw: promoteBad},
	{name: "promote past a window", draw: promoteNow},
	{name: "promote to revive", draw: promoteToRevive},
	{name: "halt", draw: halt},
	{name: "guard again", draw: guardAgain},
	{name: "roll back", draw: rollBack},
	{name: "roll back the setup", draw: rollBackSetup},
	{name: "value", draw: setValue},
	{name: "bad value", draw: setBadValue},
	{name: "secret", draw: setSecret},
	{name: "bad secret", draw: setBadSecret},
	{name: "value past a window", draw: setNow},
	{name: "add", draw: addComponent},
	{name: "replace", draw: replaceComponent},
	{name: "remove", draw: removeComponent},
	{name: "shut a window", draw: shutWindow},
	{name: "open a window", draw: openWindow},
	{name: "hold", draw: hold},
	{name: "resume", draw: resume},
	{name: "drop-in", draw: editDropIn},
	{name: "kill", draw: kill},
	{name: "break", draw: breakServer},
	{name: "exit", draw: exit, rare: true},
	{name: "reboot", draw: reboot, rare: true},
	{name: "hang", draw: hang, rare: true},
	{name: "thaw", draw: thaw},
}

// followed reports whether the promoted setup has boxes follow a component.
func (m *model) followed(c *component) bool { return m.lines().get("", c.name) != "" }

// A box that is held as a whole takes all that has waited at once when it resumes. Whether a release then begins with
// the old setup or the new one is a race, so only one of the two may wait there.

func (m *model) mayPromote(c *component) bool {
	installable := !c.secret || m.lines().get("", secretKey(c)) != "" // or each release would only wait
	return m.followed(c) && installable && !slices.ContainsFunc(m.boxes, func(b *machine) bool {
		return b.setup != m.channels[setups].current()
	})
}

func (m *model) maySet() bool {
	return !slices.ContainsFunc(m.boxes, func(b *machine) bool {
		return b.held && slices.ContainsFunc(components, func(c *component) bool {
			return b.releaseDue(m.channels[c].current()) || b.valuesDue(c) || b.removalDue(c)
		})
	})
}

// The files of a release that can change.
const (
	newProgram = 1 << iota
	newConfig
	newTask
	newAll = newProgram | newConfig | newTask
)

// update promotes a release in which some files are new.
func (m *model) update(c *component, files int, urgent bool) *step {
	r := m.next(c)
	if files&newProgram != 0 {
		r.program = m.mark("program")
	}
	if files&newConfig != 0 {
		r.config = m.mark("config")
	}
	if files&newTask != 0 {
		r.task = m.mark("task")
	}
	ch, untaken := m.channels[c], m.untaken(c)
	ch.promote(r, urgent)
	if untaken { // nobody goes back to that
		ch.earlier = ch.earlier[:len(ch.earlier)-1]
	}
	m.effects.promoted = c
	return &step{release: r, command: append([]string{"update", "-file", r.file()}, pace(urgent)...)}
}

// untaken reports whether a box has given up what is promoted of a component, and none runs it.
func (m *model) untaken(c *component) bool {
	current := m.channels[c].current()
	gaveUp := false
	for _, b := range m.boxes {
		if in := b.installed[c]; b.follows(c) {
			if in.release == current.release {
				return false
			}
			gaveUp = gaveUp || in.failure != nil
		}
	}
	return gaveUp
}

func pace(urgent bool) []string {
	if urgent {
		return []string{"-now"}
	}
	return []string{"-spread", "0s"}
}

func anyFiles(t *rapid.T) int { return rapid.IntRange(1, newAll).Draw(t, "files") }

// reject has some boxes reject a mark.
func (m *model) reject(t *rapid.T, bad mark) (rejects []rejection) {
	boxes := rapid.Permutation(m.boxes).Draw(t, "boxes")
	for _, b := range boxes[:rapid.IntRange(1, len(boxes)).Draw(t, "how many")] {
		b.rejected[bad] = true
		rejects = append(rejects, rejection{label: b.label, mark: bad})
	}
	return rejects
}

func promote(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, m.mayPromote)
	if !ok {
		return nil
	}
	return m.update(c, anyFiles(t)|newProgram, false)
}

func promoteConfig(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, m.mayPromote)
	if !ok {
		return nil
	}
	return m.update(c, anyFiles(t)&newTask|newConfig, false)
}

func promoteBad(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, m.mayPromote)
	if !ok {
		return nil
	}
	return m.updateBad(t, c)
}

// updateBad promotes a release whose program or configuration some boxes reject.
func (m *model) updateBad(t *rapid.T, c *component) *step {
	if rapid.Bool().Draw(t, "configuration") {
		s := m.update(c, anyFiles(t)&newTask|newConfig, false)
		s.rejects = m.reject(t, s.release.config)
		return s
	}
	s := m.update(c, anyFiles(t)|newProgram, false)
	s.rejects = m.reject(t, s.release.program)
	return s
}

func promoteNow(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, m.mayPromote)
	if !ok || !slices.ContainsFunc(m.boxes, (*machine).shut) {
		return nil
	}
	return m.update(c, anyFiles(t), true)
}

// promoteToRevive takes away what has broken a server, and promotes a release that changes nothing which it reads.
func promoteToRevive(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, func(b *machine, c *component) bool {
		return b.installed[c].condition == refused && m.mayPromote(c)
	})
	if !ok {
		return nil
	}
	program := at.installation().release.program
	delete(at.box.rejected, program)
	s := m.update(at.component, newTask, false)
	s.rejects = []rejection{{label: at.box.label, mark: program, revoked: true}}
	return s
}

// steady reports whether all boxes run what is promoted of a component, and would take a release at once.
func (m *model) steady(c *component) bool {
	r := m.channels[c].current().release
	return m.mayPromote(c) && !slices.ContainsFunc(m.boxes, func(b *machine) bool {
		in := b.installed[c]
		return in.release != r || in.values != b.wanted(c) || in.condition != serving || in.changed ||
			!b.accepts(r, in.values) || b.obstacle(c, false) != nothing
	})
}

// halt promotes a bad release with -halt-after. A box that would accept it may or may not be faster than the halt.
func halt(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, m.steady)
	if !ok {
		return nil
	}
	s := m.updateBad(t, c)
	s.command = append(s.command, "-halt-after", strconv.Itoa(len(s.rejects)))
	s.wait = halts
	m.settle()
	halted := m.channels[c].current()
	for _, b := range m.boxes {
		if halted.endings[b.label] == failed {
			m.effects.passed = append(m.effects.passed, trouble{place: place{b.label, c.name}, event: "failed", change: halted})
		} else {
			halted.endings[b.label] = raced
			m.effects.touch(b, c.server(), unknown)
			m.effects.touch(b, c.worker(), unknown)
		}
	}
	m.rollBack(c, false)
	return s
}

// guardAgain runs `rollback -halt-after` for a promote that a box has given up.
func guardAgain(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, func(b *machine, c *component) bool {
		f := b.installed[c].failure
		return f != nil && !f.change.rollback && m.mayRollBack(c) && m.mayPromote(c) &&
			!slices.Contains(b.acceptedAfter, f.change) &&
			!slices.ContainsFunc(m.boxes, func(b *machine) bool { return b.holds(c) })
	})
	if !ok {
		return nil
	}
	m.rollBack(at.component, false)
	return &step{command: []string{"rollback", at.component.name, "-halt-after", "1"}, wait: halts}
}

// remembers reports whether every box still tells of a change. It tells of ten endings: a removal is one, and so is the
// install after it.
func (ch *channel) remembers(change int) bool {
	return len(ch.changes)-change+ch.changes[change].removals <= 8
}

func (m *model) mayRollBack(c *component) bool {
	ch := m.channels[c]
	goal := ch.goal()
	return goal != nil && ch.remembers(goal.promoted)
}

func rollBack(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, func(c *component) bool { return m.mayPromote(c) && m.mayRollBack(c) })
	if !ok {
		return nil
	}
	s := &step{command: []string{"rollback", c.name}}
	urgent := slices.ContainsFunc(m.boxes, (*machine).shut) && rapid.Bool().Draw(t, "now")
	if urgent {
		s.command = append(s.command, "-now")
	}
	m.rollBack(c, urgent)
	m.effects.promoted = c
	return s
}

func rollBackSetup(_ *rapid.T, m *model) *step {
	if !m.maySet() || !m.mayRollBack(setups) {
		return nil
	}
	if goal := m.channels[setups].goal(); goal.lines.secret() != "" && goal.promoted < m.forgotten {
		return nil // a box can't read it with its new keys, and may or may not have kept it
	}
	m.rollBack(setups, false)
	return &step{command: []string{"rollback", setups.name}}
}

// setLine promotes a setup with one other line.
func (m *model) setLine(l line, value string, urgent bool) *step {
	m.set(lines{l: value}, urgent)
	command := append([]string{"set", l.key + "=" + value}, pace(urgent)...)
	if l.label != "" {
		command = append(command, "-box", l.label)
	}
	return &step{command: command}
}

// greet promotes a new greeting, for all boxes or for one.
func (m *model) greet(t *rapid.T, urgent bool) *step {
	c, ok := oneOf(t, components, m.followed)
	if !ok || !m.maySet() {
		return nil
	}
	label := rapid.SampledFrom(append([]string{""}, labels...)).Draw(t, "box")
	return m.setLine(line{label, greetingKey(c)}, string(m.mark("greeting")), urgent)
}

// setValue corrects a greeting that a box rejects, if there is one: it would make every promote fail.
func setValue(t *rapid.T, m *model) *step {
	at, wrong := m.somewhere(t, func(b *machine, c *component) bool {
		return m.followed(c) && b.rejected[m.lines().values(b.label, c).greeting]
	})
	if !wrong || !m.maySet() {
		return m.greet(t, false)
	}
	own := line{at.box.label, greetingKey(at.component)}
	if _, there := m.lines()[own]; there {
		return m.setLine(own, "", false)
	}
	return m.setLine(line{key: own.key}, string(m.mark("greeting")), false)
}

func setBadValue(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, m.followed)
	if !ok || !m.maySet() {
		return nil
	}
	greeting := m.mark("greeting")
	rejects := m.reject(t, greeting)
	label := rapid.SampledFrom([]string{"", rejects[0].label}).Draw(t, "box")
	s := m.setLine(line{label, greetingKey(c)}, string(greeting), false)
	s.rejects = rejects
	return s
}

func setNow(t *rapid.T, m *model) *step {
	if !slices.ContainsFunc(m.boxes, (*machine).shut) {
		return nil
	}
	if m.followed(mail) && rapid.Bool().Draw(t, "secret") {
		return m.newSecret(true)
	}
	return m.greet(t, true)
}

func (m *model) newSecret(urgent bool) *step {
	if !m.followed(mail) || !m.maySet() {
		return nil
	}
	secret := string(m.mark(secretPrefix))
	m.set(lines{{key: secretKey(mail)}: secret}, urgent)
	return &step{command: append([]string{"set", secretKey(mail), "-secret"}, pace(urgent)...), input: secret}
}

// secretPrefix begins each secret, and nothing else that Sluice could print.
const secretPrefix = "xyzzy"

func setSecret(_ *rapid.T, m *model) *step { return m.newSecret(false) }

func setBadSecret(t *rapid.T, m *model) *step {
	s := m.newSecret(false)
	if s != nil {
		s.rejects = m.reject(t, mark(s.input))
	}
	return s
}

func addComponent(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, func(c *component) bool {
		return !slices.ContainsFunc(components, func(o *component) bool { return o.unit == c.unit && m.followed(o) })
	})
	if !ok || !m.maySet() {
		return nil
	}
	return m.setLine(line{key: c.name}, "stable", false)
}

// removeComponent leaves one component, so that there is something to promote.
func removeComponent(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, func(c *component) bool {
		return m.followed(c) && slices.ContainsFunc(components, func(o *component) bool { return o != c && m.followed(o) })
	})
	if !ok || !m.maySet() {
		return nil
	}
	return m.setLine(line{key: c.name}, "", false)
}

func replaceComponent(_ *rapid.T, m *model) *step {
	old, successor := web, site
	if m.followed(site) {
		old, successor = site, web
	}
	if !m.followed(old) || !m.maySet() {
		return nil
	}
	m.set(lines{{key: old.name}: "", {key: successor.name}: "stable"}, false)
	return &step{command: append([]string{"set", old.name + "=", successor.name + "=stable"}, pace(false)...)}
}

// farWindow does not open while the test runs.
var farWindow = fmt.Sprintf("%s 1h", time.Now().Add(-2*time.Hour).Format("15:04"))

func (m *model) hasWindow(label string) bool { return m.lines().get(label, windowKey) != "" }

func shutWindow(t *rapid.T, m *model) *step {
	if slices.ContainsFunc(labels, m.hasWindow) || !m.maySet() {
		return nil
	}
	return m.setLine(line{rapid.SampledFrom(labels).Draw(t, "box"), windowKey}, farWindow, false)
}

func openWindow(t *rapid.T, m *model) *step {
	label, ok := oneOf(t, labels, m.hasWindow)
	if !ok || !m.maySet() {
		return nil
	}
	return m.setLine(line{label, windowKey}, "", false)
}
