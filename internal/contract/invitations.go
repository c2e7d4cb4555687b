package contract

import (
	"errors"
	"fmt"
)

// Limits of invitations.
const (
	MaxInvitations     = maxListed // in the list, with those that have ended
	MaxInvitationsSize = 16 << 20  // bytes of the envelope with the list
	MaxUses            = 100_000   // of one invitation
)

// Keys in the store that belong to invitations.
const (
	InvitationsKey = "control/invitations.json"
	// UsesPrefix has a folder for each invitation of many boxes, with an object for each use.
	UsesPrefix = "status/invitations/"
	// TriesPrefix has the last enrolment that was refused because its invitation was used.
	TriesPrefix = "status/tries/"
)

// InvitationKey is where a door tells the terms of an invitation, and takes an enrolment for it. No store has it.
func InvitationKey(id Digest) string { return UsesPrefix + string(id) + ".json" }

// UseKey is the key of the enrolment that has had a use of an invitation. They count from 1.
func UseKey(id Digest, number int) string { return fmt.Sprintf("%s%s/%d.json", UsesPrefix, id, number) }

// TryKey is the key of the last enrolment that came too late for an invitation.
func TryKey(id Digest) string { return TriesPrefix + string(id) + ".json" }

// Invitations lists the invitations that operators have made. It is signed like the accepted boxes, and that list has
// the last word: an invitation whose id it has forgotten is spent, whatever this one says.
type Invitations struct {
	Envelope   Step               `json:"envelope"`
	Deployment DeploymentID       `json:"deployment"`
	PromotedAt Time               `json:"promoted_at"`
	Payload    InvitationsPayload `json:"payload"`
}

// An InvitationsPayload is the part that only the list of invitations has.
type InvitationsPayload struct {
	Schema      Step                  `json:"schema"`
	Invitations map[Digest]Invitation `json:"invitations" max:"maxListed"` // by their ids
	// Authorities has the digest of the certificate that vouches for a door, by the URL at which boxes reach that. So a
	// colleague can invite who lacks the authority.
	Authorities map[string]Digest `json:"authorities,omitzero" max:"maxListed"`
}

// An Invitation is one of the list.
type Invitation struct {
	Terms   Terms         `json:"terms"`
	Ended   InvitationEnd `json:"ended,omitzero"`
	EndedAt Time          `json:"ended_at,omitzero"`
}

// An InvitationEnd says why an invitation lets no more boxes in.
type InvitationEnd string

// The ends.
const (
	InvitationUsed      InvitationEnd = "used" // its box is accepted, and has its secrets
	InvitationWithdrawn InvitationEnd = "withdrawn"
	InvitationExpired   InvitationEnd = "expired" // and no box had come
)

// UnmarshalText reads an end.
func (e *InvitationEnd) UnmarshalText(b []byte) error {
	end := InvitationEnd(b)
	return parse(e, "end of an invitation", "used, withdrawn or expired", string(b),
		end == InvitationUsed || end == InvitationWithdrawn || end == InvitationExpired)
}

// Terms are what an invitation allows, and what a box needs to know of the deployment. They never change: the box
// holds their digest.
type Terms struct {
	Schema     Step         `json:"schema"`
	Deployment DeploymentID `json:"deployment"`
	Key        []byte       `json:"key"`           // Ed25519
	Name       Label        `json:"name"`          // of its box; with Uses, only of the invitation
	Uses       int          `json:"uses,omitzero"` // how many boxes may come, under names of their own
	Kind       Channel      `json:"kind"`
	At         Time         `json:"at"`
	ExpiresAt  Time         `json:"expires_at"`

	Fleet       string `json:"fleet"`
	Trust       int    `json:"trust"`        // the number of the trust document with which the box begins
	TrustSHA256 Digest `json:"trust_sha256"` // of that document, without its envelope
	Floors      Floors `json:"floors,omitzero" max:"maxListed"`
}

// ID identifies an invitation. It is the id of its key.
func (t Terms) ID() Digest { return Sum(t.Key) }

// ForMany reports whether the boxes of an invitation choose their names. Nobody accepts those without a question.
func (t Terms) ForMany() bool { return t.Uses > 0 }

func (t Terms) check() error {
	switch {
	case len(t.Key) != keySize:
		return fmt.Errorf("its key has %d bytes, not %d", len(t.Key), keySize)
	case t.Uses < 0 || t.Uses > MaxUses:
		return fmt.Errorf("it has %d uses, and the limit is %d", t.Uses, MaxUses)
	case t.Trust < 1:
		return errors.New("it names no trust document")
	}
	return nil
}

// DecodeTerms reads the terms of an invitation.
func (s Speaks) DecodeTerms(data []byte) (Terms, error) {
	t, err := plain[Terms](s, InvitationsLadder, data, MaxEnvelope)
	if err != nil {
		return t, err
	}
	if err := t.check(); err != nil {
		return t, fmt.Errorf("reading an invitation: %w", err)
	}
	return t, nil
}

// Encode writes terms.
func (t Terms) Encode() []byte { return dense(t) }

// DecodeInvitations reads the list of invitations from the payload of an envelope.
func (s Speaks) DecodeInvitations(data []byte) (Invitations, error) {
	var list Invitations
	if err := s.statement(InvitationsLadder, data, MaxInvitationsSize, &list); err != nil {
		return list, err
	}
	for id, invitation := range list.Payload.Invitations {
		err := invitation.Terms.check()
		if err == nil && invitation.Terms.ID() != id {
			err = errors.New("it has the id of another key")
		}
		if err != nil {
			return list, fmt.Errorf("reading the list of invitations: %s: %w", invitation.Terms.Name, err)
		}
	}
	return list, nil
}

// Encode writes the list.
func (l Invitations) Encode() []byte { return dense(l) }
