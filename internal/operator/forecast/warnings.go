package forecast

import (
	"context"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// failedBefore warns if the goal of a rollback had failed on boxes when they had it last.
func failedBefore(p Proposal) (warnings []string) {
	tried := func(e contract.Ended) bool { return e.Version == p.To && (status.EndedWell(e) || status.EndedBadly(e)) }
	var where []status.Row
	for r := range p.Boxes() {
		last := slices.IndexFunc(r.Endings, tried)
		if last >= 0 && status.EndedBadly(r.Endings[last]) {
			where = append(where, r)
		}
	}
	if len(where) == 0 || p.From == p.To { // going there again, with the data, is the answer to that failure
		return nil
	}
	return []string{fmt.Sprintf("%s %s had failed on %s. To see why: 'sluice history %[1]s -box %[4]s'. To go further "+
		"back, add -to VERSION", p.Component, p.To, status.Some(status.Names(where)), where[0].Label)}
}

// postponed warns of the boxes that have not finished an urgent promote, and will wait for their windows because this
// one takes its place. windowed has the labels of the boxes that have a window.
func (f *forecaster) postponed(ctx context.Context, rows []status.Row, windowed map[string]bool) (warnings []string) {
	current := f.pointer(ctx, f.proposal.Target)
	if current == nil || !current.Payload.Urgent {
		return nil
	}
	var where []status.Row
	for r, verdict := range status.Verdicts(rows, *current, status.Parts{}) {
		if windowed[r.Label] && (verdict.Progress == status.Unfinished || verdict.Progress == status.Postponed) {
			where = append(where, *r)
		}
	}
	if len(where) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the last change of %s was given with -now, and has not ended on %s. What is left of it "+
		"then waits for the window there, unless you give this with -now, too", current.Component,
		status.Some(status.Names(where)))}
}

// withFailedValues warns of the boxes that will try a release with values which have failed there.
func (f *forecaster) withFailedValues() (warnings []string) {
	p := f.proposal
	var where []status.Row
	for r := range p.Boxes() {
		if r.RejectedValues != nil && r.RejectedValues.Outcome != outcome.Deferred && !r.ValuesUntried &&
			r.Running != string(p.To) {
			where = append(where, r)
		}
	}
	if len(where) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the values that are set for %s have failed on %s, and %[1]s %[3]s is tried with them "+
		"there. If they are wrong, correct them first: see 'sluice why %[4]s'", p.Component,
		status.Some(status.Names(where)), p.To, where[0].Label)}
}

// Retries returns a line for each release that has failed on boxes, and that they try again because a setup of a
// channel of component box gives it other values: those may have been what was wrong. rows are those of all boxes.
func Retries(ctx context.Context, s *repo.Snapshot, ch contract.Channel, before, after contract.Setup,
	rows []status.Row) (out []string) {
	failed := map[contract.Target][]status.Row{}
	for _, r := range rows {
		label := contract.Label(r.Label)
		c := contract.Component(r.Component)
		if r.Kind != ch || r.State != status.RolledBack && r.State != status.RollbackFailed || r.Pointer == nil {
			continue
		}
		m, _ := s.Manifest(ctx, r.Pointer.Payload.Current) // without one, no value is read
		_, was, _ := m.Environment(before.For(label).Values(c))
		_, is, wrong := m.Environment(after.For(label).Values(c))
		if wrong == nil && was != is {
			t := r.Pointer.Target()
			failed[t] = append(failed[t], r)
		}
	}
	for t, rows := range failed {
		out = append(out, fmt.Sprintf("%s %s has failed on %s, and is tried again there with the new values. To "+
			"prevent that, go back first: 'sluice rollback %[1]s -channel %[4]s'", t.Component, rows[0].Target,
			status.Some(status.Names(rows)), t.Channel))
	}
	slices.Sort(out)
	return out
}
