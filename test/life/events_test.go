package life

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

type event struct {
	Event     string   `json:"event"`
	Component string   `json:"component"`
	Version   string   `json:"version"`
	Names     []string `json:"names"`
	Text      string   `json:"text"`
}

// isAbout reports whether an event names a component on a box. One that is about several components names none.
func (e event) isAbout(at place) bool {
	return (e.Component == at.name || e.Component == "") && slices.Contains(e.Names, at.label)
}

// events has the notifier look once. It remembers what it has told in a folder.
func (w *world) events(memory string) []event {
	file := filepath.Join(w.folder, "events.json")
	w.check(os.WriteFile(file, nil, 0o600))
	c := w.command(filepath.Join(w.bin, "sluice"), "status", "-exec", "cat >>"+file)
	c.Env = append(c.Env, "XDG_CACHE_HOME="+memory)
	if out, err := c.CombinedOutput(); err != nil {
		w.Fatalf("sluice status -exec: %v: %s", err, out)
	}
	text, err := os.ReadFile(file)
	w.check(err)
	return decode[event](w, string(text))
}

// flappingAfter is how often a component of a box is told of before the notifier holds back its news.
const flappingAfter = 3

// A listener is somebody who has heard all events so far. The notifier holds some back for a quarter of an hour, as
// docs/watching.md says: those are allowed, and not demanded.
type listener struct {
	memory  string           // of the notifier
	told    map[trouble]bool // and not over since
	failed  map[*change]bool // each that was told of as failed: a box that fails it later may be an "attention"
	before  map[trouble]bool // all that there were at the last look
	times   map[place]int    // how often each has needed attention
	spread  map[place]bool   // by code in place of the label: all boxes have had it at once
	worried bool             // trouble was told, and not yet that all is well
}

func newListener(memory string) *listener {
	return &listener{memory: memory, told: map[trouble]bool{}, failed: map[*change]bool{}, times: map[place]int{},
		spread: map[place]bool{}}
}

func (l *listener) heldBack(t trouble) bool {
	damped := l.times[t.subject()] >= flappingAfter || l.spread[place{t.code, t.subject().name}]
	return t.known || l.mayBeAttention(t) && damped
}

func (l *listener) mayBeAttention(t trouble) bool {
	return t.event == "attention" || l.failed[t.change]
}

// tells reports whether an event is about a trouble.
func (l *listener) tells(e event, t trouble) bool {
	if e.Event == "attention" {
		return l.mayBeAttention(t) && e.isAbout(t.place)
	}
	version := t.change == nil || t.name == setups.name || e.Version == t.change.release.version
	return e.Event == t.event && e.isAbout(t.place) && version
}

func (l *listener) flapping() bool {
	for _, times := range l.times {
		if times >= flappingAfter {
			return true
		}
	}
	return false
}

// listen returns what is wrong with the events of a look: each new trouble is told, nothing else is, and somebody
// hears when it is over.
func (l *listener) listen(heard []event, want expectation) (wrong []string) {
	maps.DeleteFunc(l.told, func(t trouble, _ bool) bool { return t.event == "attention" && !want.troubles[t] })
	news := slices.DeleteFunc(slices.AppendSeq(slices.Clone(want.passed), maps.Keys(want.troubles)),
		func(t trouble) bool { return l.told[t] || t.known && len(l.spread) == 0 })
	for _, t := range news {
		told := slices.ContainsFunc(heard, func(e event) bool { return l.tells(e, t) })
		if !told && !l.heldBack(t) {
			wrong = append(wrong, fmt.Sprintf("no event %q of %s %s", t.event, t.place, t.code))
		}
		l.told[t] = told
	}
	for t := range want.troubles {
		if l.failed[t.change] && !l.before[t] && !slices.Contains(news, t) { // the box has tried again: that may be told
			news = append(news, t)
		}
	}
	for _, e := range heard {
		if !l.hear(e, news, want) {
			wrong = append(wrong, fmt.Sprintf("there is no cause for %+v", e))
		}
	}
	l.before = want.troubles
	for _, t := range news {
		if t.change != nil && l.told[t] {
			l.failed[t.change] = true
		}
	}
	for t := range want.troubles {
		if !slices.ContainsFunc(labels, func(label string) bool { return !want.troubles[t.on(label)] }) {
			l.spread[place{t.code, t.subject().name}] = true
		}
	}
	if l.worried && want.well() && !l.flapping() {
		wrong = append(wrong, "no event says that all is well")
	}
	return wrong
}

// hear takes note of an event, and reports whether there is a cause for it.
func (l *listener) hear(e event, news []trouble, want expectation) bool {
	switch e.Event {
	case "well":
		worried := l.worried
		l.worried = false
		clear(l.spread)
		return worried && want.well()
	case "rollback":
		return want.rolledBack
	case "attention":
		for t := range want.troubles {
			if l.tells(e, t) && slices.Contains(news, t) {
				l.times[t.subject()]++
			}
		}
	}
	l.worried = true
	return slices.ContainsFunc(news, func(t trouble) bool { return e.isAbout(t.place) })
}

func (p *player) checkEvents(want expectation) {
	heard := p.as(founder).events(p.listener.memory)
	for _, e := range heard {
		p.Logf("    %s: %s", e.Event, e.Text)
	}
	p.fail("the events are wrong", p.listener.listen(heard, want))

	// A notifier that has just been set up holds nothing back, and tells nothing of the past.
	heard = p.events(p.TempDir())
	now := expectation{effects: newEffects(), verdicts: want.verdicts, troubles: want.troubles}
	p.fail(fmt.Sprintf("the events of a new notifier %+v are wrong", heard), newListener("").listen(heard, now))
}
