package status

import (
	"fmt"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// An Act is something that an operator has done, other than a promote or a rollback.
type Act contract.Act

// About reports whether an act concerns a component ("": any) on a channel ("": any).
func (a Act) About(c contract.Component, ch contract.Channel) bool {
	return (c == "" || a.Component == c) && (ch == "" || a.Channel == ch)
}

// Describe says what was done, without who and when: "let eve in, as owner".
func (a Act) Describe() string {
	names := someOf(a.Names, a.More)
	rollout := fmt.Sprintf("the rollout of %s %s on %s", a.Component, a.Version, a.Channel)
	if a.Component == layout.Box { // whose versions mean nothing to a reader
		rollout = "the rollout of the setup of " + string(a.Channel)
	}
	boxes := "box " + names
	if len(a.Names) > 1 {
		boxes = "boxes " + names
	}
	switch a.Kind {
	case contract.ActUserLetIn:
		if len(a.Only) > 0 {
			return fmt.Sprintf("let %s in, as %s for %s", someOf(a.Names, 0), a.Role, someOf(a.Only, a.More))
		}
		return fmt.Sprintf("let %s in, as %s", names, a.Role)
	case contract.ActUserRevoked:
		return fmt.Sprintf("revoked the access of %s, who was %s", names, a.Role)
	case contract.ActBoxToken:
		return "made a token for " + boxes
	case contract.ActBoxTokenRevoked:
		return "revoked the token of " + boxes
	case contract.ActBoxDenied:
		return "turned " + boxes + " away at the door"
	case contract.ActBoxAllowed:
		return "allowed " + boxes + " at the door again"
	case contract.ActBoxesAccepted:
		return "accepted " + boxes
	case contract.ActBoxesAdmitted:
		return "accepted " + boxes + ", by invitation"
	case contract.ActBoxForgotten:
		return "forgot " + boxes
	case contract.ActInvited:
		if a.Uses > 0 {
			return fmt.Sprintf("made invitation %s, for up to %d of kind %s", names, a.Uses, a.Channel)
		}
		return fmt.Sprintf("invited %s, of kind %s", boxes, a.Channel)
	case contract.ActInvitationWithdrawn:
		if len(a.Names) > 1 {
			return "withdrew the invitations of " + names
		}
		return "withdrew the invitation of " + names
	case contract.ActPaused:
		return "paused " + rollout
	case contract.ActContinued:
		return "continued " + rollout
	case contract.ActHurried:
		return "hurried " + rollout + " to all boxes"
	case contract.ActTrustPublished:
		return fmt.Sprintf("published trust document %d", a.Trust)
	}
	return strings.TrimSpace(string(a.Kind) + " " + names) // of a newer build
}

// someOf lists what an act names, and says how many more there were.
func someOf[T any](named []T, more int) string {
	var texts []string
	for _, one := range named {
		texts = append(texts, fmt.Sprint(one))
	}
	if more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(texts, ", ")
}
