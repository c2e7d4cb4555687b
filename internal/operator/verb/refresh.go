package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/gc"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
)

// Refresh signs pointers again: with a new expiry, and as complete once their waves have ended. No box changes
// what it runs.
type Refresh struct {
	Component contract.Component // "": every pointer that expires
	Channel   contract.Channel   // "": DefaultChannel of a component, and otherwise all
	Renewal   repo.Renewal
}

// A RefreshPlan has the pointers that a Refresh signs.
type RefreshPlan struct {
	Heads     []repo.Head // that get a new expiry
	Completes []repo.Head // whose rollouts have finished
	Collects  bool        // it also removes old releases from the store

	request  Refresh
	snapshot *repo.Snapshot
}

// Plan finds the pointers. With an error it still returns those that can be renewed: one that is damaged must not let
// all others expire.
func (r Refresh) Plan(ctx context.Context, s *repo.Snapshot) (*RefreshPlan, error) {
	p := &RefreshPlan{Collects: r.Component == "" && r.Channel == "", request: r, snapshot: s}
	withWaves, err := headsWithWaves(ctx, s)
	withWaves = slices.DeleteFunc(withWaves, func(head repo.Head) bool { return !r.concerns(head.Target()) })
	var unjudged error
	p.Completes, unjudged = finishedHeads(ctx, s, withWaves)
	if err := errors.Join(err, unjudged); err != nil { // it must not let pointers expire
		s.Notice(fmt.Sprintf("warning: can't tell which rollouts are complete: %s", err))
	}
	targets, err := r.targets(ctx, s, p.Completes)
	errs := []error{err}
	heads, unread := s.Heads(ctx, targets...)
	for i, head := range heads {
		err := unread[i]
		if err == nil {
			err = cmp.Or(s.Signs(head.Target()), s.CheckRenewal(ctx, head.Pointer, r.Renewal))
		}
		errs = append(errs, err)
		if err == nil {
			p.Heads = append(p.Heads, head)
		}
	}
	return p, errors.Join(errs...)
}

func (r Refresh) concerns(t contract.Target) bool {
	if r.Component != "" {
		return t == contract.Target{Component: r.Component, Channel: cmp.Or(r.Channel, DefaultChannel)}
	}
	return r.Channel == "" || t.Channel == r.Channel
}

// targets returns those that are to get a new expiry. That there is none is no mistake if a rollout is completed.
func (r Refresh) targets(ctx context.Context, s *repo.Snapshot, completes []repo.Head) ([]contract.Target, error) {
	onlyCompletes := len(completes) > 0 && r.Renewal.Life == nil
	if r.Component != "" {
		if onlyCompletes && completes[0].Payload.ExpiresAt.IsZero() {
			return nil, nil
		}
		return []contract.Target{{Component: r.Component, Channel: cmp.Or(r.Channel, DefaultChannel)}}, nil
	}
	targets, err := s.Expiring(ctx)
	targets = slices.DeleteFunc(targets, func(t contract.Target) bool { return !r.concerns(t) })
	switch life := r.Renewal.Life; {
	case err != nil || len(targets) > 0 || onlyCompletes:
	case r.Channel != "" || life != nil && *life > 0: // a timer with a mistake in it would do nothing for ever
		err = outcome.Usage("no such pointer expires: there is nothing to renew. To let one expire, name its COMPONENT")
	default:
		s.Notice("no pointer expires: there is nothing to renew")
	}
	return targets, err
}

// A RefreshResult has the pointers that were signed.
type RefreshResult struct{ Renewed, Completed []repo.Head }

// Commit signs the pointers. If one fails, the others are still signed.
func (p *RefreshPlan) Commit(ctx context.Context) (result RefreshResult, _ error) {
	s := p.snapshot
	var errs []error
	newest := map[contract.Target]repo.Head{}
	for _, head := range p.Completes {
		next, err := s.Revise(ctx, head, repo.Revision{Open: true})
		if errs = append(errs, err); err == nil {
			newest[head.Target()] = next
			result.Completed = append(result.Completed, next)
		}
	}
	for _, head := range p.Heads {
		if completed, there := newest[head.Target()]; there {
			head = completed
		}
		next, err := s.Refresh(ctx, head, p.request.Renewal)
		if errs = append(errs, err); err == nil {
			result.Renewed = append(result.Renewed, next)
		}
	}
	if p.Collects {
		collect(ctx, s.Repo)
	}
	return result, errors.Join(errs...)
}

// collect removes old releases from the store. That it can't is no reason to fail: pointers expire, and a full store
// does no harm yet.
func collect(ctx context.Context, r *repo.Repo) {
	var removed []string
	s, err := r.Snapshot(ctx)
	if err == nil {
		removed, err = gc.Collect(ctx, s)
	}
	for _, release := range removed {
		r.Notice(fmt.Sprintf("removed %s from the store: no pointer has named it for 90 days", release))
	}
	if err != nil {
		r.Notice(fmt.Sprintf("warning: old releases stay in the store: %s", err))
	}
}
