package forecast

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/impact"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// roll returns the effect on a box that is to run a release with the values that are promoted for it.
func (f *forecaster) roll(ctx context.Context, b boxView, r *status.Row, release contract.Release, urgent bool) Effect {
	e := f.begin(b, r, release.Version)
	e.release = release
	e.again = func(b boxView) Effect { return f.roll(ctx, b, r, release, urgent) }
	if _, there := release.For(contract.Platform(r.Platform)); !there {
		return refusal(e, reason.NoArtifact, fmt.Sprintf("%s %s has nothing for platform %s", e.Component, e.To, r.Platform))
	}
	read := f.release(ctx, release, r.Platform)
	if read == nil {
		e.Window = b.window(urgent)
		e.Unsure = append(e.Unsure, fmt.Sprintf("%s %s can't be read", e.Component, e.To))
		return e
	}
	to := f.build(read, b.gets, b.label)
	dependants := f.dependants(ctx, b, e.Component)
	e.obstruct(b, r, to, dependants)
	if e.Component == layout.Pipeline {
		for _, running := range f.operatorBuilds(ctx, b) {
			e.waitFor(impact.Unreadable(to.Manifest, *running))
		}
	}
	if other, name := f.conflict(ctx, b, to.Manifest); other != "" {
		detail := fmt.Sprintf("%s belongs to component %s", name, other)
		if !b.loses(other) {
			return refusal(e, reason.ForeignFile, detail)
		}
		e.wait(reason.Replacing, detail+", which is to go first")
	}
	for _, other := range b.rows {
		if other.Running != "" && b.loses(contract.Component(other.Component)) && f.runningBuild(ctx, other) == nil {
			e.Unsure = append(e.Unsure, fmt.Sprintf("what %s %s consists of is not known here, so %s may wait until that "+
				"is gone", other.Component, other.Running, e.Component))
		}
	}
	from := f.origin(ctx, b, r, to, &e)
	if e.From == e.To && (to.unfit != nil || from.values == to.values) {
		return e
	}
	e.Window = b.window(urgent)
	t := f.transition(from, to)
	e.noteOwn(r, from, to.Manifest, t.changes)
	if !e.startsAll(to.Manifest) { // services that are down or hung also read everything again
		e.Unread = t.unread
	}
	if e.From != "" {
		for _, d := range dependants {
			e.noteDependant(b, d)
		}
	}
	return e
}

// startsAll reports whether every service of a build starts or restarts.
func (e Effect) startsAll(m contract.Manifest) bool {
	for _, service := range m.Units.Restart {
		if !slices.Contains(e.Restarts, service.Unit) && !slices.Contains(e.Starts, service.Unit) {
			return false
		}
	}
	return true
}

// repeat returns the effect of a promote of the release that a box runs: it restarts what has failed or hangs.
func (f *forecaster) repeat(ctx context.Context, b boxView, r *status.Row, release contract.Release) Effect {
	e := f.begin(b, r, release.Version)
	e.release = release
	if len(r.Nodes) == 0 || r.Held || e.Component == layout.Pipeline { // then the box only notes it
		return e
	}
	if running := f.release(ctx, release, r.Platform); running != nil {
		e.noteOwn(r, f.build(running, b.has, b.label), running.Manifest, nil)
	}
	return e
}

// obstruct notes what a build lacks on a box.
func (e *Effect) obstruct(b boxView, r *status.Row, to *build, dependants []contract.Manifest) {
	if !b.tooOld && r.Speaks.Check(contract.ManifestLadder, to.Manifest.Schema) != nil {
		e.wait(reason.UpgradeNeeded, fmt.Sprintf("%s %s needs a newer Sluice: update component sluice", e.Component, e.To))
	}
	if e.From != e.To { // with other values it stays the version that it was
		e.waitFor(impact.Unmet(to.Manifest, b.running, dependants))
	}
	e.waitFor(to.unfit)
	if own, _ := b.row(layout.Box); own.New || own.ChangedKind() {
		if _, secrets := contract.ReadEnvironment(to.Environment); len(secrets) > 0 {
			e.wait(reason.Needs, fmt.Sprintf("only accepted boxes can read the secrets of %s", e.Component))
		}
	}
}

