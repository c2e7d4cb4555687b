package status

import (
	"path"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/waves"
)

// A Record is what has come of a release on the accepted boxes of one channel.
type Record struct {
	Channel contract.Channel `json:"channel"`
	Healthy []contract.Label `json:"healthy"` // they run it now, and all is well
	Failed  []contract.Label `json:"failed"`  // by the fault of the release, the last time that they tried it
	Others  int              `json:"others"`
}

// RecordOf returns what has come of the current release of a pointer. rows are those of all boxes. A witness
// that has signed a failure has failed, whatever its heartbeat says now.
func RecordOf(p contract.Pointer, rows []Row, evidence waves.Evidence) Record {
	record := Record{Channel: p.Channel, Healthy: []contract.Label{}, Failed: []contract.Label{}}
	version := p.Payload.Current.Version
	for _, wave := range p.Rollout().Waves {
		record.Failed = append(record.Failed, evidence.With(wave, contract.StandingFailed)...)
	}
	for r, verdict := range Verdicts(rows, p, nil) {
		// Whoever has the deployment file can make a new box up.
		if r.New || evidence[contract.Label(r.Label)].Standing == contract.StandingFailed {
			continue
		}
		// A silent box, or one that is about to try again, has no verdict on it now.
		failure, failed := r.LastFailure(version)
		failedBefore := failed && failure.Reason.Code().Blames()
		switch {
		case verdict.Progress == Done && verdict.Health == Healthy && !r.hasServiceOff():
			record.Healthy = append(record.Healthy, contract.Label(r.Label))
		case verdict.Blames || failedBefore:
			record.Failed = append(record.Failed, contract.Label(r.Label))
		default:
			record.Others++
		}
	}
	return record
}

// hasServiceOff reports whether the box's owner has stopped, disabled or masked a service. That needs nobody, but says
// nothing for the release.
func (r Row) hasServiceOff() bool {
	return slices.ContainsFunc(r.Nodes, func(node contract.DriftRef) bool {
		kind, name, _ := strings.Cut(node.Ref, ":")
		return node.State == contract.NodeChanged && (kind == "service" || kind == "enabled" && path.Ext(name) == ".service")
	})
}

// LastFailure returns how a release has ended on the box the last time that it was tried, if that was badly.
func (r Row) LastFailure(version contract.Version) (_ contract.Ended, failed bool) {
	for _, e := range r.Endings {
		if e.Version == version && (EndedWell(e) || EndedBadly(e)) {
			return e, EndedBadly(e)
		}
	}
	return contract.Ended{}, false
}
