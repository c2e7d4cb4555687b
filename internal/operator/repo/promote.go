package repo

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// A Promotion is what a promote makes current.
type Promotion struct {
	Release  contract.Release
	Spread   time.Duration
	Life     *time.Duration // until the pointer expires; 0: never; nil: as before
	Manifest contract.Step  // the newest version of a manifest among its bundles
	At       time.Time      // the planned promote time; zero: now
	Urgent   bool           // boxes don't wait until they may update
	Untaken  bool           // no box has kept the release that this one replaces: nobody goes back to that
	Op       string         // the random id that the promotes of one update share; "": it is alone
	Strand   bool           // also if boxes of the channel can't read it

	Policy  *contract.WavePolicy
	Rollout *contract.Rollout
}

// Promote makes a release current, in the place of what its caller has shown. Promoting the
// current version again adds nothing to the history.
func (r *Repo) Promote(ctx context.Context, head Head, n Promotion) (Head, error) {
	edit := func(_ *Snapshot, p *contract.Pointer, now time.Time) (string, error) {
		if !n.At.IsZero() && !n.At.After(p.PromotedAt.Time) {
			return "", outcome.Usage("%s on %s was promoted at %s, which is not before %s: plan again", p.Component, p.Channel,
				p.PromotedAt, contract.At(n.At))
		}
		outgoing := p.Payload.Current
		if outgoing.Version != "" && outgoing.Version != n.Release.Version && !n.Untaken {
			p.Payload.History = append([]contract.Release{outgoing.WithoutDeltas()}, p.Payload.History...)
		}
		p.Payload.Current = n.Release
		p.Payload.Spread = contract.Duration(n.Spread)
		p.Payload.Urgent = n.Urgent
		p.Payload.WithData = nil
		p.Payload.Policy = n.Policy
		p.Payload.Rollout = n.Rollout
		renew(&p.Payload, n.Life, now)
		return contract.ActionPromote, nil
	}
	return r.swap(ctx, head, change{op: cmp.Or(n.Op, rand.Text()), manifest: n.Manifest, strand: n.Strand, at: n.At,
		edit: edit})
}

// Amend puts a setup in the place of one with the same lines, for all boxes at once. It is a promote for boxes, and
// none for people: neither the history nor the audit gets an entry, so a rollback still undoes the last real change.
func (r *Repo) Amend(ctx context.Context, head Head, setup contract.Release, rollout *contract.Rollout) (Head, error) {
	edit := func(_ *Snapshot, p *contract.Pointer, now time.Time) (string, error) {
		if p.Rollout().Paused() { // since its caller has looked
			return "", fmt.Errorf("%s on %s is paused", p.Component, p.Channel)
		}
		p.PromotedAt = contract.At(now)
		p.Payload.Current = setup
		p.Payload.Spread = 0
		p.Payload.Rollout = rollout
		renew(&p.Payload, nil, now)
		return "", nil
	}
	return r.swap(ctx, head, change{op: rand.Text(), manifest: contract.One, edit: edit,
		strand: true}) // it needs no more of a box than the pointer that it replaces
}

// MayAmend returns an error if Amend would refuse these keys.
func (s *Snapshot) MayAmend(head Head) error {
	return cmp.Or(s.Signs(head.Target()), s.checkNotDelegated(head))
}

// IsAmended reports whether Amend has written the pointer.
func (head Head) IsAmended() bool {
	audit := head.Payload.Audit
	return len(audit) > 0 && audit[0].To != string(head.Payload.Current.Version)
}

// A Renewal is a new expiry for a pointer.
type Renewal struct {
	Life   *time.Duration // 0: it never expires; nil: as before
	Strand bool           // also if boxes of the channel can't read it
}

// Refresh moves the expiry of a pointer. The promote time stays, so no box rolls.
func (r *Repo) Refresh(ctx context.Context, head Head, n Renewal) (Head, error) {
	edit := func(s *Snapshot, p *contract.Pointer, now time.Time) (string, error) {
		if err := s.CheckRenewal(ctx, *p, n); err != nil {
			return "", err
		}
		renew(&p.Payload, n.Life, now)
		return "", nil
	}
	return r.swap(ctx, head, change{op: rand.Text(), manifest: contract.One, strand: n.Strand, edit: edit})
}

// CheckRenewal returns an error if a pointer has no expiry to move.
func (s *Snapshot) CheckRenewal(ctx context.Context, p contract.Pointer, n Renewal) error {
	switch {
	case p.PromotedAt.IsZero():
		return s.NotPromoted(ctx, p.Target())
	case n.Life == nil && p.Payload.ExpiresAt.IsZero():
		return outcome.Usage("the pointer of %s on %s never expires. Use -expires to give it a lifetime", p.Component,
			p.Channel)
	}
	return nil
}

// Expiring lists the channels whose pointers expire, except those that others must refresh.
func (s *Snapshot) Expiring(ctx context.Context) ([]contract.Target, error) {
	all, err := s.Targets(ctx)
	if err != nil {
		return nil, err
	}
	var out []contract.Target
	heads, errs := s.Heads(ctx, all...)
	for i, p := range heads {
		if errs[i] == nil && !p.Payload.ExpiresAt.IsZero() && !s.Delegated(p) {
			out = append(out, all[i])
		}
	}
	return out, errors.Join(errs...)
}

// renew gives a pointer a new expiry. Without a length the lifetime stays, and the new expiry is never earlier than the
// old one. With a length it starts now, which corrects what a clock that was ahead has written.
func renew(p *contract.PointerPayload, life *time.Duration, now time.Time) {
	length := p.Life()
	if life != nil {
		length = *life
	}
	if length == 0 {
		p.ExpiresAt = contract.Time{}
		p.RefreshedAt = contract.Time{}
		return
	}
	if life == nil && now.Before(p.RefreshedAt.Time) {
		now = p.RefreshedAt.Time
	}
	p.RefreshedAt = contract.At(now)
	p.ExpiresAt = contract.At(now.Add(length))
}
