package trust

import (
	"crypto/ed25519"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Boxes checks the list of accepted boxes. Whoever may promote everything may decide which
// boxes are heard.
func (s Set) Boxes(data []byte) (contract.Boxes, error) {
	e, err := envelope(contract.MaxBoxes, data)
	if err != nil {
		return contract.Boxes{}, err
	}
	if _, err := s.verify(contract.BoxesLadder, contract.PointerLadder, e); err != nil {
		return contract.Boxes{}, err
	}
	b, err := contract.Spoken.DecodeBoxes(e.Payload)
	if err != nil {
		return b, documentError(err)
	}
	return b, s.here(b.Deployment)
}

// Enrolment checks what a box has said about itself: whoever said it had the deployment
// file. That proves nothing about which box it is.
func (s Set) Enrolment(data []byte, label contract.Label) (contract.Enrolment, error) {
	e, err := envelope(contract.MaxEnvelope, data)
	if err != nil {
		return contract.Enrolment{}, err
	}
	if _, err := s.verify(contract.EnrolmentLadder, contract.EnrolmentLadder, e); err != nil {
		return contract.Enrolment{}, err
	}
	b, err := contract.Spoken.DecodeEnrolment(e.Payload)
	if err != nil {
		return b, documentError(err)
	}
	if b.Payload.Label != label {
		return b, outcome.Refuse(reason.BadSignature, "it is the enrolment of box %q, not of %q", b.Payload.Label, label)
	}
	return b, s.here(b.Deployment)
}

// Heartbeat checks a heartbeat of one deployment by the key of the box that it must be from.
func Heartbeat(data []byte, id contract.DeploymentID, label contract.Label, key ed25519.PublicKey) (contract.Heartbeat,
	error) {
	payload, err := said(contract.HeartbeatLadder, data, label, key)
	if err != nil {
		return contract.Heartbeat{}, err
	}
	h, err := contract.Spoken.DecodeHeartbeat(payload)
	switch {
	case contract.IsUpgrade(err):
		return contract.Heartbeat{}, documentError(err)
	case err != nil: // no bundle: it is for `sluice status` to say whose mistake that is
		return contract.Heartbeat{}, err
	case h.Label != label:
		return h, outcome.Refuse(reason.BadSignature, "it is the heartbeat of box %q, not of %q", h.Label, label)
	case h.Deployment != id:
		return h, outcome.Refuse(reason.WrongDeployment, "it is of deployment %s, not of %s", h.Deployment, id)
	}
	return h, nil
}

// Receipt checks a receipt of one deployment by the key of the box that it must be from.
func Receipt(data []byte, id contract.DeploymentID, label contract.Label, key ed25519.PublicKey) (contract.Receipt,
	error) {
	payload, err := said(contract.ReceiptLadder, data, label, key)
	if err != nil {
		return contract.Receipt{}, err
	}
	r, err := contract.Spoken.DecodeReceipt(payload)
	switch {
	case err != nil:
		return contract.Receipt{}, err
	case r.Label != label:
		return contract.Receipt{}, outcome.Refuse(reason.BadSignature, "it is the receipt of box %q, not of %q", r.Label,
			label)
	case r.Deployment != id:
		return contract.Receipt{}, outcome.Refuse(reason.WrongDeployment, "it is of deployment %s, not of %s", r.Deployment,
			id)
	}
	return r, nil
}

// Logs checks by the key of the box that they must be from what services have logged. They are
// still encrypted.
func Logs(data []byte, label contract.Label, key ed25519.PublicKey) ([]byte, error) {
	return said(contract.LogsLadder, data, label, key)
}

// said returns what a box has signed.
func said(l contract.Ladder, data []byte, label contract.Label, key ed25519.PublicKey) ([]byte, error) {
	e, err := envelope(contract.MaxReport, data)
	if err != nil {
		return nil, err
	}
	signers, err := family{map[string]ed25519.PublicKey{KeyID(key): key}, 1}.signers(l, e)
	if err == nil && len(signers) == 0 {
		err = outcome.Refuse(reason.BadSignature, "the key of box %s has not signed it", label)
	}
	return e.Payload, err
}
