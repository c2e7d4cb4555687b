package status

import (
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
)

// This file is how a box judges itself for its receipt: by the rows that `sluice status` would show of it.

// OwnRows returns the rows of the box that is about to publish a heartbeat.
func OwnRows(beat contract.Heartbeat, pointers map[contract.Component]*contract.Pointer, now time.Time) []Row {
	beat.At = contract.At(now)
	beat.Speaks = contract.Spoken
	states := PointerStates{}
	for _, p := range pointers {
		if p != nil {
			states[p.Target()] = PointerState{Pointer: p}
		}
	}
	return Rows([]Heartbeat{{Box: beat.Label, Heartbeat: beat}}, states, now)
}

// StandingOf returns how far the box with these rows is with a promote now. One that is healthy on it is baking: for
// how long is not known here.
func StandingOf(rows []Row, p contract.Pointer) contract.Standing {
	var changes Parts
	if p.Component == layout.Box && len(rows) > 0 {
		changes = PartsFrom(p.Rollout().ChangesOn(contract.Label(rows[0].Label)))
	}
	for _, verdict := range Verdicts(rows, p, changes) {
		switch {
		case verdict.Progress == Done && verdict.Health == Healthy:
			return contract.StandingBaking
		case verdict.Blames:
			return contract.StandingFailed
		case verdict.Progress == Failed, verdict.Progress == Done && verdict.Health == NeedsPerson:
			return contract.StandingGaveUp
		case verdict.Progress == Postponed:
			return contract.StandingHeld
		}
	}
	return contract.StandingWaiting
}

// DownComponents returns the components of which a service does not work, sorted.
func DownComponents(rows []Row) (down []contract.Component) {
	for _, r := range rows {
		if r.OutOfService() {
			down = append(down, contract.Component(r.Component))
		}
	}
	return down
}

// OutOfService reports whether a service of the component does not work, or not yet.
func (r *Row) OutOfService() bool {
	return r.Broken() || r.Reason != "" && r.Reason.List().Has(reason.Starting)
}

// Broken reports whether a service of the component has failed.
func (r *Row) Broken() bool {
	return r.State == RollbackFailed || r.Reason != "" && r.Reason.List().Has(reason.Down, reason.Looping, reason.Hung)
}

// Restarts reports whether services of the component are being stopped or started, or are about to be.
func (r Row) Restarts() bool {
	return r.State == Rolling || r.triesNext || r.goesNext || r.Reason.List().Has(reason.Asked)
}

// PartsFrom returns what a rollout says that its setup changes. It is never nil. Values that a box has refused
// before have failed there: the setup may carry those of the one before it.
func PartsFrom(changes map[contract.Component]contract.Change) Parts {
	parts := Parts{}
	for name, change := range changes {
		parts[name] = SameValues
		if change == contract.ChangeChannel {
			parts[name] = ItsChannel
		}
	}
	return parts
}

// Changes returns the parts as a rollout has them; nil if there are none.
func (p Parts) Changes() (changes map[contract.Component]contract.Change) {
	for _, name := range slices.Sorted(maps.Keys(p)) {
		if changes == nil {
			changes = map[contract.Component]contract.Change{}
		}
		changes[name] = contract.ChangeValues
		if p[name] == ItsChannel {
			changes[name] = contract.ChangeChannel
		}
	}
	return changes
}

// awaitsTurn reports whether a box has had to wait since the promote, so that its time says nothing about being late.
func awaitsTurn(waits reason.List) bool {
	return slices.ContainsFunc(waits, func(r reason.Reason) bool {
		return r.Code.AwaitsOthers() || r.Code == reason.Window || r.Code == reason.Turn
	})
}
