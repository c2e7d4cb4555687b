package contract

import (
	"cmp"
	"crypto/ecdh"
	"crypto/rand"
	"fmt"
	"slices"
)

// MaxBoxes is the most bytes of the envelope with the accepted boxes: over 100,000 of them, whatever their names.
const MaxBoxes = 40 << 20

// Keys in the store that tell one box from another.
const (
	BoxesKey        = "control/boxes.json"
	EnrolmentPrefix = "status/keys/"
)

// EnrolmentKey is the key of what a box has said about itself when it was enrolled.
func EnrolmentKey(l Label) string { return EnrolmentPrefix + string(l) + ".json" }

// A Deployment is the file that boxes are enrolled with. It is a secret, because it has the
// enrolment key.
type Deployment struct {
	Schema     Step                  `json:"schema"`
	Store      string                `json:"store"`
	Fleet      string                `json:"fleet"`
	Label      Label                 `json:"label,omitzero"`
	Trust      Envelope              `json:"trust"`
	Components map[Component]Channel `json:"components" max:"MaxComponents"`
	// Floors has the newest promotes that the operator knew. A new box has seen none.
	Floors Floors `json:"floors,omitzero" max:"maxListed"`
	// Enrolment is the seed of the key with which a new box vouches for its own keys. It
	// lets a box be heard, and nothing more.
	Enrolment []byte `json:"enrolment"`
}

// DecodeDeployment reads a deployment. It does not check the signatures of its trust document.
func (s Speaks) DecodeDeployment(data []byte) (Deployment, error) {
	d, err := plain[Deployment](s, TrustLadder, data, MaxEnvelope)
	if err == nil && len(d.Enrolment) != keySize {
		err = fmt.Errorf("reading a deployment: its enrolment key has %d bytes, not %d", len(d.Enrolment), keySize)
	}
	return d, err
}

// Encode writes a deployment.
func (d Deployment) Encode() []byte { return encode(d) }

// An Enrolment is what a box says about itself once, signed with the deployment's enrolment key or with that of
// an invitation: whoever has the deployment file, or that invitation, can say it.
type Enrolment struct {
	Envelope   Step             `json:"envelope"`
	Deployment DeploymentID     `json:"deployment"`
	PromotedAt Time             `json:"promoted_at"`
	Payload    EnrolmentPayload `json:"payload"`
}

// An EnrolmentPayload is the part that only enrolments have.
type EnrolmentPayload struct {
	Schema Step  `json:"schema"`
	Label  Label `json:"label"`
	BoxKeys
	Token Digest `json:"token,omitzero" since:"1.1"` // of the one that an invited box has made for a door
}

// BoxKeys are the public keys of a box.
type BoxKeys struct {
	Heartbeat []byte `json:"heartbeat"` // Ed25519: signs what the box reports
	Secrets   []byte `json:"secrets"`   // X25519: only root on the box can read what is encrypted to it
}

// Digest identifies the keys.
func (k BoxKeys) Digest() Digest { return Sum(slices.Concat(k.Heartbeat, k.Secrets)) }

// Equal reports whether both are the same keys.
func (k BoxKeys) Equal(o BoxKeys) bool {
	return string(k.Heartbeat) == string(o.Heartbeat) && string(k.Secrets) == string(o.Secrets)
}

// Fingerprint is the part of the digest that the owner of the box and the operator compare.
func (k BoxKeys) Fingerprint() string { return string(k.Digest())[:32] }

func (k BoxKeys) check() error {
	if len(k.Heartbeat) != keySize || len(k.Secrets) != keySize {
		return fmt.Errorf("its keys have %d and %d bytes, not %d", len(k.Heartbeat), len(k.Secrets), keySize)
	}
	return nil
}

// DecodeEnrolment reads an enrolment from the payload of an envelope.
func (s Speaks) DecodeEnrolment(data []byte) (Enrolment, error) {
	var e Enrolment
	if err := s.statement(EnrolmentLadder, data, MaxEnvelope, &e); err != nil {
		return e, err
	}
	if err := cmp.Or(e.Payload.check(), e.Payload.takesSecrets()); err != nil {
		return e, fmt.Errorf("reading an enrolment: %w", err)
	}
	return e, nil
}

// takesSecrets returns an error if nobody can encrypt to the key for secrets: it is of small order (RFC 7748,
// section 6.1). One such box would keep all others from new secrets.
func (k BoxKeys) takesSecrets() error {
	public, err := ecdh.X25519().NewPublicKey(k.Secrets)
	if err != nil {
		return err
	}
	own, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err == nil {
		_, err = own.ECDH(public)
	}
	return err
}

// Encode writes an enrolment, with the lowest version that has all it uses.
func (e Enrolment) Encode() []byte {
	e.Payload.Schema = lowest(e).step
	return encode(e)
}

// Boxes lists the boxes that an operator has accepted: only their word counts.
type Boxes struct {
	Envelope   Step         `json:"envelope"`
	Deployment DeploymentID `json:"deployment"`
	PromotedAt Time         `json:"promoted_at"`
	Payload    BoxesPayload `json:"payload"`
}

// A BoxesPayload is the part that only the list of boxes has.
type BoxesPayload struct {
	Schema Step                  `json:"schema"`
	Boxes  map[Label]AcceptedBox `json:"boxes" max:"maxFleet"`
	// Forgotten has the digests of keys that never count again: whoever has such a box could
	// otherwise put its enrolment back. The ids of invitations that are spent or withdrawn are among them.
	Forgotten map[Digest]Time `json:"forgotten,omitzero" max:"maxFleet"`
}

// An AcceptedBox is one box of the list.
type AcceptedBox struct {
	BoxKeys
	At Time `json:"at"` // when an operator accepted it
	// Kind is the channel of component box that it followed then; "" if it had not said so. Only secrets
	// of that kind are for it, whatever it says later.
	Kind Channel `json:"kind,omitzero"`
}

// DecodeBoxes reads the list of accepted boxes from the payload of an envelope.
func (s Speaks) DecodeBoxes(data []byte) (Boxes, error) {
	var b Boxes
	if err := s.statement(BoxesLadder, data, MaxBoxes, &b); err != nil {
		return b, err
	}
	for label, box := range b.Payload.Boxes {
		if err := box.check(); err != nil {
			return b, fmt.Errorf("reading the list of boxes: %s: %w", label, err)
		}
	}
	return b, nil
}

// Encode writes the list.
func (b Boxes) Encode() []byte { return dense(b) }
