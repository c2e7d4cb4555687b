package fleet

import (
	"context"
	"fmt"

	"sluice/internal/outcome"
)

// postponed warns of the boxes that have not finished an urgent promote, and will wait for their windows because this
// one takes its place. windowed has the labels of the boxes that have a window.
func (f *forecaster) postponed(ctx context.Context, rows []Row, windowed map[string]bool) (warnings []string) {
	current := f.pointer(ctx, f.proposal.Target)
	if current == nil || !current.Payload.Urgent {
		return nil
	}
	var where []Row
	for r, verdict := range verdicts(rows, *current, Parts{}) {
		if windowed[r.Label] && (verdict.Progress == Unfinished || verdict.Progress == Postponed) {
			where = append(where, r)
		}
	}
	if len(where) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the last change of %s was given with -now, and has not ended on %s. What is left of it "+
		"then waits for the window there, unless you give this with -now, too", current.Component, some(boxes(where)))}
}

// withFailedValues warns of the boxes that will try a release with values which have failed there.
func (f *forecaster) withFailedValues() (warnings []string) {
	p := f.proposal
	var where []Row
	for r := range p.Boxes() {
		if r.unfit != nil && r.unfit.Outcome != outcome.Deferred && !r.untried && r.Running != string(p.To) {
			where = append(where, r)
		}
	}
	if len(where) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the values that are set for %s have failed on %s, and %[1]s %[3]s is tried with them "+
		"there. If they are wrong, correct them first: see 'sluice why %[4]s'", p.Component, some(boxes(where)), p.To,
		where[0].Label)}
}
