package life

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A step is one thing that happens to the fleet, and what must be so afterwards.
type step struct {
	kind     string
	operator person      // gives the command, and looks at the fleet afterwards
	rejects  []rejection // first, boxes are made to reject these, or to accept them again
	release  *release    // is packed, for the command

	keyChange *keyChange
	forgotten string // a box that is forgotten, enrolled and accepted again, before the command
	beside    *step  // the command that the other operator gives at the same moment
	contested mark   // the greeting of whichever of the two is faster; "" if both can succeed

	// Either the operator gives a command, or the owner of a box runs a script there.
	command []string
	input   string
	box     string
	script  string
	reboots bool // in place of a script

	wait wait
	want expectation
}

// A rejection makes a server refuse a mark on one box.
type rejection struct {
	label   string
	mark    mark
	revoked bool
}

func (s *step) String() string {
	var parts []string
	for _, r := range s.rejects {
		verb := "rejects"
		if r.revoked {
			verb = "accepts"
		}
		parts = append(parts, fmt.Sprintf("%s %s %s", r.label, verb, r.mark))
	}
	if r := s.release; r != nil {
		parts = append(parts, fmt.Sprintf("%s %s has %s, %s, %s", r.component.name, r.version, r.program, r.config, r.task))
	}
	if s.script != "" {
		parts = append(parts, s.box+"# "+s.script)
	}
	if s.reboots {
		parts = append(parts, s.box)
	}
	if s.keyChange != nil {
		parts = append(parts, fmt.Sprintf("%+v", *s.keyChange))
	}
	if s.forgotten != "" {
		parts = append(parts, s.forgotten)
	}
	if s.command != nil {
		parts = append(parts, strings.TrimSpace(fmt.Sprintf("%s$ sluice %s %s", s.operator, strings.Join(s.command, " "),
			s.input)))
	}
	if s.beside != nil {
		parts = append(parts, s.beside.String())
	}
	return s.kind + ": " + strings.Join(parts, "; ")
}

// A kind of step.
type kind struct {
	name string
	// draw changes the model as the step changes the fleet, except for what boxes then do by themselves. If no such
	// step is possible now, it changes nothing and returns nil.
	draw func(*rapid.T, *model) *step
	rare bool // it takes long, or is much like another one
}

// scripts draws scripts of a length. The first step is the enrolment.
//
// Steps are dealt in rounds, like cards, so that even a short script has most kinds: in a round, each kind that is
// possible comes once. The first round has no rare ones.
func scripts(length int) *rapid.Generator[[]*step] {
	return rapid.Custom(func(t *rapid.T) []*step {
		m := newModel()
		m.settle()
		script := []*step{{kind: "enroll", operator: founder, want: m.expect()}}
		deck := slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return k.rare })
		for len(script) < length {
			s := m.deal(t, deck)
			if s == nil {
				deck = slices.Clone(kinds)
				continue
			}
			deck = slices.DeleteFunc(deck, func(k kind) bool { return k.name == s.kind })
			script = append(script, s)
		}
		return script
	})
}

// deal draws a step of one of the kinds, or returns nil if none is possible.
func (m *model) deal(t *rapid.T, deck []kind) *step {
	m.operator = rapid.SampledFrom(operators).Draw(t, "operator")
	for _, k := range rapid.Permutation(deck).Draw(t, "kinds") {
		m.effects = newEffects()
		if s := k.draw(t, m); s != nil {
			m.settle()
			s.kind = k.name
			s.operator = m.operator
			s.want = m.expect()
			if s.command != nil && s.wait == noWait {
				s.wait = m.wait()
			}
			return s
		}
	}
	return nil
}

// oneOf draws one of the things that fit. It reports whether there is one.
func oneOf[T any](t *rapid.T, all []T, fits func(T) bool) (T, bool) {
	fitting := slices.DeleteFunc(slices.Clone(all), func(thing T) bool { return !fits(thing) })
	if len(fitting) == 0 {
		var none T
		return none, false
	}
	return rapid.SampledFrom(fitting).Draw(t, "one"), true
}

// A kind whose conditions are never met would test nothing, and nobody would notice.
func TestLongScriptsHaveEveryKind(t *testing.T) {
	drawn := map[string]bool{}
	for _, s := range scripts(longScript).Example(1) {
		drawn[s.kind] = true
	}
	for _, k := range kinds {
		if !drawn[k.name] {
			t.Errorf("no step of kind %q in %d", k.name, longScript)
		}
	}
}

// `make test` plays only this script, and each new kind deals its cards anew. If this fails, reorder kinds.
func TestTheShortScriptGoesOnWithANewKey(t *testing.T) {
	script := scripts(shortScript).Example(1)
	changed := slices.IndexFunc(script, func(s *step) bool { return s.keyChange != nil })
	if changed < 0 {
		t.Fatal("no key is changed")
	}
	for _, operator := range operators {
		if !slices.ContainsFunc(script[changed:], func(s *step) bool { return s.command != nil && s.operator == operator }) {
			t.Errorf("the %s gives no command after the change of keys", operator)
		}
	}
}

// The command that a failure prints plays fewer steps of the same seed.
func TestAShortScriptBeginsTheLongOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Int().Draw(t, "seed")
		short, long := scripts(shortScript).Example(seed), scripts(2*shortScript).Example(seed)
		for i, s := range short {
			if s.String() != long[i].String() {
				t.Fatalf("step %d is %q, and in the long script %q", i, s, long[i])
			}
		}
	})
}
