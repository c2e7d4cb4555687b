package life

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/test/box"
)

// facts say in words how things are, by place. What is absent has none.
type facts map[place]string

// differences lists where facts are not the wanted ones.
func (got facts) differences(want facts) (lines []string) {
	places := maps.Clone(got)
	maps.Copy(places, want)
	for at := range places {
		if got[at] != want[at] {
			lines = append(lines, fmt.Sprintf("%s is %q, want %q", at, got[at], want[at]))
		}
	}
	slices.Sort(lines)
	return lines
}

// A reply is what testdata/server.py answers.
type reply struct {
	Program  mark `json:"program"`
	Config   mark `json:"config"`
	Greeting mark `json:"greeting"`
	Secret   mark `json:"secret"`
	DropIn   mark `json:"drop_in"`
	Reloads  int  `json:"reloads"`
}

func (r reply) fact() string {
	return strings.Join(strings.Fields(fmt.Sprintln(serving, r.Program, r.Config, r.Greeting, r.Secret, r.DropIn)), " ")
}

// A run is one of a service, from its start to its end.
type run struct {
	invocation string
	reloads    int
	alive      bool
}

// reality is what the boxes run. None of it comes from Sluice's records.
type reality struct {
	facts facts         // of each unit how it is doing, and of each component which files are installed
	runs  map[place]run // of each unit
}

// effectOn returns what has happened to a unit between two observations.
func (r reality) effectOn(at place, before reality) effect {
	now, then := r.runs[at], before.runs[at]
	switch {
	case now.invocation != then.invocation, now.alive != then.alive:
		return restarted
	case now.reloads != then.reloads:
		return reloaded
	}
	return untouched
}

// units are the names of all units that a box may have.
var units = []string{web.server(), web.worker(), mail.server(), mail.worker()}

// observe looks at the boxes. A server that is frozen can't be asked, and keeps the reloads that it had before.
func (w *world) observe(before reality) reality {
	r := reality{facts: facts{}, runs: map[place]run{}}
	for label, b := range w.boxes {
		for _, c := range components {
			if set, err := os.Readlink(filepath.Join(b.Root, "opt/sluice", c.name, "current")); err == nil {
				r.facts[place{label, c.name}] = filepath.Base(set)
			}
		}
		shown := w.show(b)
		for _, c := range []*component{web, mail} {
			for _, unit := range []string{c.server(), c.worker()} {
				at, properties := place{label, unit}, shown[unit]
				if properties["LoadState"] == "not-found" && properties["MainPID"] == "0" {
					continue
				}
				fact, reloads := w.inspect(b, c, properties, before.runs[at].reloads)
				r.facts[at] = fact
				r.runs[at] = run{properties["InvocationID"], reloads, properties["MainPID"] != "0"}
			}
		}
	}
	return r
}

// show returns the properties of each unit.
func (w *world) show(b *box.Box) map[string]map[string]string {
	out, err := b.Exec(w.Context(), append([]string{"systemctl", "show", "-p",
		"Id,LoadState,ActiveState,InvocationID,MainPID,Result,ExecMainStatus"}, units...)...)
	w.check(err)
	shown := map[string]map[string]string{}
	for block := range strings.SplitSeq(out, "\n\n") {
		properties := map[string]string{}
		for line := range strings.FieldsSeq(block) {
			key, value, _ := strings.Cut(line, "=")
			properties[key] = value
		}
		shown[properties["Id"]] = properties
	}
	return shown
}

// inspect says how a unit of a component is doing, and how often it has reloaded.
func (w *world) inspect(b *box.Box, c *component, unit map[string]string, reloads int) (string, int) {
	switch state := unit["ActiveState"]; {
	case state == "failed" && unit["Result"] == "signal":
		return string(killed), reloads
	case state == "failed" && unit["ExecMainStatus"] == "78":
		return string(refused), reloads
	case state != "active":
		return state, reloads
	case unit["Id"] == c.worker():
		task, _ := os.ReadFile(filepath.Join(b.Root, c.taskFile()))
		return string(task), 0
	}
	if status, _ := os.ReadFile(b.Proc(unit["MainPID"]) + "/status"); strings.Contains(string(status), "State:\tT") {
		return string(hung), reloads
	}
	out, err := b.Exec(w.Context(), "curl", "-sS", "--max-time", "60", fmt.Sprintf("http://127.0.0.1:%d/", c.port))
	var r reply
	if err == nil {
		err = json.Unmarshal([]byte(out), &r)
	}
	if err != nil {
		return err.Error(), reloads
	}
	r.Greeting = cmp.Or(w.winners[r.Greeting], r.Greeting)
	return r.fact(), r.Reloads
}
