package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/parallel"
	"sluice/internal/operator/repo"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// This file accepts the boxes that have come by invitation. Each step leaves the store such that the next signer goes
// on:
//
//	accept the box, and spend its invitation   one write of the roster
//	encrypt the secrets of its kind for it     a promote, which may have to wait: see admit_secrets.go
//	end the invitation                         until then, it says that something is left to do

// Admitted accepts the boxes that have used their invitations, and tells what has become of them. It returns a snapshot
// that has them, also with an error.
func Admitted(ctx context.Context, s *repo.Snapshot) (*repo.Snapshot, error) {
	a, err := admit(ctx, s)
	a.tell(s.Notice)
	if len(a.accepted)+len(a.ready)+len(a.unwanted) == 0 {
		return s, err
	}
	next, unread := s.Again(ctx)
	if unread != nil {
		return s, errors.Join(err, unread)
	}
	for _, warning := range TryWarnings(ctx, next) {
		s.Notice("warning: " + warning)
	}
	return next, err
}

// Await is one look of somebody who waits for a box: Admitted, once that has come. It returns how its invitation has
// ended; "" if it has not. What goes wrong in between may concern another box, or another signer may have been faster.
func Await(ctx context.Context, r *repo.Repo, terms contract.Terms) (contract.InvitationEnd, error) {
	s, err := r.Snapshot(ctx)
	if err != nil {
		return "", err
	}
	if _, err := s.Store.Get(ctx, contract.EnrolmentKey(terms.Name), contract.MaxEnvelope, ""); err == nil {
		if s, err = Admitted(ctx, s); err != nil && ctx.Err() == nil {
			s.Notice(fmt.Sprintf("warning, and trying again: %s", err))
		}
	}
	list, err := s.Invitations(ctx)
	invitation, listed := list.Invitations[terms.ID()]
	if err == nil && !listed {
		return contract.InvitationWithdrawn, nil
	}
	return invitation.Ended, err
}

// An admission is what admit has done, and what it has left.
type admission struct {
	accepted []contract.Label // just now
	ready    []contract.Label // they have all that they need
	waiting  []contract.Label // for their secrets, until a change of their kind has reached all boxes
	expired  []contract.Label // they stay new: their invitations have expired
	unwanted []contract.Terms // of boxes whose names are taken, or whose keys or invitations are forgotten
}

func (a admission) tellAccepted(notice func(string)) {
	if len(a.accepted) > 0 {
		notice(fmt.Sprintf("Accepted by invitation: %s.", status.Some(a.accepted)))
	}
}

// tell tells what is left.
func (a admission) tell(notice func(string)) {
	for _, terms := range a.unwanted {
		notice(fmt.Sprintf("warning: a machine has come as %s, and is not accepted: its name is taken, or its invitation "+
			"was withdrawn.", terms.Name))
	}
	for _, news := range []struct {
		of   []contract.Label
		form string
	}{
		{a.waiting, "No secrets yet for %s: the last 'sluice set' has to reach all boxes first, as 'sluice status' shows. " +
			"Then run 'sluice invite'."},
		{a.expired, "warning: not accepted, because the invitation has expired: %s. Use 'sluice trust accept'."},
	} {
		if len(news.of) > 0 {
			notice(fmt.Sprintf(news.form, status.Some(news.of)))
		}
	}
}

// An arrival is a box that has used its invitation.
type arrival struct {
	contract.Terms
	keys contract.BoxKeys
}

// admit asks no question: the operator has answered that by inviting. With keys that can't accept, it does nothing.
func admit(ctx context.Context, s *repo.Snapshot) (a admission, _ error) {
	if s.MayAccept() != nil {
		return a, nil
	}
	list, err := s.Invitations(ctx)
	if err != nil {
		return a, err
	}
	arrivals, err := arrivalsOf(ctx, s, list)
	if err == nil {
		err = endLapsed(ctx, s, list, arrivals)
	}
	if err != nil || len(arrivals) == 0 {
		return a, err
	}
	accepted, err := a.accept(ctx, s, arrivals)
	if a.tellAccepted(s.Notice); err == nil {
		err = endInvitations(ctx, s, contract.InvitationWithdrawn, a.unwanted)
	}
	if err != nil {
		return a, err
	}
	byKind := map[contract.Channel][]contract.Terms{}
	for _, box := range accepted {
		byKind[box.Kind] = append(byKind[box.Kind], box.Terms)
	}
	var errs []error
	var used []contract.Terms
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		var labels []contract.Label
		for _, terms := range byKind[kind] {
			labels = append(labels, terms.Name)
		}
		switch done, err := shareSecrets(ctx, s.Repo, kind, labels); {
		case err != nil:
			errs = append(errs, fmt.Errorf("encrypting the secrets of channel %s for %s: %w", kind, labels[0], err))
		case done:
			a.ready = append(a.ready, labels...)
			used = append(used, byKind[kind]...)
		default:
			a.waiting = append(a.waiting, labels...)
		}
	}
	return a, errors.Join(append(errs, endInvitations(ctx, s, contract.InvitationUsed, used))...)
}