// runningRelease returns the release that a box runs, if a pointer still names it.
func (f *forecaster) runningRelease(r *status.Row) (contract.Release, bool) {
	for _, release := range repo.ReleasesOf(r.Pointer) {
		if string(release.Version) == r.Running {
			return release, true
		}
	}
	return contract.Release{}, false
}

// runningBuild returns the build that a box runs, without values; nil if that is not known.
func (f *forecaster) runningBuild(ctx context.Context, r *status.Row) *impact.Build {
	release, _ := f.runningRelease(r)
	return f.release(ctx, release, r.Platform)
}

// neighbours returns the builds of the operator's other components that a box runs. Sluice itself depends on none.
func (f *forecaster) neighbours(ctx context.Context, b boxView, c contract.Component) []*contract.Manifest {
	if c == layout.Pipeline {
		return nil
	}
	return slices.DeleteFunc(f.operatorBuilds(ctx, b), func(m *contract.Manifest) bool { return m.Component == c })
}

// operatorBuilds returns the builds of the operator's components that a box runs.
func (f *forecaster) operatorBuilds(ctx context.Context, b boxView) (found []*contract.Manifest) {
	for _, r := range b.rows {
		if r.Component == layout.Box || r.Component == layout.Pipeline {
			continue
		}
		if running := f.runningBuild(ctx, r); running != nil {
			found = append(found, &running.Manifest)
		}
	}
	return found
}

// dependants returns the neighbours that need a component.
func (f *forecaster) dependants(ctx context.Context, b boxView, c contract.Component) (found []contract.Manifest) {
	for _, m := range f.neighbours(ctx, b, c) {
		if _, needs := m.Needs[c]; needs {
			found = append(found, *m)
		}
	}
	return found
}

// conflict returns another component of a box that has a unit of a build, and that unit; "" if there is none.
func (f *forecaster) conflict(ctx context.Context, b boxView, m contract.Manifest) (contract.Component, string) {
	for _, other := range f.neighbours(ctx, b, m.Component) {
		for _, name := range m.UnitFiles() {
			if other.Ships(name) {
				return other.Component, name
			}
		}
	}
	return "", ""
}

// The builds that stand in for what a box runs.
var (
	noBuild      = &build{}
	unknownBuild = &build{}
)

// origin returns the build that a box leaves for another one. If that is a guess, it says so in e.
func (f *forecaster) origin(ctx context.Context, b boxView, r *status.Row, to *build, e *Effect) *build {
	if r.Running == "" {
		return noBuild
	}
	running := f.runningBuild(ctx, r)
	if running == nil {
		e.Unsure = append(e.Unsure, fmt.Sprintf("what %s %s consists of is not known here, so less may restart",
			r.Component, r.Running))
		return unknownBuild
	}
	newest := f.build(running, b.has, b.label)
	if !r.ValuesUntried && r.RejectedValues == nil {
		return newest
	}
	// It keeps the values of an older setup, and no heartbeat says of which.
	var candidates []*build
	for _, release := range b.setups[min(1, len(b.setups)):] {
		if older := f.build(running, f.setup(ctx, release), b.label); older.unfit == nil && older.values != newest.values {
			candidates = append(candidates, older)
		}
	}
	if len(candidates) == 0 || slices.ContainsFunc(candidates, func(other *build) bool {
		return !slices.Equal(f.transition(other, to).changes, f.transition(candidates[0], to).changes)
	}) {
		e.Unsure = append(e.Unsure, fmt.Sprintf("%s runs with older values than its setup has, so more or less may restart",
			r.Component))
	}
	return append(candidates, newest)[0]
}

// A transition is what the bundles say of a roll between two builds.
type transition struct {
	changes []impact.Change
	unread  []string
}

