package decide

import (
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// An Aftermath is what has gone wrong on a box since a promote ended there.
type Aftermath struct {
	Drift *contract.Drift // of its build
	// Unfit has the components that keep their old values, if the promote is one of a setup.
	Unfit map[contract.Component]contract.Result
}

// Superseded returns how a promote is remembered once another one has ended. If its build was applied, and a service of
// it has failed by now or a component did not work with its values, the reason says so. The box forgets both with the
// next build, and a rollback must not make a bad promote look good.
func Superseded(last contract.Result, after Aftermath) contract.Result {
	failures := slices.Concat(failedService(last, after.Drift), failedValues(last, after.Unfit))
	if len(failures) > 0 {
		last.Reason = append(failures[:1], last.Reason.List()...).Text()
	}
	return last
}

func failedService(last contract.Result, drift *contract.Drift) (failures reason.List) {
	if drift == nil {
		return nil
	}
	since := last.Outcome == outcome.Applied && drift.At.After(last.At.Time)
	if !since && last.Outcome != outcome.Noted {
		return nil
	}
	for _, ref := range drift.Refs {
		if slices.Contains(reason.LateFailures, ref.Code()) {
			failures = append(failures, reason.Of(ref.Code(), "%s: %s", ref.Name(), ref.Text))
		}
	}
	return failures
}

func failedValues(setup contract.Result, unfit map[contract.Component]contract.Result) (failures reason.List) {
	for _, name := range slices.Sorted(maps.Keys(unfit)) {
		// A component may have tried its values before the roll of the setup has ended.
		r := unfit[name]
		if setup.Outcome == outcome.Applied && r.Terminal(r.Config) && !r.At.Before(setup.Began().Time) {
			failures = append(failures, reason.Of(reason.Values, "%s kept its old values: %s", name, r.Reason))
		}
	}
	return failures
}
