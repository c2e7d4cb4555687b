package stage

import (
	"slices"

	"sluice/internal/box/decide"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/trust"
)

// needsApply reports whether a promote of the release that runs is more than to be noted: services have failed or hang,
// or it is urgent and values wait for the window. Only apply can see to either.
func (s *Stager) needsApply(p trust.Pointer, in decide.In) bool {
	b := contract.Build{Tuple: p.Tuple(), ManifestSHA256: in.Applied.ManifestSHA256}
	if s.DryRun || s.State.Name == layout.Pipeline || !decide.Repromoted(in, b) {
		return false
	}
	if p.Payload.Urgent && (s.State.Name == layout.Box || s.State.NewValues(s.Now()) != "") {
		return true
	}
	drift := s.State.DriftWithProbes()
	return drift != nil && slices.ContainsFunc(drift.Refs, func(r contract.DriftRef) bool { return r.State.Failed() })
}
