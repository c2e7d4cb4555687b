package life

import (
	"fmt"
	"slices"

	"pgregory.net/rapid"
)

// A spot is a component on a box of the model.
type spot struct {
	box       *machine
	component *component
}

func (s spot) installation() *installation { return s.box.installed[s.component] }

// somewhere draws a spot that fits. It reports whether there is one.
func (m *model) somewhere(t *rapid.T, fits func(*machine, *component) bool) (spot, bool) {
	var all []spot
	for _, b := range m.boxes {
		for _, c := range components {
			all = append(all, spot{b, c})
		}
	}
	return oneOf(t, all, func(s spot) bool { return fits(s.box, s.component) })
}

func (b *machine) serves(c *component) bool { return b.installed[c].condition == serving }

func (b *machine) runs(format string, args ...any) *step {
	return &step{box: b.label, script: fmt.Sprintf(format, args...)}
}

// hold holds a box, or one of its components. One hold at a time leaves enough that moves.
func hold(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, func(b *machine, c *component) bool { return b.installed[c].release != nil })
	held := func(b *machine) bool { return slices.ContainsFunc(components, b.holds) }
	if !ok || slices.ContainsFunc(m.boxes, held) {
		return nil
	}
	if rapid.Bool().Draw(t, "whole box") {
		at.box.held = true
		return at.box.runs("sluice hold")
	}
	at.installation().held = true
	return at.box.runs("sluice hold %s", at.component.name)
}

func resume(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, (*machine).holds)
	if !ok {
		return nil
	}
	if at.box.held {
		at.box.held = false
		return at.box.runs("sluice resume")
	}
	at.installation().held = false
	return at.box.runs("sluice resume %s", at.component.name)
}

// editDropIn adds a drop-in to a server or takes it away, and restarts the server.
func editDropIn(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, (*machine).serves)
	if !ok {
		return nil
	}
	b, unit := at.box, at.component.server()
	folder := "/etc/systemd/system/" + unit + ".d"
	edit := "rm -r " + folder
	_, there := b.dropIns[unit]
	if there {
		delete(b.dropIns, unit)
	} else {
		b.dropIns[unit] = m.mark("drop-in")
		edit = fmt.Sprintf(`mkdir %[1]s && printf '[Service]\nEnvironment=DROP_IN=%[2]s\n' >%[1]s/own.conf`, folder,
			b.dropIns[unit])
	}
	at.installation().changed = !there
	m.start(b, at.component)
	return b.runs("%s && systemctl daemon-reload && systemctl restart %s", edit, unit)
}

// maxRepairs is how often a box starts a server again before it calls that looping, which lasts for a minute.
const maxRepairs = 2

func (b *machine) mayDie(c *component) bool {
	return b.serves(c) && b.installed[c].repairs < maxRepairs
}

// signal sends a signal to a server, which is then in another condition.
func (m *model) signal(at spot, signal string, then condition) *step {
	at.installation().condition = then
	if then == killed || then == exited {
		m.effects.touch(at.box, at.component.server(), restarted)
	}
	return at.box.runs("systemctl kill -s %s %s", signal, at.component.server())
}

func kill(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, (*machine).mayDie)
	if !ok {
		return nil
	}
	return m.signal(at, "KILL", killed)
}

// exit has a server end as if all were well.
func exit(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, (*machine).mayDie)
	if !ok {
		return nil
	}
	return m.signal(at, "USR1", exited)
}

// breakServer kills a server that its box then rejects.
func breakServer(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, (*machine).mayDie)
	if !ok {
		return nil
	}
	program := at.installation().release.program
	at.box.rejected[program] = true
	s := m.signal(at, "KILL", killed)
	s.rejects = []rejection{{label: at.box.label, mark: program}}
	return s
}

// reboot shows that what runs is also what starts.
func reboot(t *rapid.T, m *model) *step {
	b := rapid.SampledFrom(m.boxes).Draw(t, "box")
	for _, c := range components {
		if b.installed[c].release != nil {
			m.start(b, c)
			m.effects.touch(b, c.worker(), restarted)
		}
	}
	return &step{box: b.label, reboots: true}
}

func hang(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, (*machine).serves)
	if !ok {
		return nil
	}
	s := m.signal(at, "STOP", hung)
	// A server that has not answered since its start has all of pass_within to do so.
	passed := fmt.Sprintf(`grep -o 'passed_uptime_ms[^,]*' /run/sluice-probe/%s.json`, at.component.name)
	s.script = fmt.Sprintf(`was=$(%[1]s); while [ "$(%[1]s)" = "$was" ]; do sleep 1; done; `, passed) + s.script
	return s
}

func thaw(t *rapid.T, m *model) *step {
	at, ok := m.somewhere(t, func(b *machine, c *component) bool { return b.installed[c].condition == hung })
	if !ok {
		return nil
	}
	return m.signal(at, "CONT", serving)
}
