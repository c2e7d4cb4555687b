// Package impact decides what a roll between two builds does to their services. A box acts on the answer, and the
// operator's plan shows it, so the two agree. It does no I/O.
//
// It knows only what bundles say. Which services run, and which ones the owner of a box has turned off, is for its
// callers to add.
package impact

import (
	"bytes"
	"path"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/unit"
)

// A Build is a release with its values. The zero value is no build: the start of a first install, or the end of a
// removal.
type Build struct {
	Manifest    contract.Manifest
	Environment []byte // as Manifest.Environment makes it
	// UnitFile returns a file of units/ by its name, or nil if it can't be read. It may be slow, so it is called only
	// if the manifests don't settle the matter.
	UnitFile func(name string) []byte
}

// options returns the lines of the file that defines a unit; none if it can't be read.
func (b Build) options(name string) unit.Opts {
	if b.UnitFile == nil {
		return nil
	}
	options, err := unit.Parse(b.UnitFile(contract.UnitFile(name)))
	if err != nil {
		return nil
	}
	return options
}

// An Action is what a roll does to a unit.
type Action int

// The actions.
const (
	Start   Action = iota + 1 // the old build does not have it
	Restart                   // something that it reads only when it starts has changed
	Reload                    // only files in its reload list have changed
	// ReloadOtherFiles is a Reload for which such a file was added or removed. A pipeline that reads no manifest 1.2
	// restarts the service.
	ReloadOtherFiles
	Stop // the new build does not have it
)

// Reloads reports whether the service keeps running.
func (a Action) Reloads() bool { return a == Reload || a == ReloadOtherFiles }

// A Change is an action on a unit. A template stands for its active instances.
type Change struct {
	Unit   string
	Action Action
}

// Between returns what a roll does to the services of the build that it goes to, in the order of its manifest. The
// answer for a service of both builds is the same in both directions, so that going back undoes exactly this.
func Between(from, to Build) []Change {
	files := compare(from.Manifest, to.Manifest)
	var changes []Change
	for _, service := range to.Manifest.Units.Restart {
		if action, changed := decide(service, from, to, files); changed {
			changes = append(changes, Change{service.Unit, action})
		}
	}
	return changes
}

func decide(is contract.Restart, from, to Build, files comparison) (_ Action, changed bool) {
	was, listed := from.Manifest.RestartOf(is.Unit)
	if !listed || was.Unit != is.Unit {
		return Start, true
	}
	if movesData(from.Manifest, to.Manifest) { // all services are stopped for that
		return Restart, true
	}
	if hasOtherSocket(is.Unit, from, to, files) { // a service gets its sockets when it starts
		return Restart, true
	}
	action := Action(0)
	reloaded, reloads := setOf(was.Reload), setOf(is.Reload)
	for _, file := range files.changedInputs(was, is) {
		switch {
		case reloaded[file] && reloads[file]:
			action = max(action, Reload)
		case reloaded[file] && !files.inNew(file), reloads[file] && !files.inOld(file):
			action = ReloadOtherFiles
		default:
			return Restart, true
		}
	}
	if readsOtherValues(is.Unit, from, to) {
		return Restart, true
	}
	return action, action != 0
}

// movesData reports whether the data of the services is copied or put back between two builds.
func movesData(a, b contract.Manifest) bool {
	return a.Version != b.Version && (a.Data.Kept || b.Data.Kept)
}

// readsOtherValues reports whether a service whose unit file stays the same gets other values or secrets.
func readsOtherValues(service string, from, to Build) bool {
	if bytes.Equal(from.Environment, to.Environment) {
		return false
	}
	withOld := to
	withOld.Environment = from.Environment
	return !slices.Equal(withOld.ValuesOf(service), to.ValuesOf(service))
}

