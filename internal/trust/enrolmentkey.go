package trust

import (
	"crypto/ed25519"

	"sluice/internal/contract"
)

// EnrolmentPublic returns the public half of the enrolment key that has a seed.
func EnrolmentPublic(seed []byte) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
}

// Enrols reports whether s names the enrolment key that has a seed.
func (s Set) Enrols(seed []byte) bool {
	if len(seed) != ed25519.SeedSize {
		return false
	}
	_, named := s.families[contract.EnrolmentLadder].keys[KeyID(EnrolmentPublic(seed))]
	return named
}

// SignEnrolment returns the enrolment of a box as the store has it, signed with the key that has a seed.
func SignEnrolment(seed []byte, id contract.DeploymentID, label contract.Label, keys contract.BoxKeys,
	at contract.Time) []byte {
	said := contract.Enrolment{Envelope: contract.One, Deployment: id, PromotedAt: at,
		Payload: contract.EnrolmentPayload{Schema: contract.One, Label: label, BoxKeys: keys}}
	return Sign(contract.EnrolmentLadder, said.Encode(), ed25519.NewKeyFromSeed(seed)).Encode()
}
