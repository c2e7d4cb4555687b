package door

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/invitation"
	"sluice/internal/store"
	signatures "sluice/internal/trust"
)

// Limits of what strangers, who may name any invitation, cost the store.
const (
	invitationsEvery = time.Second // between two reads of a fleet's list for an invitation that it did not have
	newFleetRate     = 2           // reads a second, in all, of fleets that have had no list yet
	maxEnrolment     = 4 << 10     // bytes
)

// invitations has the list of each fleet that was asked for, and has one.
type invitations struct {
	mu   sync.Mutex
	each map[string]*invitationList
}

type invitationList struct {
	mu     sync.Mutex // held while it is read
	readAt time.Time
	err    error // of that read
	etag   string
	all    map[contract.Digest]contract.Invitation
}

// find returns an invitation as the store has had it since the request came: one may be a moment old, or have been
// withdrawn a moment ago.
func (l *invitationList) find(ctx context.Context, s store.Store, id contract.Digest) (contract.Invitation, error) {
	came := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.readAt.Before(came) {
		if _, known := l.all[id]; !known {
			time.Sleep(time.Until(l.readAt.Add(invitationsEvery)))
		}
		l.readAt = time.Now()
		all, etag, err := invitation.Read(ctx, s, l.etag)
		if l.err = err; err == nil {
			l.all = all
			l.etag = etag
		}
	}
	if l.err != nil && !errors.Is(l.err, store.ErrNotModified) {
		return contract.Invitation{}, l.err
	}
	found, known := l.all[id]
	if !known {
		return found, invitation.Unknown
	}
	return found, nil
}

func (d *Door) findInvitation(ctx context.Context, s store.Store, a ask) (contract.Invitation, error) {
	d.invitations.mu.Lock()
	list, kept := d.invitations.each[a.fleet]
	d.invitations.mu.Unlock()
	if kept {
		return list.find(ctx, s, a.invitation)
	}
	if !d.strangers.Allow("new fleets", newFleetRate, 1) {
		return contract.Invitation{}, errTooMany
	}
	list = &invitationList{}
	found, err := list.find(ctx, s, a.invitation)
	if list.etag != "" {
		d.invitations.mu.Lock()
		d.invitations.each[a.fleet] = list
		d.invitations.mu.Unlock()
	}
	return found, err
}

// serveInvitation tells the terms of an invitation to whoever knows its id, or takes the enrolment that it has signed.
func (d *Door) serveInvitation(w http.ResponseWriter, r *http.Request, s store.Store, a ask) error {
	// Once it has begun to write, it ends that, even if the box has gone.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), storeTime)
	defer cancel()
	found, err := d.findInvitation(ctx, s, a)
	if err != nil {
		return err
	}
	if !a.writes {
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(found.Terms.Encode()) // the caller may have gone
		return nil
	}
	signed, err := readBody(w, r, a)
	if err != nil {
		return err
	}
	if err := d.checkNotDenied(ctx, a.fleet, found.Terms, signed); err != nil {
		return err
	}
	enrolment, err := invitation.Redeem(ctx, s, found, signed, time.Now())
	if err != nil {
		return err
	}
	box := enrolment.Payload
	whose := contract.Token{Label: box.Label, Fleet: a.fleet, At: tokenTime(found.Terms, enrolment, time.Now())}
	if box.Token != "" {
		if counts, err := d.tokens.Grant(ctx, box.Token, whose); !counts {
			return cmp.Or[error](err, invitation.Denied)
		}
	}
	d.Log.Info("an invitation has let a box in", "box", caller{box.Label, a.fleet}.String(), "key", box.Fingerprint())
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// checkNotDenied keeps the enrolment of a box out of the store whose token would not count: a signer would accept it.
func (d *Door) checkNotDenied(ctx context.Context, fleet string, terms contract.Terms, signed []byte) error {
	enrolment, err := signatures.Invited(signed, terms)
	if err != nil {
		return invitation.Forged
	}
	if err := d.tokens.Refresh(ctx); err != nil {
		return err
	}
	if d.tokens.Known().Overrules(enrolment.Payload.Label, fleet, tokenTime(terms, enrolment, time.Now())) {
		return invitation.Denied
	}
	return nil
}

// tokenTime returns when the token of an invited box counts as made. A denial after that holds, however often the
// enrolment is sent again. An invitation for many is older than the box whose place a new one takes.
func tokenTime(terms contract.Terms, enrolment contract.Enrolment, now time.Time) contract.Time {
	switch signed := enrolment.PromotedAt; {
	case !terms.ForMany() || signed.Before(terms.At.Time):
		return terms.At
	case signed.After(now):
		return contract.At(now)
	default:
		return signed
	}
}
