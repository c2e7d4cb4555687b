package invitation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Why an invitation lets no box in.
const (
	Unknown   store.Refusal = "unknown"
	Used      store.Refusal = "used"
	Expired   store.Refusal = "expired"
	Withdrawn store.Refusal = "withdrawn"
	NameTaken store.Refusal = "name-taken"
	Denied    store.Refusal = "denied" // an operator has turned a box of that name away
	Forged    store.Refusal = "forged" // its key has not signed the enrolment, or that is of another box
)

// Read returns the invitations of a store, and their ETag. It checks no signature: neither a door nor a machine that is
// no box yet knows whom to trust. If the ETag equals unless, the error is store.ErrNotModified.
func Read(ctx context.Context, s store.Store, unless string) (map[contract.Digest]contract.Invitation, string, error) {
	object, err := s.Get(ctx, contract.InvitationsKey, contract.MaxInvitationsSize, unless)
	if store.IsNotExist(err) {
		return nil, "", nil
	}
	if err != nil {
		return nil, unless, err
	}
	envelope, err := contract.Spoken.DecodeEnvelopeUpTo(contract.MaxInvitationsSize, object.Data)
	if err != nil {
		return nil, "", fmt.Errorf("%q of %s: %w", contract.InvitationsKey, s, err)
	}
	list, err := contract.Spoken.DecodeInvitations(envelope.Payload)
	return list.Payload.Invitations, object.ETag, err
}

// Redeem writes an enrolment that an invitation has signed, unless that has no use left. Conditional writes decide
// between machines that come at once. The same enrolment can be redeemed again, also after the invitation has expired:
// Redeem returns it with the time that it had the first time.
func Redeem(ctx context.Context, s store.Store, invitation contract.Invitation, signed []byte,
	now time.Time) (contract.Enrolment, error) {
	enrolment, err := trust.Invited(signed, invitation.Terms)
	if err != nil {
		return enrolment, Forged
	}
	r := &redeemer{store: s, Invitation: invitation, signed: signed, said: enrolment}
	if err = r.redeem(ctx, now); errors.Is(err, Used) { // one of the two is a thief, perhaps
		_, _ = store.PutBytes(ctx, s, contract.TryKey(invitation.Terms.ID()), signed, store.Condition{}) // a box may not
	}
	return r.said, err
}

type redeemer struct {
	contract.Invitation
	store  store.Store
	signed []byte
	said   contract.Enrolment
}

// A holder says whose enrolment stands at a key of the store.
type holder int

const (
	nobody   holder = iota
	itself          // the one that is being redeemed
	rival           // another of the same invitation
	stranger        // any other
)

func (r *redeemer) redeem(ctx context.Context, now time.Time) error {
	key := contract.EnrolmentKey(r.said.Payload.Label)
	name, err := r.holderOf(ctx, key)
	switch {
	case err != nil:
		return err
	case r.Ended == contract.InvitationWithdrawn:
		return Withdrawn
	case r.Ended == contract.InvitationExpired:
		return Expired
	case name == itself:
		return nil
	case r.Ended == contract.InvitationUsed:
		return Used
	case name != nobody:
		return r.taken(name)
	case now.After(r.Terms.ExpiresAt.Time):
		return Expired
	}
	if r.Terms.ForMany() { // for one box, its name is its one use
		if err := r.takeUse(ctx); err != nil {
			return err
		}
	}
	if name, err = r.claim(ctx, key); err != nil || name == itself {
		return err
	}
	return r.taken(name)
}

func (r *redeemer) taken(name holder) store.Refusal {
	if name == rival && !r.Terms.ForMany() {
		return Used
	}
	return NameTaken
}

// takeUse takes the first use that is free.
func (r *redeemer) takeUse(ctx context.Context) error {
	used, err := CountUses(ctx, r.store, r.Terms)
	if err != nil {
		return err
	}
	// The last one may be its own, of a run that was cut.
	for number := max(used, 1); number <= r.Terms.Uses; number++ {
		if use, err := r.claim(ctx, contract.UseKey(r.Terms.ID(), number)); err != nil || use == itself {
			return err
		}
	}
	return Used
}

// claim writes the enrolment where there is none, and returns whose stands there then.
func (r *redeemer) claim(ctx context.Context, key string) (holder, error) {
	_, err := store.PutBytes(ctx, r.store, key, r.signed, store.Condition{IfNone: true, Untested: true})
	if !errors.Is(err, store.ErrConflict) {
		return itself, err
	}
	return r.holderOf(ctx, key) // the answer to a first try may have been lost
}

func (r *redeemer) holderOf(ctx context.Context, key string) (holder, error) {
	object, err := r.store.Get(ctx, key, contract.MaxReport, "")
	if store.IsNotExist(err) {
		return nobody, nil
	}
	if err != nil {
		return nobody, err
	}
	there, err := trust.Invited(object.Data, r.Terms)
	switch theirs, own := there.Payload, r.said.Payload; {
	case err != nil:
		return stranger, nil
	// The token too: the keys are public, and whoever has the used invitation could name them beside a token of their own.
	case theirs.Label == own.Label && theirs.Equal(own.BoxKeys) && theirs.Token == own.Token:
		r.said = there
		r.signed = object.Data
		// Its token counts from that time. One in the future would outdo each denial until then.
		if !object.At.IsZero() && there.PromotedAt.After(object.At) {
			r.said.PromotedAt = contract.At(object.At)
		}
		return itself, nil
	}
	return rival, nil
}

// CountUses returns how many uses of an invitation for many boxes are taken. They are taken in order.
func CountUses(ctx context.Context, s store.Store, terms contract.Terms) (int, error) {
	least, most := 0, terms.Uses
	for least < most {
		number := (least + most + 1) / 2
		switch _, err := s.Get(ctx, contract.UseKey(terms.ID(), number), contract.MaxReport, ""); {
		case store.IsNotExist(err):
			most = number - 1
		case err != nil:
			return 0, err
		default:
			least = number
		}
	}
	return least, nil
}
