package repo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// An InvitationList is the store's list of invitations, as far as it is trusted.
type InvitationList struct {
	contract.InvitationsPayload
	Untrusted error // why it is taken for empty, although the store has one

	at   contract.Time
	etag string
}

// invitationsRead is guarded, unlike the other documents: the readers of heartbeats ask for it at once.
type invitationsRead struct {
	sync.Mutex
	*answered[InvitationList]
}

// Invitations returns the invitations that operators have made. Whoever writes to the store can remove the list, or
// show an old one: then the newest that this machine has seen is used. A colleague may go on from the old one, so an
// invitation that the roster has forgotten is spent, whatever this says.
func (s *Snapshot) Invitations(ctx context.Context) (InvitationList, error) {
	s.invitations.Lock()
	defer s.invitations.Unlock()
	return once(&s.invitations.answered, func() (InvitationList, error) { return s.readInvitations(ctx) })
}

func (s *Snapshot) readInvitations(ctx context.Context) (InvitationList, error) {
	kept, _ := s.Home.Copy(contract.InvitationsKey) // before the store's, which must not be the older by chance
	object, err := s.Store.Get(ctx, contract.InvitationsKey, contract.MaxInvitationsSize, "")
	if err != nil && !store.IsNotExist(err) {
		return InvitationList{}, err
	}
	list := InvitationList{etag: object.ETag}
	var theirs, own contract.Invitations
	if err == nil {
		if theirs, list.Untrusted = s.Trust.Invitations(object.Data); contract.IsUpgrade(list.Untrusted) {
			return list, list.Untrusted
		}
	}
	if list.Untrusted != nil {
		theirs = contract.Invitations{}
	}
	if own, err = s.Trust.Invitations(kept); err != nil { // there is none, or a key that signed it was removed
		own = contract.Invitations{}
	}
	switch {
	case own.PromotedAt.After(theirs.PromotedAt.Time):
		s.Notice(fmt.Sprintf("%s does not have the newest list of invitations: somebody has removed or replaced it. Find "+
			"out "+
			"who. This machine uses its own copy", s.Store))
		theirs = own
		list.Untrusted = nil
	case theirs.PromotedAt.After(own.PromotedAt.Time):
		s.warnOfCopy(s.keepInvitations(theirs, object.Data))
	}
	list.InvitationsPayload = theirs.Payload
	list.at = theirs.PromotedAt
	return list, nil
}

// keepInvitations has this machine remember a list, and for good the invitations that have ended in it.
func (s *Snapshot) keepInvitations(list contract.Invitations, signed []byte) error {
	ended := contract.Boxes{Deployment: list.Deployment}
	ended.Payload.Forgotten = map[contract.Digest]contract.Time{}
	for id, invitation := range list.Payload.Invitations {
		if invitation.Ended != "" {
			ended.Payload.Forgotten[id] = invitation.EndedAt
		}
	}
	if _, err := s.Home.Forgotten(ended); err != nil {
		return err
	}
	return s.Home.KeepCopy(contract.InvitationsKey, signed)
}

// MayAccept returns an error unless the keys can sign the lists of boxes and of invitations.
func (s *Snapshot) MayAccept() error {
	empty := contract.Invitations{Envelope: contract.One, Deployment: s.Trust.Document.Deployment,
		PromotedAt: contract.At(s.Now()), Payload: contract.InvitationsPayload{Schema: contract.One}}
	if _, err := s.Trust.Invitations(trust.Sign(contract.InvitationsLadder, empty.Encode(),
		s.Keys...).Encode()); err != nil {
		return outcome.Config("these keys can't invite or accept boxes: %w", err)
	}
	return nil
}

// invitationTries is for a playbook, which invites many hosts at once.
const invitationTries = 50

// EditInvitations changes the signed list of invitations.
func (r *Repo) EditInvitations(ctx context.Context, change func(*contract.InvitationsPayload) error) error {
	for range invitationTries {
		s, err := r.Snapshot(ctx)
		if err != nil {
			return err
		}
		before, err := s.Invitations(ctx)
		if err := errors.Join(err, s.MayAccept()); err != nil {
			return err
		}
		list := contract.Invitations{Envelope: contract.One, Deployment: s.Trust.Document.Deployment,
			PromotedAt: contract.At(s.Now()), Payload: contract.InvitationsPayload{Schema: contract.One,
				Invitations: map[contract.Digest]contract.Invitation{}, Authorities: map[string]contract.Digest{}}}
		if !list.PromotedAt.After(before.at.Time) {
			list.PromotedAt = contract.At(before.at.Add(1))
		}
		maps.Copy(list.Payload.Invitations, before.Invitations)
		maps.Copy(list.Payload.Authorities, before.Authorities)
		if err := change(&list.Payload); err != nil {
			return err
		}
		data := trust.Sign(contract.InvitationsLadder, list.Encode(), s.Keys...).Encode()
		if len(data) > contract.MaxInvitationsSize || len(list.Payload.Invitations) > contract.MaxInvitations {
			return outcome.Config("there is room for %d open invitations, in %d bytes: withdraw some with 'sluice forget', "+
				"or make one for many boxes, with -uses", contract.MaxInvitations, contract.MaxInvitationsSize)
		}
		_, err = store.PutBytes(ctx, s.Store, contract.InvitationsKey, data, store.Condition{IfMatch: before.etag,
			IfNone: before.etag == ""})
		if err == nil {
			s.warnOfCopy(s.keepInvitations(list, data))
		}
		if !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
	return fmt.Errorf("writing the list of invitations: others changed it %d times in a row: try again", invitationTries)
}