func (f *forecaster) transition(from, to *build) transition {
	t, known := f.transitions[[2]*build{from, to}]
	if known {
		return t
	}
	if from == unknownBuild {
		for _, service := range to.Manifest.Units.Restart {
			t.changes = append(t.changes, impact.Change{Unit: service.Unit, Action: impact.Restart})
		}
	} else {
		t.changes = impact.All(from.Build, to.Build)
		if to.UnitFile != nil { // without them, the programs of timers would be named
			t.unread = impact.Unloaded(from.Build, to.Build, t.changes)
			t.unread = t.unread[:min(len(t.unread), maxUnread)]
		}
	}
	f.transitions[[2]*build{from, to}] = t
	return t
}

// noteOwn notes the changes of a roll as they turn out on a box, where some units may not be up.
func (e *Effect) noteOwn(r *status.Row, from *build, to contract.Manifest, changes []impact.Change) {
	states := unitStates(r)
	revives := r.Revives()
	for _, c := range changes {
		switch state := states[c.Unit]; {
		case c.Action == impact.Stop:
		case state == unitOff:
			e.Unsure = append(e.Unsure, fmt.Sprintf("%s is stopped, disabled or masked there, and may stay as it is", c.Unit))
			continue
		case state != unitUp:
			c.Action = impact.Start
		case c.Action == impact.ReloadOtherFiles && !revives:
			c.Action = impact.Restart
		}
		e.note(c)
	}
	if !revives {
		return
	}
	for name, state := range states {
		if _, listed := to.RestartOf(name); listed && state == unitFailed {
			e.note(impact.Change{Unit: name, Action: impact.Start})
		}
	}
	if r.Reason.List().Has(reason.Starting) {
		e.Unsure = append(e.Unsure, fmt.Sprintf("a service of %s is starting, and restarts unless it is up by then",
			e.Component))
	}
	if len(r.Nodes) > 0 {
		e.noteHung(r, from, to)
	}
}

// noteHung notes the restart of the services that may be the ones which don't answer a probe of the build that runs.
func (e *Effect) noteHung(r *status.Row, from *build, to contract.Manifest) {
	probes, certain := failingProbes(r, from)
	states := unitStates(r)
	var suspects []string
	for _, p := range probes {
		for _, service := range from.Manifest.Units.Restart {
			name := cmp.Or(p.Unit, service.Unit) // it may be an instance
			if _, stays := to.RestartOf(name); stays && states[name] == unitUp && !slices.Contains(suspects, name) {
				suspects = append(suspects, name)
				e.note(impact.Change{Unit: name, Action: impact.Restart})
			}
		}
		certain = certain && (p.Unit != "" || len(from.Manifest.Units.Restart) == 1)
	}
	e.Reloads = slices.DeleteFunc(e.Reloads, func(name string) bool { return slices.Contains(suspects, name) })
	if len(suspects) > 0 && !certain {
		e.Unsure = append(e.Unsure, fmt.Sprintf("%s hangs, and the box may know better what to restart for that",
			e.Component))
	}
}

// failingProbes returns the probes of the build that a box runs which it says are failing, or may be.
func failingProbes(r *status.Row, running *build) (failing []contract.Probe, certain bool) {
	values, _ := contract.ReadEnvironment(running.Environment)
	m, _ := running.Manifest.With(values) // a probe that lacks its values matches no ref
	watched := slices.DeleteFunc(m.Gate.Probes, func(p contract.Probe) bool { return !p.Watched() })
	certain = true
	for _, node := range r.Nodes {
		fails := node.State == contract.NodeDown || node.State == contract.NodeLooping
		if !fails || !strings.HasPrefix(node.Ref, contract.ProbeRef) {
			continue
		}
		i := slices.IndexFunc(watched, func(p contract.Probe) bool { return p.Name() == node.Name() })
		if i < 0 {
			return watched, len(running.Manifest.Units.Restart) == 1
		}
		failing = append(failing, watched[i])
		certain = certain && node.State == contract.NodeDown // one that loops passes between two restarts
	}
	return failing, certain
}

// noteDependant notes the services of a build that needs the one that rolls, as far as they run.
func (e *Effect) noteDependant(b boxView, dependant contract.Manifest) {
	r, _ := b.row(dependant.Component)
	states := unitStates(r)
	for _, c := range impact.OnDependant(dependant, e.Component) {
		if states[c.Unit] == unitUp {
			e.note(c)
		}
	}
}
