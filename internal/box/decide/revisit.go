package decide

import (
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A new setup or a removal changes what apply would do, and no promote of the component tells it so. These decisions
// say whether it has looked since. heal wakes apply by them, and the heartbeat says new-values by them, so they need
// nothing that only root can read. Each is false again once apply has recorded a result.

// RevisitValues reports whether apply is to look again at the values of the good build. values is the digest of those
// that are promoted, "" if one is missing or wrong. With retry, it is also to repeat a try that has failed for a
// passing reason.
func RevisitValues(in In, values contract.Digest, retry bool) bool {
	switch {
	case in.Applied == nil:
		return false
	case in.Result == nil || in.Result.Unfit == nil:
		return values != in.Applied.Values
	}
	unfit := *in.Result.Unfit
	return overtaken(unfit, in.Config, values) || retry && values != "" && !unfit.Terminal(in.Config)
}

// RevisitStaged reports whether apply is to look again at a staged build that it has not applied. The build has the
// values that are promoted now. removal is when a component last left the box.
func RevisitStaged(in In, staged contract.Build, removal contract.Time) bool {
	if in.Result == nil || !in.Result.Tuple.Equal(staged.Tuple) { // its first look is still to come
		return false
	}
	due := overtaken(*in.Result, in.Config, staged.Values)
	if Freed(in, removal) {
		due = true
		in.Result = nil
	}
	action, _ := Promote(in, staged)
	return due && action == Update
}

// overtaken reports whether a result is of other circumstances than those of now. One that waits for its turn always
// is: the caller knows whether that has come.
func overtaken(last contract.Result, config, values contract.Digest) bool {
	if last.Terminal(config) {
		return last.Values != values
	}
	// A result without values is of a build that lacked one, or could not decrypt it. Only the configuration tells
	// whether that may have changed.
	return last.Config != config || last.Values != "" && last.Values != values ||
		last.Reason.List().Has(reason.Window, reason.Held)
}

// Freed reports whether the last promote is tried once more, however it has ended, because a component has left the box
// since, which may have been in its way. A shared file shows as a refusal, and a shared port as a first install that
// does not come up.
func Freed(in In, removal contract.Time) bool {
	if in.Result == nil || !removal.After(in.Result.At.Time) {
		return false
	}
	switch in.Result.Reason.Code() {
	case reason.ForeignFile, reason.Replacing:
		return true
	case reason.Gate, reason.Soak:
		return in.Applied == nil && in.Result.Outcome == outcome.RolledBack
	}
	return false
}

// Repromoted reports whether what is staged is a new promote of the release that the box runs, and has not ended. stage
// leaves such a promote to apply if there is more to do than to note it.
func Repromoted(in In, staged contract.Build) bool {
	if in.Applied == nil || !in.Applied.SameFiles(staged) || !staged.PromotedAt.After(in.Applied.PromotedAt.Time) &&
		staged.Channel == in.Applied.Channel {
		return false
	}
	if last := in.Result; last != nil && last.Tuple.Equal(staged.Tuple) &&
		(last.Outcome == outcome.Noted || last.Outcome == outcome.Applied || last.Terminal(in.Config)) {
		return false
	}
	action, _ := Promote(in, staged)
	return action == Noop
}
