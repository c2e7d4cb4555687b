// Package verb has what an operator can do, without flags and without printing. A request says what is wanted. Its Plan
// method reads one snapshot and leaves the store alone; the plan is what a front end shows, and what Commit writes.
//
// Update, Set, Rollback and Init all make a Plan, so they commit (commit.go) and follow the boxes (follow.go) alike.
package verb

import (
	"context"
	"fmt"
	"os"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/status"
)

// A Plan is a change of some pointers.
type Plan struct {
	Rollout Rollout
	At      contract.Time // the promote time by which the witnesses were chosen: Rollout.At gives the same again
	Steps   []Step
	Skips   []Skip
	// Unreadable are the secrets of a new setup that stay encrypted as they were, and are yet to be given again.
	Unreadable []setups.SecretLine

	snapshot     *repo.Snapshot
	rows         []status.Row   // of all boxes, as far as they could be read
	rowsErr      error          // why not
	parts        status.Parts   // the components that a new setup changes
	source       *status.Record // what has come of a release on the channel that it is taken from
	carries      bool           // a new setup also brings boxes what the last one has changed
	guardsLately bool           // an earlier promote is guarded only while its rollout lasts
	repeats      bool           // it asks for what was promoted before
	resumes      []repo.Head    // earlier promotes that are to be followed, too
	scratch      string         // a folder that Close removes
	finish       func() error   // is called once all steps are written; may be nil
}

// A Step is the change of one pointer, with what it does to the boxes.
type Step struct {
	forecast.Proposal

	head     repo.Head
	upload   repo.Upload
	rollback *repo.Rollback // nil for a promote
	// unproven says that the waves of what it replaces have not all passed. A rollback must not take all boxes there.
	unproven bool
}

// A Skip is a pointer that a request leaves as it is.
type Skip struct {
	Head  repo.Head
	Cause SkipCause
	Text  string // for a person
}

// A SkipCause says why nothing is promoted.
type SkipCause string

// The causes.
const (
	Unchanged   SkipCause = "unchanged"    // the channel has it already
	TooYoung    SkipCause = "too-young"    // the other channel has not had it for long enough
	RolledBack  SkipCause = "rolled-back"  // an operator has gone back from it
	Unproven    SkipCause = "unproven"     // no accepted box of the other channel is healthy on it
	FailedThere SkipCause = "failed-there" // one has failed it, or its rollout is paused
)

func newPlan(s *repo.Snapshot, rollout Rollout) *Plan {
	p := &Plan{Rollout: rollout, At: rollout.At, snapshot: s}
	if p.At.IsZero() {
		p.At = contract.At(s.Now())
	}
	return p
}

// Close removes the temporary files of a plan.
func (p *Plan) Close() {
	if p.scratch != "" {
		_ = os.RemoveAll(p.scratch)
	}
}

// Proposals returns what the steps do.
func (p *Plan) Proposals() []forecast.Proposal {
	var all []forecast.Proposal
	for _, step := range p.Steps {
		all = append(all, step.Proposal)
	}
	return all
}

// skip notes a pointer that stays. A script that tries again must hear how the first try has ended on the boxes, and
// not that there was nothing to do: so one that is unchanged is followed.
func (p *Plan) skip(head repo.Head, cause SkipCause, format string, args ...any) {
	p.Skips = append(p.Skips, Skip{Head: head, Cause: cause, Text: fmt.Sprintf(format, args...)})
	if cause == Unchanged {
		p.resumes = append(p.resumes, head)
	}
}

// propose adds the step that promotes an upload in the place of a head. rows are those of the boxes that it is for, and
// exposed says on which of them it can break something. A brief step has only the warnings of its forecast: see
// forecast.Request.
func (p *Plan) propose(ctx context.Context, head repo.Head, rows []status.Row, exposed func(*status.Row) bool,
	request forecast.Request) (*Step, error) {
	s := p.snapshot
	upload := request.Upload
	if err := s.Signs(head.Target()); err != nil {
		return nil, err
	}
	step := Step{Proposal: forecast.Propose(ctx, s, head, upload.Release, upload.ManifestVersion, rows), head: head,
		upload: upload}
	var err error
	if step.Spread, err = p.Rollout.spread(step.Spread, head); err != nil {
		return nil, err
	}
	if !request.Brief { // nobody should agree to what is refused afterwards
		if err := s.CheckUpload(ctx, head, upload, p.Rollout.Strand); err != nil {
			return nil, err
		}
	}
	request.Urgent = p.Rollout.Urgent
	forecast.AddEffects(ctx, s, &step.Proposal, request, rows)
	if err := p.addWaves(ctx, &step, exposed); err != nil {
		return nil, err
	}
	p.Steps = append(p.Steps, step)
	return &p.Steps[len(p.Steps)-1], nil
}

// useRows takes the state of the boxes. The history and the forecast depend on it, but no promote does, unless the
// boxes are to be followed.
func (p *Plan) useRows(rows []status.Row, err error) error {
	p.rows = rows
	p.rowsErr = err
	if err == nil {
		return nil
	}
	p.snapshot.Notice(fmt.Sprintf("warning: can't tell which boxes follow this: %s", err))
	if p.Rollout.Guard.Follows() {
		return err
	}
	return nil
}

// checkGuard returns an error if there is nobody to wait for, or too few that could halt a promote.
func (p *Plan) checkGuard(proposals ...forecast.Proposal) error {
	if !p.Rollout.Guard.Follows() || len(proposals) == 0 {
		return nil
	}
	if !slices.ContainsFunc(proposals, func(p forecast.Proposal) bool { return p.Follow() > 0 }) {
		return fmt.Errorf("there is nobody to wait for: %s. Nothing was promoted", proposals[0].WhyNobody())
	}
	for _, proposal := range proposals {
		if err := proposal.CanHalt(p.Rollout.Guard.HaltAfter); err != nil {
			return err
		}
	}
	return nil
}
