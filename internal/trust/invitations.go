package trust

import (
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Invitations checks the list of invitations. Whoever may accept a box may invite one.
func (s Set) Invitations(data []byte) (contract.Invitations, error) {
	e, err := envelope(contract.MaxInvitationsSize, data)
	if err != nil {
		return contract.Invitations{}, err
	}
	if _, err := s.verify(contract.InvitationsLadder, contract.PointerLadder, e); err != nil {
		return contract.Invitations{}, err
	}
	list, err := contract.Spoken.DecodeInvitations(e.Payload)
	if err != nil {
		return list, documentError(err)
	}
	return list, s.here(list.Deployment)
}

// Invited checks an enrolment by the key of an invitation. Whether that has ended or expired is for the caller.
func Invited(data []byte, terms contract.Terms) (contract.Enrolment, error) {
	payload, err := said(contract.EnrolmentLadder, data, terms.Name, terms.Key)
	if err != nil {
		return contract.Enrolment{}, err
	}
	e, err := contract.Spoken.DecodeEnrolment(payload)
	switch {
	case err != nil:
		return contract.Enrolment{}, documentError(err)
	case e.Deployment != terms.Deployment:
		return contract.Enrolment{}, outcome.Refuse(reason.WrongDeployment, "it is of deployment %s, not of %s",
			e.Deployment, terms.Deployment)
	case !terms.ForMany() && e.Payload.Label != terms.Name:
		return contract.Enrolment{}, outcome.Refuse(reason.BadSignature, "its invitation is for box %q, not for %q",
			terms.Name, e.Payload.Label)
	}
	return e, nil
}

// InvitationOf returns the id of the invitation that an enrolment claims to be signed by. It proves nothing.
func InvitationOf(data []byte) contract.Digest {
	e, err := contract.Spoken.DecodeEnvelope(data)
	if err != nil || len(e.Signatures) != 1 {
		return ""
	}
	return contract.Digest(e.Signatures[0].KeyID)
}