// endLapsed ends the invitations that have expired, except those whose one box has come. The clock of a door may be a
// little behind.
func endLapsed(ctx context.Context, s *repo.Snapshot, list repo.InvitationList, arrivals []arrival) error {
	var lapsed []contract.Terms
	for id, i := range list.Invitations {
		if i.Ended == "" && s.Now().Sub(i.Terms.ExpiresAt.Time) > status.MaxSkew &&
			!slices.ContainsFunc(arrivals, func(box arrival) bool { return box.ID() == id }) {
			lapsed = append(lapsed, i.Terms)
		}
	}
	if keepGuests(ctx, s, lapsed) != nil { // left to a signer who has the enrolment key. Doors refuse them anyway
		lapsed = slices.DeleteFunc(lapsed, contract.Terms.ForMany)
	}
	return endInvitations(ctx, s, contract.InvitationExpired, lapsed)
}

// arrivalsOf returns the boxes of the open invitations for one box, by name.
func arrivalsOf(ctx context.Context, s *repo.Snapshot, list repo.InvitationList) ([]arrival, error) {
	var open []arrival
	for _, i := range list.Invitations {
		if i.Ended == "" && !i.Terms.ForMany() {
			open = append(open, arrival{Terms: i.Terms})
		}
	}
	if len(open) > parallel.Limit { // a console asks every few seconds, and a store bills each request
		enrolled, err := s.Store.List(ctx, contract.EnrolmentPrefix)
		if err != nil {
			return nil, err
		}
		open = slices.DeleteFunc(open, func(box arrival) bool {
			_, there := slices.BinarySearch(enrolled, contract.EnrolmentKey(box.Name))
			return !there
		})
	}
	errs := make([]error, len(open))
	parallel.Each(len(open), func(i int) {
		object, err := s.Store.Get(ctx, contract.EnrolmentKey(open[i].Name), contract.MaxEnvelope, "")
		if err != nil && !store.IsNotExist(err) && !errors.Is(err, store.ErrTooLarge) {
			errs[i] = err
		}
		if enrolment, err := trust.Invited(object.Data, open[i].Terms); err == nil {
			open[i].keys = enrolment.Payload.BoxKeys
		}
	})
	open = slices.DeleteFunc(open, func(box arrival) bool { return box.keys.Equal(contract.BoxKeys{}) })
	slices.SortFunc(open, func(one, other arrival) int { return cmp.Compare(one.Name, other.Name) })
	return open, cmp.Or(errs...)
}

// A standing is what the roster makes of an arrival.
type standing int

const (
	unwanted standing = iota // its invitation is spent on another, or withdrawn
	tooLate
	welcome
	byHand   // an operator has accepted it, and its invitation is not spent yet
	admitted // it is accepted, and its invitation is spent
)

func (box arrival) standing(roster contract.BoxesPayload, now contract.Time) standing {
	_, spent := roster.Forgotten[box.ID()]
	_, forgotten := roster.Forgotten[box.keys.Digest()]
	holder, taken := roster.Boxes[box.Name]
	switch {
	case holder.Equal(box.keys) && spent:
		return admitted
	case holder.Equal(box.keys):
		return byHand
	case spent || forgotten || taken:
		return unwanted
	case now.After(box.ExpiresAt.Time):
		return tooLate
	}
	return welcome
}

// accept writes the roster if it has to, and returns the boxes that are accepted then.
func (a *admission) accept(ctx context.Context, s *repo.Snapshot, arrivals []arrival) (accepted []arrival, _ error) {
	now := contract.At(s.Now())
	// It judges again by the roster that it writes on top of: somebody may have withdrawn an invitation meanwhile.
	judge := func(roster *contract.BoxesPayload) (changed bool) {
		*a = admission{}
		accepted = nil
		for _, box := range arrivals {
			switch box.standing(*roster, now) {
			case unwanted:
				a.unwanted = append(a.unwanted, box.Terms)
			case tooLate:
				a.expired = append(a.expired, box.Name)
			case welcome:
				roster.Boxes[box.Name] = contract.AcceptedBox{BoxKeys: box.keys, At: now, Kind: box.Kind}
				a.accepted = append(a.accepted, box.Name)
				fallthrough
			case byHand:
				roster.Forgotten[box.ID()] = now
				changed = true
				fallthrough
			case admitted:
				box.Kind = cmp.Or(roster.Boxes[box.Name].Kind, box.Kind)
				accepted = append(accepted, box)
			}
		}
		return changed
	}
	roster, err := s.Roster(ctx)
	if err != nil {
		return nil, err
	}
	if !judge(&contract.BoxesPayload{Boxes: maps.Clone(roster.Payload.Boxes),
		Forgotten: maps.Clone(roster.Payload.Forgotten)}) {
		return accepted, nil
	}
	if err := s.EditRosterUnasked(ctx, func(roster *contract.BoxesPayload) error {
		judge(roster)
		return nil
	}); err != nil {
		*a = admission{}
		return nil, err
	}
	s.KeepCopies(ctx) // of their tokens
	if len(a.accepted) > 0 {
		s.Record(ctx, contract.Act{Kind: contract.ActBoxesAdmitted, Names: a.accepted})
	}
	return accepted, nil
}