// ValuesOf returns the lines of the environment that reach a service: the values if it has them in EnvironmentFile=,
// and the ids of the secrets that it asks for.
func (b Build) ValuesOf(service string) (lines []string) {
	options := b.options(service)
	readsValues := unit.ReadsValues(b.Manifest.Component, options)
	secrets := unit.Secrets(b.Manifest.Component, options)
	for line := range strings.Lines(string(b.Environment)) {
		name, _, _ := strings.Cut(line, "=")
		secret, isSecret := strings.CutPrefix(name, "#")
		if !isSecret && readsValues || isSecret && slices.Contains(secrets, secret) {
			lines = append(lines, line)
		}
	}
	return lines
}

// OnDependant returns what every roll of a component does to the running services of a build that needs it. Nobody has
// seen them run with the new build, so each of them restarts or reloads.
func OnDependant(dependant contract.Manifest, rolled contract.Component) []Change {
	var changes []Change
	for _, service := range dependant.Units.Restart {
		action := Restart
		if slices.Contains(service.Reload, string(rolled)) {
			action = Reload
		}
		changes = append(changes, Change{service.Unit, action})
	}
	return changes
}

// ServiceOf returns the service that a socket starts. With Accept=yes that is a template.
func (b Build) ServiceOf(socket string) string {
	_, instance, _ := strings.Cut(strings.TrimSuffix(socket, ".socket"), "@")
	return strings.ReplaceAll(unit.Starts(socket, b.options(socket)), "%i", instance)
}

// hasOtherSocket reports whether the file of a socket that starts a service differs between two builds.
func hasOtherSocket(service string, from, to Build, files comparison) bool {
	return slices.ContainsFunc(files.sockets, func(socket string) bool {
		return slices.ContainsFunc([]Build{from, to}, func(b Build) bool {
			return b.Manifest.Ships(socket) && contract.UnitFile(b.ServiceOf(socket)) == contract.UnitFile(service)
		})
	})
}

// All returns Between, and what else happens to units in that roll: sockets whose files change restart, systemd passes
// restarts on, and what only the old build has is stopped.
func All(from, to Build) []Change {
	changes := Between(from, to)
	for _, name := range to.Manifest.Units.Enable {
		if path.Ext(name) == ".socket" && from.Manifest.Ships(name) &&
			Differs(contract.UnitsFolder+contract.UnitFile(name), from.Manifest, to.Manifest) {
			changes = append(changes, Change{name, Restart})
		}
	}
	return append(propagate(changes, to), stops(from.Manifest, to.Manifest)...)
}

// propagate adds the services that systemd restarts along with a unit that they are bound to (systemd.unit(5)).
func propagate(changes []Change, to Build) []Change {
	restarts := func(name string) bool { return slices.Contains(changes, Change{name, Restart}) }
	for grown := slices.ContainsFunc(changes, func(c Change) bool { return c.Action == Restart }); grown; {
		grown = false
		for _, service := range to.Manifest.Units.Restart {
			if restarts(service.Unit) || slices.Contains(changes, Change{service.Unit, Start}) ||
				!slices.ContainsFunc(boundTo(to.options(service.Unit)), restarts) {
				continue
			}
			changes = slices.DeleteFunc(changes, func(c Change) bool { return c.Unit == service.Unit }) // a reload
			changes = append(changes, Change{service.Unit, Restart})
			grown = true
		}
	}
	return changes
}

func boundTo(options unit.Opts) (units []string) {
	for _, directive := range []string{"Requires", "Requisite", "BindsTo", "PartOf"} {
		for _, value := range unit.Options(options, "Unit", directive) {
			units = append(units, strings.Fields(value)...)
		}
	}
	return units
}

// stops returns the units that the old build has started or enabled, and the new one does not.
func stops(from, to contract.Manifest) []Change {
	var changes []Change
	add := func(name string) {
		if _, stays := to.RestartOf(name); !stays && !slices.Contains(changes, Change{name, Stop}) {
			changes = append(changes, Change{name, Stop})
		}
	}
	for _, service := range from.Units.Restart {
		add(service.Unit)
	}
	for _, name := range from.Units.Enable {
		if !slices.Contains(to.Units.Enable, name) {
			add(name)
		}
	}
	return changes
}
