package record

import (
	"sluice/internal/contract"
	"sluice/internal/impact"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A Dependant is a component on this box that needs another one, and its good build.
type Dependant struct {
	State
	contract.Build
	Manifest contract.Manifest
}

// Dependants returns the components that run on this box and need this one. Sluice itself and component box have
// none: what repairs a box must not wait for what runs on it, nor restart it.
func (s State) Dependants() ([]Dependant, error) {
	if s.Name == layout.Pipeline || s.Name == layout.Box {
		return nil, nil
	}
	return s.dependants(false)
}

// NeededBy returns a component on this box that needs this one, or is about to, or "".
func (s State) NeededBy() (contract.Component, error) {
	found, err := s.dependants(true)
	if len(found) == 0 {
		return "", err
	}
	return found[0].Name, err
}

// dependants returns the builds of other components that need this one: those that run, and with next, too, those
// that are being rolled to.
func (s State) dependants(next bool) (out []Dependant, _ error) {
	names, err := Components(s.Root)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		other := State{Root: s.Root, Disk: s.Disk, Name: name}
		var builds []contract.Build
		if a := Optional[contract.Applied](other, layout.Applied); a != nil {
			builds = append(builds, a.Build)
		}
		if j := Optional[contract.Journal](other, layout.Journal); next && j != nil {
			builds = append(builds, j.Target)
		}
		for _, b := range builds {
			m, _, err := Manifest(other.Set(b.Version))
			if _, needs := m.Needs[s.Name]; needs && err == nil {
				out = append(out, Dependant{other, b, m})
			}
		}
	}
	return out, nil
}

// Fits returns an error as long as a build has to wait for another component of this box: see impact.Unmet.
func (s State) Fits(m contract.Manifest) error {
	dependants, err := s.Dependants()
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	var manifests []contract.Manifest
	for _, d := range dependants {
		manifests = append(manifests, d.Manifest)
	}
	return impact.Unmet(m, func(name contract.Component) contract.Version {
		applied, ok, err := Load[contract.Applied](State{Root: s.Root, Disk: s.Disk, Name: name}, layout.Applied)
		if err != nil || !ok {
			return ""
		}
		return applied.Version
	}, manifests)
}

// Busy returns a component with an open roll that this build needs, or that needs it, or "". Two that lean on each
// other never roll at once: neither could tell whose fault it is that one does not come up.
func (s State) Busy(m contract.Manifest) (contract.Component, error) {
	dependants, err := s.Dependants()
	for _, d := range dependants {
		if d.Open() {
			return d.Name, nil
		}
	}
	return s.Shifting(m), err
}

// Shifting returns a component that a build needs and whose roll is open, or "".
func (s State) Shifting(m contract.Manifest) contract.Component {
	for name := range m.Needs {
		if name != layout.Pipeline && (State{Root: s.Root, Name: name}).Open() {
			return name
		}
	}
	return ""
}
