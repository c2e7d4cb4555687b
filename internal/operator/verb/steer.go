package verb

import (
	"context"
	"errors"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/waves"
)

// Steer pauses rollouts, or lets them go on. It signs the same promotes again.
type Steer struct {
	Component contract.Component // "": all on the channel to which it applies
	Channel   contract.Channel
	Action    SteerAction
	Strand    bool // also if boxes are too old to read the pointer
}

// A SteerAction is what is to become of a rollout.
type SteerAction int

// The actions.
const (
	Pause     SteerAction = iota + 1 // no more boxes begin
	Continue                         // they do again. Witnesses that have not answered are replaced
	SkipWaves                        // all do now, in the order of their groups
)

// A SteerPlan has the rollouts that change.
type SteerPlan struct {
	Steps     []SteerStep
	Unchanged []SteerStep // which are as the request wants them

	snapshot *repo.Snapshot
}

// A SteerStep is the change of one rollout.
type SteerStep struct {
	Rollout  status.Rollout   // as it is now
	Waiting  []contract.Label // the boxes that have not begun
	Replaced []contract.Label // witnesses
	Chosen   []contract.Label // in their place

	head     repo.Head
	revision repo.Revision
}

// Plan finds the rollouts.
func (request Steer) Plan(ctx context.Context, s *repo.Snapshot) (*SteerPlan, error) {
	heads, err := request.heads(ctx, s)
	if err != nil {
		return nil, err
	}
	rows, err := s.Rows(ctx)
	if err != nil {
		return nil, err
	}
	p := &SteerPlan{snapshot: s}
	for _, head := range heads {
		step := SteerStep{head: head, Waiting: waiting(head.Pointer, rows)}
		concerns := len(step.Waiting) > 0 && (request.Action != SkipWaves || status.HasRollout(head.Pointer))
		if request.Component == "" && !concerns && !head.Rollout().Paused() {
			continue
		}
		if step.Rollout, err = s.Rollout(ctx, head.Pointer, rows); err != nil {
			return nil, err
		}
		changes, err := request.revise(ctx, s, &step, rows)
		if err == nil && changes {
			err = s.Signs(head.Target())
		}
		switch {
		case err != nil:
			return nil, err
		case changes:
			next := contract.Pointer{Payload: contract.PointerPayload{Rollout: &contract.Rollout{}}}
			if warning := olderCommands(head, next); warning != "" {
				s.Notice("warning: " + warning)
			}
			p.Steps = append(p.Steps, step)
		default:
			p.Unchanged = append(p.Unchanged, step)
		}
	}
	return p, nil
}

func (request Steer) heads(ctx context.Context, s *repo.Snapshot) ([]repo.Head, error) {
	if request.Component != "" {
		target := contract.Target{Component: request.Component, Channel: request.Channel}
		head, err := s.Head(ctx, target)
		if err == nil && head.PromotedAt.IsZero() {
			err = s.NotPromoted(ctx, target)
		}
		return []repo.Head{head}, err
	}
	targets, err := s.KnownTargets(ctx)
	if err != nil {
		return nil, err
	}
	targets = slices.DeleteFunc(targets, func(t contract.Target) bool { return t.Channel != request.Channel })
	if len(targets) == 0 {
		return nil, outcome.Refuse(reason.NoArtifact, "nothing was ever promoted on channel %s", request.Channel)
	}
	heads, errs := s.Heads(ctx, targets...)
	return heads, errors.Join(errs...)
}

// waiting returns the boxes that have not begun with a promote.
func waiting(p contract.Pointer, rows []status.Row) (labels []contract.Label) {
	for r, verdict := range status.Verdicts(rows, p, nil) {
		if r.Running != r.Target && verdict.Progress != status.Failed && r.State != status.Rolling {
			labels = append(labels, contract.Label(r.Label))
		}
	}
	return labels
}

// revise sets the revision of a step, and reports whether it changes anything.
func (request Steer) revise(ctx context.Context, s *repo.Snapshot, step *SteerStep, rows []status.Row) (bool, error) {
	head := step.head
	pause := request.Action == Pause
	step.revision = repo.Revision{Pause: &pause, Strand: request.Strand}
	// Boxes remember a pause that the store may have hidden since.
	paused := head.Rollout().Paused() || slices.ContainsFunc(rows, func(r status.Row) bool {
		return r.Follows(head.Target()) && r.Reason.List().Has(reason.Paused)
	})
	switch {
	case pause:
		return !head.Rollout().Paused() && len(step.Waiting) > 0, nil
	case request.Action == SkipWaves:
		step.revision.Open = true
		step.revision.Now = true
		return paused || status.HasRollout(head.Pointer) || !head.Payload.Urgent && len(step.Waiting) > 0, nil
	case step.Rollout.State == status.RolloutStopped:
		return false, outcome.Usage("%s is %s. Roll it back, or promote a fix. To give it to all boxes regardless, add -now",
			status.ReleaseName(head.Pointer), step.Rollout.Describe(s.Now()))
	}
	silent := step.Rollout.Mute
	if !paused { // so the operator has waited for long enough
		silent = slices.Concat(silent, unaware(step.Rollout, rows))
	}
	if len(silent) == 0 && step.Rollout.State != status.RolloutStalled {
		return paused, nil
	}
	replaced, err := replaceWitnesses(ctx, s, head, step.Rollout, silent, rows)
	if err != nil {
		return false, err
	}
	step.revision.Waves = replaced
	step.Replaced = silent
	for _, label := range waves.Witnesses(replaced[step.Rollout.Wave-1]) {
		if head.Rollout().Waves[step.Rollout.Wave-1].Witnesses[label] == nil {
			step.Chosen = append(step.Chosen, label)
		}
	}
	if len(replaced[step.Rollout.Wave-1].Witnesses) == 0 {
		return false, outcome.Config("no other box can be a witness in wave %d of %s. To skip the waves, add -now",
			step.Rollout.Wave, status.ReleaseName(head.Pointer))
	}
	return true, nil
}

// unaware returns the witnesses that a rollout waits for, and that have not noticed that their wave is open.
func unaware(rollout status.Rollout, rows []status.Row) (labels []contract.Label) {
	for _, r := range rows {
		label := contract.Label(r.Label)
		if r.Follows(rollout.Target()) && slices.Contains(rollout.WaitsFor, label) &&
			r.Reason.List().Has(reason.Unseen, reason.Wave) {
			labels = append(labels, label)
		}
	}
	return labels
}

// Commit signs the pointers, and returns the steps that it has taken. If one fails, the others are still signed.
func (p *SteerPlan) Commit(ctx context.Context) (taken []SteerStep, _ error) {
	var errs []error
	for _, step := range p.Steps {
		finishing, end := finishingContext(ctx, NoProgress{})
		head, err := p.snapshot.Revise(finishing, step.head, step.revision)
		end()
		errs = append(errs, err)
		if head.Component != "" {
			taken = append(taken, step)
		}
	}
	return taken, errors.Join(errs...)
}
