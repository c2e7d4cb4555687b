package verb

import (
	"context"
	"errors"
	"fmt"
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

	action   SteerAction
	snapshot *repo.Snapshot
}

// A SteerStep is the change of one rollout.
type SteerStep struct {
	Rollout  status.Rollout   // as it is now
	Waiting  []contract.Label // the boxes that have not begun
	InGroups []status.Row     // of those among them that wait for another member of their group
	Replaced []contract.Label // witnesses
	Chosen   []contract.Label // in their place

	head     repo.Head
	revision repo.Revision
}

// Plan finds the rollouts.
func (request Steer) Plan(ctx context.Context, s *repo.Snapshot) (*SteerPlan, error) {
	if request.Action == SkipWaves && request.Component == "" { // it overrules failures, and can't be undone
		return nil, outcome.Guide("-now is for one component: sluice continue COMPONENT -now")
	}
	heads, err := request.heads(ctx, s)
	if err != nil {
		return nil, err
	}
	rows, err := s.Rows(ctx)
	if err != nil {
		return nil, err
	}
	p := &SteerPlan{action: request.Action, snapshot: s}
	for _, head := range heads {
		step := SteerStep{head: head}
		for _, r := range waiting(head.Pointer, rows) {
			step.Waiting = append(step.Waiting, contract.Label(r.Label))
			if r.Code() == reason.Group {
				step.InGroups = append(step.InGroups, r)
			}
		}
		if request.Component == "" && !mayYetBegin(head.Pointer, rows) && !head.Rollout().Paused() {
			continue
		}
		if step.Rollout, err = s.Rollout(ctx, head.Pointer, rows); err != nil {
			if request.Action != Pause { // which needs no evidence
				return nil, err
			}
			s.Notice(fmt.Sprintf("warning: %s", err))
			step.Rollout = status.RolloutOf(head.Pointer, nil, rows, s.Now())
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
			if s.Delegated(head) && !s.Scope.NoSetups {
				s.Notice(fmt.Sprintf("warning: %s was promoted with a key that is only for it. With your signature it stays "+
					"when that key is removed. If you doubt it, roll it back", status.ReleaseName(head.Pointer)))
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
		return nil, outcome.About(outcome.InputChannel,
			outcome.Refuse(reason.NoArtifact, "nothing was ever promoted on channel %s", request.Channel))
	}
	heads, errs := s.Heads(ctx, targets...)
	return heads, errors.Join(errs...)
}

// waiting returns the rows of the boxes that have not begun with a promote.
func waiting(p contract.Pointer, rows []status.Row) (found []status.Row) {
	for r, verdict := range status.Verdicts(rows, p, nil) {
		if r.Running != r.Target && verdict.Progress != status.Failed && !r.Restarts() {
			found = append(found, *r)
		}
	}
	return found
}

// mayYetBegin reports whether a box could still begin with a promote. One that rolls may be busy with an earlier one,
// and one whose heartbeat can't be read may follow anything.
func mayYetBegin(p contract.Pointer, rows []status.Row) bool {
	for r, verdict := range status.Verdicts(rows, p, nil) {
		if r.Running != r.Target && verdict.Progress != status.Failed {
			return true
		}
	}
	return slices.ContainsFunc(rows, func(r status.Row) bool { return r.Component == "" && !r.New })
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
		return !head.Rollout().Paused() && mayYetBegin(head.Pointer, rows), nil
	case request.Action == SkipWaves:
		step.revision.Open = true
		step.revision.Now = true
		return paused || status.HasRollout(head.Pointer) || !head.Payload.Urgent && len(step.Waiting) > 0, nil
	case step.Rollout.State == status.RolloutStopped:
		plain := fmt.Sprintf("%s is %s. Roll it back, or promote a fix. To give it to all boxes regardless",
			status.ReleaseName(head.Pointer), step.Rollout.Describe(s.Now()))
		return false, outcome.Explain(outcome.Usage("%s, add -now", plain), outcome.NoInput, "%s, skip its waves", plain)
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
		plain := fmt.Sprintf("no other box can be a witness in wave %d of %s", step.Rollout.Wave,
			status.ReleaseName(head.Pointer))
		return false, outcome.Explain(outcome.Config("%s. To skip the waves, add -now", plain), outcome.NoInput,
			"%s. You can skip its waves", plain)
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
	var acts []contract.Act
	for _, step := range p.Steps {
		finishing, end := finishingContext(ctx, NoProgress{})
		head, err := p.snapshot.Revise(finishing, step.head, step.revision)
		end()
		errs = append(errs, err)
		if head.Component != "" {
			taken = append(taken, step)
			acts = append(acts, rolloutAct(steerActs[p.action], head))
		}
	}
	p.snapshot.Record(ctx, acts...)
	return taken, errors.Join(errs...)
}

var steerActs = map[SteerAction]contract.ActKind{Pause: contract.ActPaused, Continue: contract.ActContinued,
	SkipWaves: contract.ActHurried}

func rolloutAct(kind contract.ActKind, head repo.Head) contract.Act {
	return contract.Act{Kind: kind, Component: head.Component, Channel: head.Channel,
		Version: head.Payload.Current.Version}
}
