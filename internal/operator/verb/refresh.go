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

// Refresh signs pointers again with a new expiry. No box changes what it runs.
type Refresh struct {
	Component contract.Component // "": every pointer that expires
	Channel   contract.Channel   // "": DefaultChannel of a component, and otherwise all
	Renewal   repo.Renewal
}

// A RefreshPlan has the pointers that a Refresh signs.
type RefreshPlan struct {
	Heads    []repo.Head
	Collects bool // it also removes old releases from the store

	request  Refresh
	snapshot *repo.Snapshot
}

// Plan finds the pointers. With an error it still returns those that can be renewed: one that is damaged must not let
// all others expire.
func (r Refresh) Plan(ctx context.Context, s *repo.Snapshot) (*RefreshPlan, error) {
	p := &RefreshPlan{Collects: r.Component == "" && r.Channel == "", request: r, snapshot: s}
	targets, err := r.targets(ctx, s)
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

func (r Refresh) targets(ctx context.Context, s *repo.Snapshot) ([]contract.Target, error) {
	if r.Component != "" {
		return []contract.Target{{Component: r.Component, Channel: cmp.Or(r.Channel, DefaultChannel)}}, nil
	}
	targets, err := s.Expiring(ctx)
	targets = slices.DeleteFunc(targets, func(t contract.Target) bool { return r.Channel != "" && t.Channel != r.Channel })
	switch life := r.Renewal.Life; {
	case err != nil || len(targets) > 0:
	case r.Channel != "" || life != nil && *life > 0: // a timer with a mistake in it would do nothing for ever
		err = outcome.Usage("no such pointer expires: there is nothing to renew. To let one expire, name its COMPONENT")
	default:
		s.Notice("no pointer expires: there is nothing to renew")
	}
	return targets, err
}

// Commit signs the pointers, and returns them. If one fails, the others are still renewed.
func (p *RefreshPlan) Commit(ctx context.Context) ([]repo.Head, error) {
	s := p.snapshot
	var renewed []repo.Head
	var errs []error
	for _, head := range p.Heads {
		next, err := s.Refresh(ctx, head, p.request.Renewal)
		errs = append(errs, err)
		if err == nil {
			renewed = append(renewed, next)
		}
	}
	if p.Collects {
		collect(ctx, s.Repo)
	}
	return renewed, errors.Join(errs...)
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
