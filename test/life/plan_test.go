package life

import (
	"fmt"
	"slices"
)

// A plannedEffect is what -plan says of a component on a box.
type plannedEffect struct {
	Label     string   `json:"label"`
	Component string   `json:"component"`
	From      string   `json:"from"`
	Refused   []any    `json:"refused"`
	Waits     []any    `json:"waits"`
	Window    string   `json:"window"`
	Restarts  []string `json:"restarts"`
	Reloads   []string `json:"reloads"`
	Starts    []string `json:"starts"`
	Stops     []string `json:"stops"`
	Unsure    []string `json:"unsure"`
}

// plans reports whether the command of a step has a plan that can come true.
func (s *step) plans() bool { return s.command != nil && s.wait != halts }

func (p *player) plan(s *step) (effects []plannedEffect) {
	if !s.plans() {
		return nil
	}
	if s.beside != nil {
		effects = p.plan(s.beside)
	}
	a := p.as(s.operator).sluice(s.input, slices.Concat(s.command, []string{"-plan", "-json"})...)
	if a.status != 0 {
		p.Fatal(a)
	}
	for _, plan := range decode[struct {
		Effects []plannedEffect `json:"effects"`
	}](p.world, a.stdout) {
		effects = append(effects, plan.Effects...)
	}
	return effects
}

// namedReleases is how many earlier releases a pointer names.
const namedReleases = 10

// dropped reports whether a channel may not name a release any more, so that no plan can read its manifest. A box that
// was held still runs it.
func dropped(history []entry, version string) bool {
	i := slices.IndexFunc(history, func(e entry) bool { return e.to == version })
	later := history[i+1:]
	return len(later) > namedReleases || slices.ContainsFunc(later, func(e entry) bool { return e.action == "rollback" })
}

// checkPlan compares what the plan has said with what has happened to the units. A plan is that of a roll which passes
// its gate, so it says nothing of a component that has gone back.
func (p *player) checkPlan(planned []plannedEffect, want expectation, now reality) {
	said := map[place]effect{}
	var wrong []string
	for _, e := range planned {
		unknownBuild := slices.ContainsFunc(components, func(c *component) bool {
			running := p.reality.facts[place{e.Label, c.name}]
			return running != "" && dropped(want.history[c.name], running)
		})
		// No heartbeat says which older values a box has kept, so no plan knows whether the next ones restart the server.
		unknownValues := slices.Contains(p.verdicts[place{e.Label, e.Component}].codes, "values")
		if len(e.Unsure) > 0 && !unknownBuild && !unknownValues {
			wrong = append(wrong, fmt.Sprintf("it is unsure of %s on %s", e.Component, e.Label))
		}
		if len(e.Refused) > 0 || len(e.Waits) > 0 || e.Window != "" { // no window of this test is open
			continue
		}
		for _, unit := range e.Reloads {
			said[place{e.Label, unit}] = reloaded
		}
		for _, unit := range slices.Concat(e.Restarts, e.Starts, e.Stops) {
			said[place{e.Label, unit}] = restarted
			if len(e.Unsure) > 0 { // then less may restart
				said[place{e.Label, unit}] = unknown
			}
		}
		for _, c := range components {
			if c.name == e.Component && len(e.Unsure) > 0 && unknownValues {
				said[place{e.Label, c.server()}] = unknown
			}
		}
	}
	for _, c := range components {
		for _, label := range labels {
			if want.gaveUp[place{label, c.name}] {
				said[place{label, c.server()}] = unknown
				said[place{label, c.worker()}] = unknown
			}
		}
	}
	for at := range eachUnit {
		if got := now.effectOn(at, p.reality); said[at] != unknown && got != said[at] {
			wrong = append(wrong, fmt.Sprintf("%s was %s, and by the plan %s", at, got, said[at]))
		}
	}
	p.fail(fmt.Sprintf("the plan %+v was not true", planned), wrong)
}
