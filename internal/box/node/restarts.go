package node

import (
	"path/filepath"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/impact"
	"sluice/internal/unit"
)

// Changed returns the services of a build that restart or reload in a move between it and another one.
func Changed(b, other Build) []string {
	var services []string
	for _, c := range changes(b, other) {
		services = append(services, c.Unit)
	}
	return services
}

func changes(b, other Build) []impact.Change {
	if b.Values == other.Values { // the file of one of them may be lost
		other.environment = b.environment
	}
	return impact.Between(other.forImpact(), b.forImpact())
}

// rereads reports whether a service has only to read anew what differs between two builds, and not to start again.
func (k Maker) rereads(name string, live, retiring Build) bool {
	for _, d := range k.Dependants {
		if d.Manifest.Ships(name) {
			return reloads(impact.OnDependant(d.Manifest, k.State.Name), name)
		}
	}
	return reloads(changes(live, retiring), name)
}

func reloads(changes []impact.Change, service string) bool {
	return slices.ContainsFunc(changes, func(c impact.Change) bool {
		return c.Action.Reloads() && (c.Unit == service || c.Unit == contract.UnitFile(service))
	})
}

// reads returns the lines of an environment that reach a service of b.
func (b Build) reads(service string, environment []byte) []string {
	b.environment = environment
	return b.forImpact().ValuesOf(service)
}

func (b Build) forImpact() impact.Build {
	return impact.Build{Manifest: b.Manifest, Environment: b.environment, UnitFile: func(name string) []byte {
		data, _ := durable.ReadFile(filepath.Join(b.Set, contract.UnitsFolder, name), unit.MaxFile)
		return data
	}}
}

// restartOf returns what a manifest says of the restart of a service; the zero value for nothing.
func restartOf(m contract.Manifest, service string) contract.Restart {
	entry, _ := m.RestartOf(service)
	return entry
}
