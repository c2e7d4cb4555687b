package verb

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/invitation"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/store"
)

// Invite makes an invitation: one string with which a machine becomes a box.
type Invite struct {
	Name contract.Label   // of the box; with Uses, of the invitation
	Kind contract.Channel // "": DefaultChannel
	Uses int              // how many boxes may come, under the names of their hosts; 0: the one of Name
	Life *time.Duration   // nil: DefaultInvitationLife
}

// DefaultInvitationLife leaves time for a machine that is yet to be unpacked.
const DefaultInvitationLife = 7 * phrase.Day

// keepEnded is how long an invitation stays in the list after its end, so that whoever comes late is told why.
const keepEnded = 30 * phrase.Day

// An InvitePlan has the terms of an invitation, which lack its key.
type InvitePlan struct {
	Terms    contract.Terms
	Store    string // as boxes see it
	Replaces bool   // an invitation of that name is withdrawn

	authority contract.Digest
	snapshot  *repo.Snapshot
}

// Check returns what is wrong with the request, without looking at the store.
func (i Invite) Check() error {
	switch {
	case i.Uses < 0 || i.Uses > contract.MaxUses:
		return outcome.Usage("-uses must be from 1 to %d", contract.MaxUses)
	case i.Life != nil && *i.Life <= 0:
		return outcome.Usage("an invitation must expire: give -expires a time, such as 90d")
	}
	return nil
}

// Plan checks that a machine could be enrolled with the invitation.
func (i Invite) Plan(ctx context.Context, s *repo.Snapshot) (*InvitePlan, error) {
	if err := cmp.Or(i.Check(), s.MayAccept()); err != nil {
		return nil, err
	}
	kind := cmp.Or(i.Kind, DefaultChannel)
	floors, err := floorsFor(ctx, s, kind)
	if err != nil {
		return nil, err
	}
	list, err := s.Invitations(ctx)
	if err != nil {
		return nil, err
	}
	open := openNamed(list, i.Name)
	if err := i.checkName(ctx, s, open); err != nil {
		return nil, err
	}
	life := DefaultInvitationLife
	if i.Life != nil {
		life = *i.Life
	}
	p := &InvitePlan{Store: s.Home.Deployment.Store, Replaces: len(open) > 0, snapshot: s}
	p.Terms = contract.Terms{Schema: contract.One, Deployment: s.Trust.Document.Deployment, Name: i.Name, Uses: i.Uses,
		Kind: kind, At: contract.At(s.Now()), ExpiresAt: contract.At(s.Now().Add(life)), Fleet: s.Home.Deployment.Fleet,
		Trust: s.Trust.Number, TrustSHA256: contract.Sum(s.Trust.Document.Encode()), Floors: floors}
	p.authority, err = doorAuthority(s, list)
	return p, err
}

// floorsFor returns the newest promotes of what a new box of a kind follows. It returns an error if it could not be
// enrolled.
func floorsFor(ctx context.Context, s *repo.Snapshot, kind contract.Channel) (contract.Floors, error) {
	setup, _, head, err := s.Setup(ctx, kind)
	if err != nil {
		return nil, err
	}
	if head.PromotedAt.IsZero() {
		err := outcome.Guide("nothing is promoted for boxes of channel %s: check -channel, or run 'sluice set -channel "+
			"%[1]s -new' first", kind)
		return nil, outcome.Explain(err, outcome.InputChannel, "there is no kind of boxes %q", kind)
	}
	follows := withPipeline(setup.For(""))
	follows[layout.Box] = kind
	floors, err := s.Floors(ctx, contract.At(s.Now()))
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(floors, func(t contract.Target, _ contract.Time) bool { return follows[t.Component] != t.Channel })
	if floors[contract.Target{Component: layout.Pipeline, Channel: follows[layout.Pipeline]}].IsZero() {
		return nil, outcome.Guide("no machine can become a box yet: first run 'sluice update sluice -channel %s'",
			follows[layout.Pipeline])
	}
	if expires := head.Payload.ExpiresAt; !expires.IsZero() && s.Now().After(expires.Time) {
		s.Notice("warning: the setup has expired, so no machine can be enrolled: run 'sluice refresh'")
	}
	return floors, nil
}

// checkName returns an error if a box has the name: its invitation could not be used, and 'sluice forget' would mean
// both. An invitation for many is not replaced either: an image may carry it.
func (i Invite) checkName(ctx context.Context, s *repo.Snapshot, open []contract.Terms) error {
	if slices.ContainsFunc(open, contract.Terms.ForMany) {
		err := outcome.Guide("there is an invitation %s for many boxes already: choose another name, or withdraw it with "+
			"'sluice forget %[1]s'", i.Name)
		return outcome.Explain(err, outcome.InputName, "there is an invitation %s for many boxes already: choose another "+
			"name, or withdraw it", i.Name)
	}
	if user, err := findUser(ctx, s.Home, i.Name); err != nil || user != nil {
		return cmp.Or(err, outcome.About(outcome.InputName, outcome.Guide("a user of the console is called %s, and to "+
			"forget one would forget both: choose another name", i.Name)))
	}
	roster, err := s.Roster(ctx)
	if err != nil {
		return err
	}
	_, accepted := roster.Payload.Boxes[i.Name]
	_, err = s.Store.Get(ctx, contract.EnrolmentKey(i.Name), contract.MaxReport, "")
	switch {
	case accepted || err == nil:
		err := outcome.Guide("there is a box %s already: choose another name. If a machine takes its place, run 'sluice "+
			"forget %[1]s' first", i.Name)
		return outcome.Explain(err, outcome.InputName, "there is a box %s already: choose another name. If a machine takes "+
			"its place, forget it first", i.Name)
	case store.IsNotExist(err):
		return nil
	}
	return err
}

