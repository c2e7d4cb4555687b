package verb

import (
	"context"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// Rollback goes back to an earlier release. With Guard.HaltAfter it does so only once boxes have failed: it takes up
// the guard of a promote again.
type Rollback struct {
	Component contract.Component // "": all that the last update of the channel has promoted
	Channel   contract.Channel
	To        contract.Version // "": the last one before that a box has run
	WithData  bool             // boxes also go back to the data that their services had then
	Rollout   Rollout          // only Urgent, Strand and Guard
	Brief     bool             // only the plan's warnings are shown: see forecast.Request
}

// Check returns what is wrong with the request, without looking at the store.
func (r Rollback) Check() error {
	guards := r.Rollout.Guard.HaltAfter > 0
	switch {
	case r.Component == "" && (r.To != "" || guards):
		return outcome.Guide("-to and -halt-after are for one component: sluice rollback COMPONENT")
	case r.To != "" && guards:
		return outcome.Usage("-to goes back now, and -halt-after only if boxes fail: give one of them")
	case r.WithData && guards:
		return outcome.Usage("-halt-after goes back only if boxes fail, and leaves their data alone: give it without " +
			"-with-data")
	}
	return r.Rollout.check()
}

// Plan finds the releases to go back to, and what that does.
func (r Rollback) Plan(ctx context.Context, s *repo.Snapshot) (*Plan, error) {
	if err := r.Check(); err != nil {
		return nil, err
	}
	heads, err := r.heads(ctx, s)
	if err != nil {
		return nil, err
	}
	p := newPlan(s, r.Rollout)
	if r.Rollout.Guard.HaltAfter > 0 {
		return p, resumeGuard(ctx, p, heads[0])
	}
	if p.rows, err = s.Rows(ctx); err != nil { // the one before, then
		s.Notice(fmt.Sprintf("warning: can't tell what the boxes run: %s", err))
	}
	for _, head := range heads {
		if err := s.Signs(head.Target()); err != nil {
			return nil, err
		}
		back := repo.Rollback{To: r.To, Urgent: r.Rollout.Urgent, WithData: r.WithData, Strand: r.Rollout.Strand}
		back.To = back.Goal(head.Pointer, p.rows)
		if _, err := s.Earlier(ctx, head.Pointer, back); err != nil && len(heads) == 1 {
			return nil, err
		} else if err != nil { // the others can go back
			s.Notice(fmt.Sprintf("warning: %s", err))
			continue
		}
		if err := r.propose(ctx, p, head, back); err != nil {
			return nil, err
		}
	}
	switch {
	case len(p.Steps) == 0:
		return nil, outcome.Refuse(reason.NoArtifact, "there is nothing to go back to")
	case r.WithData && !slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Data != nil }):
		const plain = "there is no data to put back: no manifest here has \"data\""
		return nil, outcome.Explain(outcome.Usage(plain+". Roll back without -with-data"), outcome.InputWithData, plain)
	}
	return p, nil
}

func (r Rollback) heads(ctx context.Context, s *repo.Snapshot) ([]repo.Head, error) {
	if r.Component == "" {
		return s.LastUpdate(ctx, r.Channel)
	}
	head, err := s.Head(ctx, contract.Target{Component: r.Component, Channel: r.Channel})
	return []repo.Head{head}, err
}

func (r Rollback) propose(ctx context.Context, p *Plan, head repo.Head, back repo.Rollback) error {
	proposal, err := forecast.ProposeRollback(ctx, p.snapshot, head, back, p.rows, r.Brief)
	if err != nil {
		return err
	}
	if status.NeverRan(head.Pointer, back.To, p.rows) {
		proposal.Warnings = append(proposal.Warnings, fmt.Sprintf("no box has reported that it ran %s %s", head.Component,
			back.To))
	}
	back.WithData = proposal.Data != nil && proposal.Data.Returns
	if len(proposal.Rolls) > 0 {
		p.parts = proposal.Rolls
	}
	if repo.DropsPolicy(head.Pointer) {
		proposal.Warnings = append(proposal.Warnings, "an earlier Sluice may not know waves, so its next promote has none "+
			"unless you give -waves again")
	}
	if back.Rollout, err = rolloutBack(ctx, p.snapshot, head, back.To); err != nil {
		return err
	}
	p.Steps = append(p.Steps, Step{Proposal: proposal, head: head, rollback: &back})
	return nil
}

// resumeGuard has a plan follow the promote of a head.
func resumeGuard(ctx context.Context, p *Plan, head repo.Head) error {
	s := p.snapshot
	if len(head.Payload.Audit) == 0 || head.Payload.Audit[0].Action != contract.ActionPromote {
		return outcome.Usage("the last change of %s on %s was no promote: there is nothing to halt", head.Component,
			head.Channel)
	}
	if err := s.Signs(head.Target()); err != nil {
		return err
	}
	p.guardsLately = s.Scope.NoSetups // a build server may not choose to go back
	rows, err := s.Rows(ctx)
	if err != nil {
		return err
	}
	promote := forecast.Propose(ctx, s, head, head.Payload.Current, contract.One, rows)
	if err := promote.CanHalt(p.Rollout.Guard.HaltAfter); err != nil {
		return err
	}
	if head.Component == layout.Box && len(head.Payload.History) > 0 {
		back, err := forecast.ProposeRollback(ctx, s, head, repo.Rollback{}, rows, true)
		if err != nil {
			return err
		}
		p.parts = back.Rolls // a setup has changed what going back from it would
	}
	p.resumes = []repo.Head{head}
	return nil
}
