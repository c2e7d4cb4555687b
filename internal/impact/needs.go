package impact

import (
	"cmp"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Unmet returns an error as long as a build has to wait for another component of a box: one that it needs does not run
// in a version that it names, or a dependant does not name its version. running returns "" for what does not run.
func Unmet(m contract.Manifest, running func(contract.Component) contract.Version,
	dependants []contract.Manifest) error {
	for _, name := range slices.Sorted(maps.Keys(m.Needs)) {
		if version := running(name); version == "" || !m.Needs[name].Has(version) {
			return outcome.Defer(reason.Needs, "%s %s needs %s %s, which this box does not run", m.Component, m.Version, name,
				m.Needs[name])
		}
	}
	for _, d := range dependants {
		if needs := d.Needs[m.Component]; !needs.Has(m.Version) {
			return outcome.Defer(reason.Needs, "%s %s runs here and needs %s %s: promote a release of %[1]s whose needs list "+
				"%[5]s, too", d.Component, d.Version, m.Component, needs, m.Version)
		}
	}
	return nil
}

// readWithoutSaying is the newest manifest that a pipeline reads whose own does not say: release a235723 is one.
var readWithoutSaying = contract.Step{Major: 1, Minor: 1}

// Unreadable returns an error if a pipeline can't read the manifest of a build that a box runs. With that pipeline, the
// box could neither repair that component nor give it another release.
func Unreadable(pipeline, running contract.Manifest) error {
	reads := cmp.Or(pipeline.Reads[contract.ManifestLadder], readWithoutSaying)
	if reads.Max(running.Schema) == reads {
		return nil
	}
	return outcome.Defer(reason.UpgradeNeeded, "%s %s reads manifests up to %s, and %s %s runs here with one of %s: "+
		"first promote a release of %[4]s that needs no newer one", pipeline.Component, pipeline.Version, reads,
		running.Component, running.Version, running.Schema)
}