// Commit signs the invitation. Its private key is only in the ticket.
func (p *InvitePlan) Commit(ctx context.Context) (invitation.Ticket, error) {
	s := p.snapshot
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return invitation.Ticket{}, err
	}
	p.Terms.Key = public
	names := []contract.Label{p.Terms.Name}
	if p.Replaces {
		if err := withdraw(ctx, s, p.Terms.Name); err != nil {
			return invitation.Ticket{}, err
		}
		s.Record(ctx, contract.Act{Kind: contract.ActInvitationWithdrawn, Names: names})
	}
	var dropped []contract.Digest
	err = s.EditInvitations(ctx, func(list *contract.InvitationsPayload) error {
		for id, other := range list.Invitations {
			if other.Terms.Name == p.Terms.Name && other.Ended == "" && id != p.Terms.ID() {
				return outcome.Config("somebody else has just invited %s: see 'sluice invite'", p.Terms.Name)
			}
		}
		dropped = dropEnded(list, s.Now())
		list.Invitations[p.Terms.ID()] = contract.Invitation{Terms: p.Terms}
		setAuthority(list, p.Store, p.authority)
		return nil
	})
	if err != nil {
		return invitation.Ticket{}, err
	}
	s.Record(ctx, contract.Act{Kind: contract.ActInvited, Names: names, Channel: p.Terms.Kind, Uses: p.Terms.Uses})
	for _, id := range dropped {
		_ = s.Store.Delete(ctx, contract.TryKey(id)) // nobody reads it any more
	}
	return invitation.Ticket{Key: private, Deployment: invitation.TagOf([]byte(p.Terms.Deployment)),
			Terms: invitation.PinOf(contract.Sum(p.Terms.Encode())), Authority: invitation.PinOf(p.authority), Store: p.Store},
		nil
}

// dropEnded takes the invitations out of a list that have ended long ago; if it is full, all that have ended.
func dropEnded(list *contract.InvitationsPayload, now time.Time) (dropped []contract.Digest) {
	full := len(list.Invitations) >= contract.MaxInvitations
	for id, old := range list.Invitations {
		if old.Ended != "" && (full || now.Sub(old.EndedAt.Time) > keepEnded) {
			delete(list.Invitations, id)
			dropped = append(dropped, id)
		}
	}
	return dropped
}

// openNamed returns the invitations of a name that have not ended. They may have expired.
func openNamed(list repo.InvitationList, name contract.Label) (open []contract.Terms) {
	for _, i := range list.Invitations {
		if i.Terms.Name == name && i.Ended == "" {
			open = append(open, i.Terms)
		}
	}
	return open
}

// withdraw ends the invitations of a name. The boxes that have come by one for many stay.
func withdraw(ctx context.Context, s *repo.Snapshot, name contract.Label) error {
	list, err := s.Invitations(ctx)
	open := openNamed(list, name)
	if len(open) == 0 {
		return err
	}
	if err := keepGuests(ctx, s, open); err != nil { // which must not keep an invitation open that has leaked
		s.Notice(fmt.Sprintf("warning: the new boxes that have come by %s are not heard any more: %s", name, err))
	}
	// First, and for good: whoever writes to the store can put the old list of invitations back.
	if err := s.EditRoster(ctx, func(roster *contract.BoxesPayload) error {
		for _, terms := range open {
			roster.Forgotten[terms.ID()] = contract.At(s.Now())
		}
		return nil
	}); err != nil {
		return err
	}
	return endInvitations(ctx, s, contract.InvitationWithdrawn, open)
}

// endInvitations tells doors and machines that some invitations have ended.
func endInvitations(ctx context.Context, s *repo.Snapshot, end contract.InvitationEnd, all []contract.Terms) error {
	if len(all) == 0 {
		return nil
	}
	return s.EditInvitations(ctx, func(list *contract.InvitationsPayload) error {
		for _, terms := range all {
			if i, there := list.Invitations[terms.ID()]; there && i.Ended != contract.InvitationWithdrawn {
				list.Invitations[terms.ID()] = contract.Invitation{Terms: terms, Ended: end, EndedAt: contract.At(s.Now())}
			}
		}
		return nil
	})
}

// keepGuests signs the enrolments of the new boxes that have come by some invitations for many, so that they need those
// no more.
func keepGuests(ctx context.Context, s *repo.Snapshot, of []contract.Terms) error {
	if of = slices.DeleteFunc(slices.Clone(of), func(t contract.Terms) bool { return !t.ForMany() }); len(of) == 0 {
		return nil
	}
	boxes, err := s.NewEnrolments(ctx)
	if err != nil {
		return err
	}
	invited, err := s.InvitedBy(ctx, boxes)
	maps.DeleteFunc(boxes, func(label contract.Label, _ contract.BoxKeys) bool {
		return !slices.ContainsFunc(of, func(terms contract.Terms) bool { return terms.ID() == invited[label].ID() })
	})
	if err != nil || len(boxes) == 0 {
		return err
	}
	return s.SignEnrolments(ctx, boxes)
}
