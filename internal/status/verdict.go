package status

import (
	"iter"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A Verdict is the one answer to "is this component of this box well?". Whatever shows, counts, waits for or tells of
// boxes asks Row.Verdict, and has no rule of its own.
type Verdict struct {
	Health   Health
	Progress Progress // with the current promote of its channel
	// Blames says that Progress is Failed because of what was promoted, and not of the box, its disk or its store.
	Blames bool
}

// Health says whether a component needs a person. The worst is first.
type Health int

// The kinds of health.
const (
	NeedsPerson Health = iota
	Updating           // it installs something now
	Pending            // it waits for its turn, or for something that is on its way
	OnHold             // the box's owner has stopped updates, and something waits
	Healthy            // it runs what is promoted, and that works
)

// Progress says how far a component has come with a promote. The worst is last.
type Progress int

// The kinds of progress.
const (
	Done       Progress = iota // it runs what was promoted, and its services are up
	Postponed                  // until the box's owner allows updates again
	Unfinished                 // it may yet get there
	Failed                     // it has given the promote up, or its services have failed with it
)

// Verdict judges a row by its state and all of its reasons.
func (r Row) Verdict() Verdict {
	reasons := r.Reason.List()
	v := Verdict{Health: r.health(reasons), Progress: r.progress(reasons)}
	v.Blames = v.Progress == Failed && !r.blameless && !r.lacksBundle(reasons)
	return v
}

// NeedsPerson reports whether an operator has to act. Then `sluice status -check` exits 1.
func (r Row) NeedsPerson() bool { return r.Verdict().Health == NeedsPerson }

// Underway reports whether the verdict is to change soon, without an operator's action.
func (r Row) Underway() bool {
	health := r.Verdict().Health
	return health == Updating || health == Pending && r.Code().Severity() != reason.Pause
}

// GaveUp reports whether the box has refused the current promote, or has gone back from it. It may try again.
func (r Row) GaveUp() bool {
	return r.State == RolledBack || r.State == RollbackFailed || r.State == Refused
}

// Blocked reports whether a box waits for something else than its turn.
func (r Row) Blocked() bool {
	return r.retries || r.State == Waiting && r.Code().Severity() != reason.Progress
}

func isFault(r reason.Reason) bool { return r.Code.Severity() == reason.Fault }

func (r Row) health(reasons reason.List) Health {
	if r.Late || slices.ContainsFunc(reasons, isFault) {
		return NeedsPerson
	}
	switch r.State {
	case Current, Changed:
		return Healthy
	case Held:
		return OnHold
	case Waiting:
		return Pending
	case Rolling:
		return Updating
	}
	return NeedsPerson // also a state that nobody has thought of
}

func (r Row) progress(reasons reason.List) Progress {
	runs := r.Running == r.Target
	switch {
	case r.GaveUp() && !r.retries, r.lacksBundle(reasons):
		return Failed
	case r.State == Held, r.down() && r.Held && !runs:
		return Postponed
	case r.down() && runs && r.ended: // before that, the promote may be what brings the service back
		return Failed
	case reasons.Has(reason.Unprobed, reason.Starting): // nothing says that it works
		return Unfinished
	case r.State == Current, r.State == Changed, r.State == Drifted && runs:
		return Done
	}
	return Unfinished
}

// lacksBundle reports whether the promote has nothing for the platform of the box, which therefore never begins.
func (r Row) lacksBundle(reasons reason.List) bool {
	return r.State == Behind && reasons.Has(reason.NoArtifact)
}

// down reports whether a service of the good build has failed.
func (r Row) down() bool { return r.State == Down || r.State == Looping }

// A setupPromote is a promote of component box, as one box has taken it.
type setupPromote struct {
	promotedAt contract.Time
	taken      contract.Time // by the clock of the box
	urgent     bool
	changes    Part // of the component in question; 0: nothing
	repeats    bool // changes was SameValues
}

// verdictOn judges a component by how far it has come with a setup that its box has. That has ended once all
// components have that the setup changes or unblocks. What was wrong before is not the setup's doing.
func (r Row) verdictOn(setup setupPromote) Verdict {
	v := r.Verdict()
	if setup.changes == SameValues {
		setup.changes = ItsValues
		setup.repeats = true
	}
	if u := r.RejectedValues; u != nil && u.Outcome != outcome.Deferred && !u.At.Before(setup.taken.Time) {
		setup.changes = max(setup.changes, ItsValues) // the box says so, even if the caller has not compared the setups
	}
	v.Progress = r.progressOn(setup, v.Progress)
	// That it has unblocked a release is only likely, and no reason to take the setup back.
	v.Blames = v.Progress == Failed && !r.blameless && setup.changes != 0
	return v
}

func (r Row) progressOn(setup setupPromote, release Progress) Progress {
	since := func(at contract.Time) bool { return !at.Before(setup.taken.Time) }
	// Nothing but the setup has made the box try again a release that was promoted before it.
	earlier := r.ended && r.promoted.Before(setup.promotedAt.Time)
	last := r.LastEnding()
	// That it fails again is no news, unless nothing runs in its place.
	newFailure := r.GaveUp() && earlier && since(last.At) && (!r.failedBefore() || r.Running == "")
	// A release that waits for its wave, or has stopped, leaves the values to the build that runs. A row that is down
	// does not say what it waits for.
	waits := slices.ContainsFunc(r.Reason.List(), func(why reason.Reason) bool { return why.Code.AwaitsOthers() })
	aside := setup.changes == ItsValues && r.Running != "" &&
		(waits || r.down() && !r.ended && r.Pointer != nil && HasRollout(*r.Pointer))
	stays := r.Running == r.Target || aside
	switch {
	case r.ValuesUntried && r.Held:
		return Postponed
	case r.ValuesUntried && (setup.changes != 0 || r.triesNext):
		return Unfinished
	case r.down() && stays && since(r.downSince) && setup.changes != 0:
		return Failed
	case newFailure:
		return release
	case r.State == Rolling && r.promoted.Before(setup.promotedAt.Time), r.goesNext:
		return Unfinished
	case setup.changes == 0 && earlier && last.Outcome == outcome.Deferred && !since(last.At):
		// The box tries what it has deferred as soon as its setup has changed.
		if code := last.Reason.Code(); code == reason.Needs || code == reason.Window || code == reason.Replacing {
			return Unfinished
		}
		return Done
	case setup.changes == 0, r.Code() == reason.NoPointer:
		return Done
	case release == Done, r.down() && stays:
	case aside && r.State == Waiting && !r.Reason.List().Has(reason.Unprobed, reason.Starting):
	case release == Failed && r.Running != "" && (setup.changes == ItsValues || !since(last.At)):
		// What runs in its place gets the values.
	case release == Failed && setup.changes == ItsValues && !since(last.At): // only those of other boxes have changed
	case setup.urgent && setup.changes == ItsValues && r.Running != "" && r.ended && last.Reason.Code() == reason.Window:
		// The release waits on, and what runs gets them.
	case r.RejectedValues == nil || r.State != Waiting || r.Reason.List().Has(reason.Leaving):
		return release
	}
	return r.progressOfValues(setup)
}

// failedBefore reports whether the last try of a promote was not the first that has failed.
func (r Row) failedBefore() bool {
	return r.attempt > 1 || len(r.Endings) > 1 && r.Endings[1].Equal(r.Endings[0].Tuple) && EndedBadly(r.Endings[1])
}

// progressOfValues returns how far the good build has come with the values of a setup.
func (r Row) progressOfValues(setup setupPromote) Progress {
	if r.RejectedValues == nil {
		return Done
	}
	code := r.RejectedValues.Reason.Code()
	before := r.RejectedValues.At.Before(setup.taken.Time)
	switch {
	case code == reason.Held:
		return Postponed
	case r.RejectedValues.Outcome != outcome.Deferred && r.RejectedValues.Terminal(r.RejectedValues.Config):
		if before && !setup.repeats { // the setup has not changed them for this box
			return Done
		}
		return Failed
	case before: // that was about the values before
		return Unfinished
	case code == reason.Values, code == reason.Needs:
		return Failed
	}
	return Unfinished // it is tried again
}

// LastEnding returns how the last promote ended on the box; the zero value if none has.
func (r Row) LastEnding() contract.Ended {
	if len(r.Endings) == 0 {
		return contract.Ended{}
	}
	return r.Endings[0]
}

// EndedWell reports whether a box has run what was promoted.
func EndedWell(e contract.Ended) bool {
	return e.Outcome == outcome.Applied || e.Outcome == outcome.Noted || e.Outcome == outcome.Removed
}

// EndedBadly reports whether a box has given up what was promoted, or has left it after its services or values failed.
func EndedBadly(e contract.Ended) bool {
	if EndedWell(e) {
		return e.Reason.List().Has(reason.LateFailures...)
	}
	return e.Outcome == outcome.Refused || e.Outcome == outcome.RolledBack || e.Outcome == outcome.RollbackFailed
}

// Verdicts yields the verdict on each box that follows a pointer, with its row. rows are those of all boxes. If the
// pointer promotes a setup and changes is not nil, a box has come as far as the last of its components, and the row of
// that one stands for the box.
func Verdicts(rows []Row, p contract.Pointer, changes Parts) iter.Seq2[*Row, Verdict] {
	components := map[string][]int{} // by box
	for i := range rows {
		if p.Component == layout.Box && changes != nil && rows[i].Component != layout.Box {
			components[rows[i].Label] = append(components[rows[i].Label], i)
		}
	}
	return func(yield func(*Row, Verdict) bool) {
		for i := range rows {
			if !rows[i].Follows(p.Target()) {
				continue
			}
			r := &rows[i]
			worst := rows[i].Verdict()
			if worst.Progress == Done {
				setup := setupPromote{promotedAt: p.PromotedAt, taken: r.began, urgent: p.Payload.Urgent}
				for _, j := range components[r.Label] {
					setup.changes = changes[contract.Component(rows[j].Component)]
					if v := rows[j].verdictOn(setup); v.Progress > worst.Progress {
						r = &rows[j]
						worst = v
					}
				}
			}
			if !yield(r, worst) {
				return
			}
		}
	}
}
