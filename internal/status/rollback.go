package status

import (
	"slices"

	"sluice/internal/contract"
)

// Trusted returns a filter for the rows that may influence a promote: those of accepted boxes, or all while none is
// accepted.
func Trusted(rows []Row) func(Row) bool {
	accepted := slices.ContainsFunc(rows, func(r Row) bool { return !r.New })
	return func(r Row) bool { return !accepted || !r.New }
}

// Untaken reports whether boxes have given up what a pointer promotes, and none runs it.
func Untaken(p contract.Pointer, rows []Row) bool {
	failed := false
	trusted := Trusted(rows)
	for _, r := range rows {
		if !trusted(r) || !r.Follows(p.Target()) {
			continue
		}
		if r.Running == string(p.Payload.Current.Version) {
			return false
		}
		// The deployment file is enough to report any number of boxes.
		failed = failed || !r.New && r.GaveUp()
	}
	return failed
}

// HalfRun reports whether at least half of the boxes that follow a pointer run its current release.
func HalfRun(p contract.Pointer, rows []Row) bool {
	trusted := Trusted(rows)
	followers, running := 0, 0
	for _, r := range rows {
		if trusted(r) && r.Follows(p.Target()) {
			followers++
			if r.Running == string(p.Payload.Current.Version) {
				running++
			}
		}
	}
	return running > 0 && 2*running >= followers
}

// Back returns the release to which a rollback goes: the newest one before that a box has ever run. If no
// box has run any of them, it is the one before; "" if there is none.
func Back(p contract.Pointer, rows []Row) contract.Version {
	for _, r := range p.Payload.History {
		if !NeverRan(p, r.Version, rows) {
			return r.Version
		}
	}
	for _, r := range p.Payload.History {
		return r.Version
	}
	return ""
}

// Undone returns the releases that the last rollbacks have left, if nothing was promoted since then.
func Undone(p contract.PointerPayload) (left []contract.Version) {
	for _, a := range p.Audit {
		if a.Action != contract.ActionRollback {
			break
		}
		left = append(left, contract.Version(a.From))
	}
	return left
}

// NeverRan reports whether no box has run an earlier release of a pointer, for all that boxes have recorded.
func NeverRan(p contract.Pointer, v contract.Version, rows []Row) bool {
	trusted := Trusted(rows)
	return slices.ContainsFunc(rows, func(r Row) bool { return r.Component == string(p.Component) && trusted(r) }) &&
		!slices.ContainsFunc(rows, func(r Row) bool { return r.mayHaveRun(p, v) && trusted(r) })
}

// mayHaveRun reports whether a box runs an earlier release of a pointer, or may have run it. Only what it has said
// since something else took the place of that release is evidence against that: an attacker who can write to the store
// can replay old heartbeats, or hide them, and must not choose where a rollback goes.
func (r Row) mayHaveRun(p contract.Pointer, v contract.Version) bool {
	if r.Component != string(p.Component) {
		return r.Component == "" && !r.New // it can't be read. Any name could be that of a box that is not accepted
	}
	return r.Running == string(v) || r.ReportedAt.Before(replaced(p, v).Time) || r.forgot(p, v) ||
		slices.ContainsFunc(r.Endings, func(e contract.Ended) bool { return e.Version == v && EndedWell(e) })
}

// forgot reports whether a release was promoted before the oldest promote of which a box tells, so that the box may
// have run it then.
func (r Row) forgot(p contract.Pointer, v contract.Version) bool {
	if len(r.Endings) <= contract.MaxBefore {
		return false
	}
	for _, a := range slices.Backward(p.Payload.Audit) { // the oldest first
		if a.To == string(v) {
			return !a.At.After(r.Endings[len(r.Endings)-1].PromotedAt.Time)
		}
	}
	return true
}

// replaced returns when an earlier release of a pointer was current last: no box has begun it since then. If the
// pointer does not tell any more, it was before the oldest change that it tells of.
func replaced(p contract.Pointer, v contract.Version) contract.Time {
	at := p.PromotedAt
	for _, a := range p.Payload.Audit {
		if a.To == string(v) {
			break
		}
		if at = a.At; a.From == string(v) { // a setup that was only encrypted again is the To of no entry
			break
		}
	}
	return at
}
