package life

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"sluice/internal/reason"
)

// The types here have the members that docs/contracts.md promises, and share nothing with those that write them.

// decode reads all JSON values of a text.
func decode[T any](w *world, text string) (all []T) {
	w.Helper()
	for decoder := json.NewDecoder(strings.NewReader(text)); ; {
		var value T
		err := decoder.Decode(&value)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			w.Fatalf("%v in %s", err, text)
		}
		all = append(all, value)
	}
}

// report runs a command that prints one JSON value.
func report[T any](w *world, args ...string) T {
	w.Helper()
	all := decode[T](w, w.must(append(args, "-json")...))
	if len(all) != 1 {
		w.Fatalf("sluice %s prints %d JSON values", args[0], len(all))
	}
	return all[0]
}

// fail ends the test if anything is wrong.
func (w *world) fail(what string, wrong []string) {
	w.Helper()
	if len(wrong) > 0 {
		slices.Sort(wrong)
		w.Fatalf("%s:\n%s", what, strings.Join(wrong, "\n"))
	}
}

type row struct {
	Label     string      `json:"label"`
	Component string      `json:"component"`
	Running   string      `json:"running"`
	Target    string      `json:"target"`
	State     string      `json:"state"`
	Reason    reason.Text `json:"reason"`
	Late      bool        `json:"late"`
	New       bool        `json:"new"`
}

// alarms reports whether a row asks for a person.
func (r row) alarms() bool {
	return r.Late || slices.ContainsFunc(r.Reason.List(), func(r reason.Reason) bool {
		return r.Code.Severity() == reason.Fault
	})
}

func (r row) place() place { return place{r.Label, r.Component} }

func (w *world) status() []row {
	return report[struct {
		Boxes []row `json:"boxes"`
	}](w, "status").Boxes
}

// pipeline is the component of Sluice itself, which no step changes.
const pipeline = "sluice"

func wrongVerdicts(rows []row, want map[place]verdict) (wrong []string) {
	missing := maps.Clone(want)
	for _, r := range rows {
		v, wanted := want[r.place()]
		delete(missing, r.place())
		if r.Component == pipeline {
			v, wanted = verdict{states: []string{"current"}}, true
		}
		switch {
		case !wanted:
			wrong = append(wrong, fmt.Sprintf("status has %+v, want no such row", r))
		case !v.fits(r):
			wrong = append(wrong, fmt.Sprintf("status has %+v, want %+v", r, v))
		}
	}
	for at := range missing {
		wrong = append(wrong, fmt.Sprintf("status has no row for %s", at))
	}
	return wrong
}

// symptoms are the codes that a row must not have without cause.
var symptoms = []string{"down", "hung", "looping", "values"}

func (v verdict) fits(r row) bool {
	has := func(code string) bool { return r.Reason.List().Has(reason.Code(code)) }
	for _, code := range slices.Concat(v.codes, symptoms) {
		if has(code) != slices.Contains(v.codes, code) {
			return false
		}
	}
	versions := r.Component == setups.name || r.Component == pipeline || r.Running == v.running && r.Target == v.target
	return versions && !r.New && slices.Contains(v.states, r.State) && r.alarms() == v.needsPerson
}

func (e expectation) needsPerson(label string) bool {
	for at, v := range e.verdicts {
		if v.needsPerson && at.label == label {
			return true
		}
	}
	return false
}

// checkCheck checks the exit status of `status -check`, for each box.
func (p *player) checkCheck(want expectation) {
	for _, label := range labels {
		wanted := 0
		if want.needsPerson(label) {
			wanted = 1
		}
		if a := p.sluice("", "status", "-check", label); a.status != wanted {
			p.Fatalf("want exit status %d, but %s", wanted, a)
		}
	}
}

// checkWhy checks that `why` has the same verdicts, and gives advice on what needs a person.
func (p *player) checkWhy(want expectation) {
	var rows []row
	var wrong []string
	for _, label := range labels {
		for _, why := range report[[]struct {
			Row  row         `json:"row"`
			Code reason.Code `json:"code"`
			Do   string      `json:"do"`
		}](p.world, "why", label) {
			rows = append(rows, why.Row)
			needed := want.verdicts[why.Row.place()].needsPerson
			if (why.Code.Severity() == reason.Fault) != needed || why.Do == "" {
				wrong = append(wrong, fmt.Sprintf("%+v, though that it needs a person is %t", why, needed))
			}
		}
	}
	p.fail("why is wrong", append(wrong, wrongVerdicts(rows, want.verdicts)...))
}

type historyLine struct {
	Component string `json:"component"`
	Action    string `json:"action"`
	To        string `json:"to"`
	Took      int    `json:"took"`
	Failed    int    `json:"failed"`
	Why       string `json:"why"`
}

// history returns the changes of each component, the newest last.
func (w *world) history() map[string][]historyLine {
	changes := map[string][]historyLine{}
	for _, l := range report[struct {
		History []historyLine `json:"history"`
	}](w, "history").History {
		changes[l.Component] = append(changes[l.Component], l)
	}
	return changes
}

func (w *world) wrongHistory(want map[string][]entry) (wrong []string) {
	got := w.history()
	for name, entries := range want {
		if len(got[name]) != len(entries) {
			wrong = append(wrong, fmt.Sprintf("the history of %s is %+v, want %+v", name, got[name], entries))
			continue
		}
		for i, e := range entries {
			l := got[name][i]
			same := l.Action == e.action && (e.to == "" || l.To == e.to)
			counts := e.allows(l.Took, l.Failed) && (l.Why != "") == (l.Failed > 0)
			if !same || e.counted && !counts {
				wrong = append(wrong, fmt.Sprintf("change %d in the history is %+v, want %+v", i+1, l, e))
			}
		}
	}
	return wrong
}

// eachUnit yields every place that a unit may have.
func eachUnit(yield func(place) bool) {
	for _, label := range labels {
		for _, unit := range units {
			if !yield(place{label, unit}) {
				return
			}
		}
	}
}

// missingEffects lists the units to which less has happened than should. A server that is started again after a failed
// roll looks as it did before.
func missingEffects(want expectation, now, before reality) (wrong []string) {
	for at := range eachUnit {
		wanted := want.units[at]
		if got := now.effectOn(at, before); wanted != unknown && got < wanted && now.facts[at] != "" {
			wrong = append(wrong, fmt.Sprintf("%s is %s, want it %s", at, got, wanted))
		}
	}
	return wrong
}

// checkEffects checks that no service was restarted or reloaded without need.
func (p *player) checkEffects(want expectation, now reality) {
	var wrong []string
	for at := range eachUnit {
		if got := now.effectOn(at, p.reality); got > want.units[at] {
			wrong = append(wrong, fmt.Sprintf("%s was %s, want it %s", at, got, want.units[at]))
		}
	}
	p.fail("services were disturbed", wrong)
}
