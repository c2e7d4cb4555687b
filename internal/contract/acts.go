package contract

import (
	"bytes"
	"cmp"
	"slices"
)

// ActsKey is the key of the list of acts. It names people and their roles, so it is not below control/, all of which
// the boxes of a bucket may read.
const ActsKey = "history/acts.json"

// Limits of the list of acts.
const (
	MaxActsOfKind = 250     // each kind has its own, so that a flood of one pushes no other out
	MaxActNames   = 10      // names and targets in one act
	MaxActsSize   = 8 << 20 // bytes of the envelope with the list
	maxActor      = 200     // bytes
)

// Acts lists what operators have done that no pointer's audit tells. It is only for people: nothing is decided by it.
type Acts struct {
	Envelope   Step         `json:"envelope"`
	Deployment DeploymentID `json:"deployment"`
	PromotedAt Time         `json:"promoted_at"`
	Payload    ActsPayload  `json:"payload"`
}

// An ActsPayload is the part that only the list of acts has.
type ActsPayload struct {
	Schema Step  `json:"schema"`
	Acts   []Act `json:"acts" max:"maxListed"` // the newest last
}

// An Act is one thing that somebody has done. Its kind says which other members it has.
type Act struct {
	At   Time    `json:"at"`
	By   string  `json:"by"` // a user of a console, or user@host, as the signer says
	Kind ActKind `json:"kind"`

	Names []Label `json:"names,omitzero" max:"MaxActNames"` // of the person, the invitation or the boxes
	More  int     `json:"more,omitzero"`                    // how many are left out of Names, or of Only

	Role Role     `json:"role,omitzero"`
	Only []Target `json:"only,omitzero" max:"MaxActNames"`

	Component Component `json:"component,omitzero"`
	Channel   Channel   `json:"channel,omitzero"` // of a rollout, or the kind of an invitation
	Version   Version   `json:"version,omitzero"`

	Uses  int `json:"uses,omitzero"`  // of an invitation for many
	Trust int `json:"trust,omitzero"` // the number of a trust document
}

// An ActKind says what was done.
type ActKind string

// The kinds.
const (
	ActUserLetIn           ActKind = "user-let-in"
	ActUserRevoked         ActKind = "user-revoked"
	ActBoxToken            ActKind = "box-token"
	ActBoxTokenRevoked     ActKind = "box-token-revoked"
	ActBoxDenied           ActKind = "box-denied"
	ActBoxAllowed          ActKind = "box-allowed"
	ActBoxesAccepted       ActKind = "boxes-accepted"
	ActBoxesAdmitted       ActKind = "boxes-admitted" // accepted by their invitations, without a question
	ActBoxForgotten        ActKind = "box-forgotten"
	ActInvited             ActKind = "invited"
	ActInvitationWithdrawn ActKind = "invitation-withdrawn"
	ActPaused              ActKind = "paused"
	ActContinued           ActKind = "continued"
	ActHurried             ActKind = "hurried"
	ActTrustPublished      ActKind = "trust-published"
)

// UnmarshalText reads a kind. It accepts words that this build does not know: a newer build may have written them.
func (k *ActKind) UnmarshalText(b []byte) error {
	return parse(k, "kind of act", "a word", string(b), nameForm.fits(b))
}

// Clipped returns an act that is within the limits.
func (a Act) Clipped() Act {
	a.By = clipTo(maxActor, a.By)
	a.More += max(0, len(a.Names)-MaxActNames) + max(0, len(a.Only)-MaxActNames)
	a.Names = a.Names[:min(len(a.Names), MaxActNames)]
	a.Only = a.Only[:min(len(a.Only), MaxActNames)]
	return a
}

// Compare orders acts by their time. It returns 0 only for the same act.
func (a Act) Compare(other Act) int {
	if order := cmp.Or(a.At.Compare(other.At.Time), cmp.Compare(a.Kind, other.Kind)); order != 0 {
		return order
	}
	return bytes.Compare(dense(a), dense(other))
}

// Equal reports whether two acts are the same.
func (a Act) Equal(other Act) bool { return a.Compare(other) == 0 }

// MergeActs returns the acts of some lists, each once and the newest last. Of each kind it keeps the newest
// MaxActsOfKind.
func MergeActs(lists ...[]Act) []Act {
	all := slices.Concat(lists...)
	slices.SortFunc(all, Act.Compare)
	all = slices.CompactFunc(all, Act.Equal)
	left := map[ActKind]int{}
	for _, act := range all {
		left[act.Kind]++
	}
	merged := []Act{}
	for _, act := range all {
		if left[act.Kind] <= MaxActsOfKind {
			merged = append(merged, act)
		}
		left[act.Kind]--
	}
	return merged
}

// Covers reports whether a list has all acts of another, except those that newer ones have pushed out.
func (l Acts) Covers(other Acts) bool {
	return slices.EqualFunc(MergeActs(l.Payload.Acts), MergeActs(l.Payload.Acts, other.Payload.Acts), Act.Equal)
}

// DecodeActs reads the list of acts from the payload of an envelope.
func (s Speaks) DecodeActs(data []byte) (Acts, error) {
	var list Acts
	err := s.statement(ActsLadder, data, MaxActsSize, &list)
	return list, err
}

// Encode writes the list.
func (l Acts) Encode() []byte { return dense(l) }
