// Package trust decides whose signatures count. A function that needs a checked pointer
// takes a trust.Pointer: only this package can make one, and only from an envelope that
// enough trusted keys have signed.
//
// It does no I/O. It does not read key files either, so that root's programs need no
// parser for them.
package trust

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// KeyID is the hex SHA-256 of the 32 raw bytes of a public key.
func KeyID(pub ed25519.PublicKey) string { return string(contract.Sum(pub)) }

// PAE returns the bytes that a signature covers (DSSE v1, pre-authentication encoding).
// It includes the type and both lengths, so that nobody can read signed bytes as
// something else.
func PAE(payloadType string, payload []byte) []byte {
	return append(fmt.Appendf(nil, "DSSEv1 %d %s %d ", len(payloadType), payloadType, len(payload)), payload...)
}

// Sign puts a payload of ladder l into an envelope, with a signature by each key.
func Sign(l contract.Ladder, payload []byte, keys ...ed25519.PrivateKey) contract.Envelope {
	e := contract.Envelope{PayloadType: contract.PayloadType(l), Payload: payload, Signatures: []contract.Signature{}}
	for i, k := range keys {
		if slices.ContainsFunc(keys[:i], func(o ed25519.PrivateKey) bool { return o.Equal(k) }) {
			continue
		}
		sig := ed25519.Sign(k, PAE(e.PayloadType, payload))
		e.Signatures = append(e.Signatures, contract.Signature{KeyID: KeyID(k.Public().(ed25519.PublicKey)),
			Sig: base64.StdEncoding.EncodeToString(sig)})
	}
	return e
}

// A Set is a trust document in force. It says which keys may sign what.
type Set struct {
	Number   int
	Document contract.Trust
	families map[contract.Ladder]family
	only     map[contract.Target]family
}

type family struct {
	keys      map[string]ed25519.PublicKey
	threshold int
}

func newSet(t contract.Trust) (Set, error) {
	s := Set{t.Payload.Number, t, map[contract.Ladder]family{}, map[contract.Target]family{}}
	for id, pub := range t.Payload.Keys {
		if KeyID(pub) != id {
			return s, fmt.Errorf("trust document %d: key %q has the id of another key", t.Payload.Number, id)
		}
	}
	of := func(threshold int, ids []string) family {
		out := family{map[string]ed25519.PublicKey{}, threshold}
		for _, id := range ids {
			out.keys[id] = t.Payload.Keys[id]
		}
		return out
	}
	for name, f := range t.Payload.Families {
		s.families[name] = of(f.Threshold, f.Keys)
	}
	for target, ids := range t.Payload.Only {
		s.only[target] = of(1, ids)
	}
	return s, nil
}

// verify returns the ids of the trusted keys that signed a document of ladder l. The keys
// are those of a family. It returns an error if there are fewer than the threshold.
func (s Set) verify(l, of contract.Ladder, e contract.Envelope) ([]string, error) {
	f, known := s.families[of]
	if !known {
		return nil, outcome.Refuse(reason.BadSignature, "trust document %d names no keys for %s documents", s.Number, of)
	}
	ids, err := f.signers(l, e)
	switch {
	case err != nil:
	case len(ids) == 0:
		err = outcome.Refuse(reason.BadSignature,
			"none of the keys that trust document %d names for %s documents has signed it", s.Number, of)
	case len(ids) < f.threshold:
		err = outcome.Refuse(reason.BadSignature, "%d of the keys that trust document %d names for %s documents have "+
			"signed it, and %d must", len(ids), s.Number, of, f.threshold)
	}
	return ids, err
}

// signers returns the ids of the keys of f that signed a document of ladder l.
func (f family) signers(l contract.Ladder, e contract.Envelope) ([]string, error) {
	if want := contract.PayloadType(l); e.PayloadType != want {
		return nil, outcome.Refuse(reason.BadSignature, "the envelope carries %q, not %q", e.PayloadType, want)
	}
	ids := []string{}
	for _, sig := range f.counting(e) {
		ids = append(ids, sig.KeyID)
	}
	slices.Sort(ids)
	return ids, nil
}

// counting returns the signatures of e that count. One key counts once, however often
// it signs: a thief with one key must not reach a threshold of two. A malformed
// signature is ignored, so that an attacker can't make an envelope useless by adding
// one.
func (f family) counting(e contract.Envelope) []contract.Signature {
	message := PAE(e.PayloadType, e.Payload)
	out := []contract.Signature{}
	for i, sig := range e.Signatures {
		if i == contract.MaxSignatures {
			break
		}
		raw, err := base64.StdEncoding.DecodeString(sig.Sig)
		pub, trusted := f.keys[sig.KeyID]
		twice := slices.ContainsFunc(out, func(s contract.Signature) bool { return s.KeyID == sig.KeyID })
		if err != nil || !trusted || twice || !ed25519.Verify(pub, message, raw) {
			continue
		}
		out = append(out, sig)
	}
	return out
}

// Countersign adds signatures to the envelope of a pointer, and removes those that don't
// count under s. The payload stays the same.
func (s Set) Countersign(e contract.Envelope, keys ...ed25519.PrivateKey) contract.Envelope {
	f := s.families[contract.PointerLadder]
	out := contract.Envelope{PayloadType: e.PayloadType, Payload: e.Payload, Signatures: f.counting(e)}
	for _, sig := range Sign(contract.PointerLadder, e.Payload, keys...).Signatures {
		_, trusted := f.keys[sig.KeyID]
		if trusted && !slices.ContainsFunc(out.Signatures, func(o contract.Signature) bool { return o.KeyID == sig.KeyID }) {
			out.Signatures = append(out.Signatures, sig)
		}
	}
	return out
}

// Vouches returns the ids of the keys that make the pointer of a target count: enough of
// those that may sign all pointers, or one that may sign only these. It does not look at
// the payload.
func (s Set) Vouches(t contract.Target, e contract.Envelope) ([]string, error) {
	ids, err := s.verify(contract.PointerLadder, contract.PointerLadder, e)
	if err != nil {
		if only, oerr := s.only[t].signers(contract.PointerLadder, e); oerr == nil && len(only) > 0 {
			return only, nil
		}
	}
	return ids, err
}

// Delegated reports whether only a key that may sign nothing else vouches for a pointer of t.
func (s Set) Delegated(t contract.Target, v contract.Vouched) bool {
	return slices.ContainsFunc(v.KeyIDs, func(id string) bool {
		_, all := s.families[contract.PointerLadder].keys[id]
		_, only := s.only[t].keys[id]
		return only && !all
	})
}

// Counts reports whether the word of those who once vouched for a promote still counts:
// enough of them are left, or all. If nobody knows who they were, it counts until there is a
// newer document.
func (s Set) Counts(t contract.Target, v contract.Vouched) bool {
	all, only, left, own := s.families[contract.PointerLadder], s.only[t], 0, 0
	for _, id := range v.KeyIDs {
		if _, trusted := all.keys[id]; trusted {
			left++
		}
		if _, trusted := only.keys[id]; trusted {
			own++
		}
	}
	return max(v.Trust, 1) >= s.Number || len(v.KeyIDs) > 0 && (own > 0 || left >= min(all.threshold, len(v.KeyIDs)))
}

// A Pointer is a checked pointer: its signatures count, and it is for the component and
// channel that the caller asked for. Only this package can make one.
type Pointer struct {
	contract.Pointer
	vouched contract.Vouched
}

// Water returns the watermark for this pointer. Root refuses an older promote from then on.
func (p Pointer) Water() contract.Water {
	return contract.Water{PromotedAt: p.PromotedAt, Vouched: p.vouched}
}

// Pointer checks the envelope of a pointer for one component and channel. It compares
// both with the signed content: an attacker who controls the store can put the pointer
// of one channel under the key of another, or one of another deployment with the same keys.
func (s Set) Pointer(data []byte, c contract.Component, ch contract.Channel) (Pointer, error) {
	e, err := envelope(contract.MaxEnvelope, data)
	if err != nil {
		return Pointer{}, err
	}
	ids, err := s.Vouches(contract.Target{Component: c, Channel: ch}, e)
	if err != nil {
		if p, perr := contract.Spoken.DecodePointer(e.Payload); perr == nil && p.Trust > s.Number {
			err = fmt.Errorf("%w. It obeys trust document %d, which is not there", err, p.Trust)
		}
		return Pointer{}, err
	}
	p, err := contract.Spoken.DecodePointer(e.Payload)
	if err != nil {
		return Pointer{}, documentError(err)
	}
	if err := s.here(p.Deployment); err != nil {
		return Pointer{}, err
	}
	if p.Component != c {
		return Pointer{}, outcome.Refuse(reason.WrongComponent, "the pointer is for %q, not for %q", p.Component, c)
	}
	if p.Channel != ch {
		return Pointer{}, outcome.Refuse(reason.WrongChannel, "the pointer is for channel %q, not for %q", p.Channel, ch)
	}
	return Pointer{p, contract.Vouched{Trust: s.Number, KeyIDs: ids}}, nil
}

// here returns an error if a document is of another deployment.
func (s Set) here(id contract.DeploymentID) error {
	if own := s.Document.Deployment; id != own {
		return outcome.Refuse(reason.WrongDeployment, "it was signed for deployment %s, and this is %s", id, own)
	}
	return nil
}

// envelope reads an envelope. If it can't be read, nobody has signed it.
func envelope(limit int, data []byte) (contract.Envelope, error) {
	e, err := contract.Spoken.DecodeEnvelopeUpTo(limit, data)
	if contract.IsUpgrade(err) {
		return e, outcome.Defer(reason.UpgradeNeeded, "%w", err)
	}
	if err != nil {
		return e, outcome.Refuse(reason.BadSignature, "%w", err)
	}
	return e, nil
}

// documentError chooses the word for a signed document that does not decode. This build
// may only be too old for it.
func documentError(err error) error {
	if contract.IsUpgrade(err) {
		return outcome.Defer(reason.UpgradeNeeded, "%w", err)
	}
	return outcome.Refuse(reason.BadBundle, "%w", err)
}

// First checks the trust document from which a chain begins. Only its own keys have
// signed it. A box gets it from the person who enrolls it, and trusts that person.
func First(data []byte) (Set, error) {
	e, t, err := decodeTrust(data)
	if err != nil {
		return Set{}, err
	}
	return accept(e, t)
}

// Next checks trust document n+1. It must satisfy the thresholds of document n, so that
// a thief can't replace the keys; and its own, so that no document names keys that
// nobody has.
func (s Set) Next(data []byte) (Set, error) {
	e, t, err := decodeTrust(data)
	if err != nil {
		return Set{}, err
	}
	if t.Payload.Number != s.Number+1 {
		return Set{}, outcome.Refuse(reason.BadSignature, "trust document %d is in the place of document %d",
			t.Payload.Number, s.Number+1)
	}
	if err := s.Authorizes(e); err != nil {
		return Set{}, err
	}
	if err := s.here(t.Deployment); err != nil {
		return Set{}, err
	}
	return accept(e, t)
}

func accept(e contract.Envelope, t contract.Trust) (Set, error) {
	set, err := newSet(t)
	if err != nil {
		return Set{}, outcome.Refuse(reason.BadSignature, "%w", err)
	}
	return set, set.Authorizes(e)
}

// Signed reports whether any key that may sign trust documents has signed this one.
func (s Set) Signed(data []byte) bool {
	e, err := envelope(contract.MaxEnvelope, data)
	if err != nil {
		return false
	}
	ids, err := s.families[contract.TrustLadder].signers(contract.TrustLadder, e)
	return err == nil && len(ids) > 0
}

// Authorizes returns nil if enough of the keys that may sign trust documents have signed this one. It does not look
// at the payload.
func (s Set) Authorizes(e contract.Envelope) error {
	_, err := s.verify(contract.TrustLadder, contract.TrustLadder, e)
	return err
}

// MaxSteps is how many trust documents one walk follows. A hostile store could
// otherwise keep a box busy for ever.
const MaxSteps = 1024

// Walk follows the chain of documents from s, one at a time and never backwards. read
// returns document n, or fs.ErrNotExist after the last. If step is not nil, Walk calls
// it with each document before it goes on. Even with an error, Walk returns how far it
// came.
func (s Set) Walk(read func(n int) ([]byte, error), step func(next Set, data []byte) error) (Set, error) {
	for range MaxSteps {
		data, err := read(s.Number + 1)
		if errors.Is(err, fs.ErrNotExist) {
			return s, nil
		}
		if err != nil {
			return s, err
		}
		next, err := s.Next(data)
		if err != nil {
			return s, fmt.Errorf("trust document %d: %w", s.Number+1, err)
		}
		if step != nil {
			if err := step(next, data); err != nil {
				return s, err
			}
		}
		s = next
	}
	return s, nil
}

// Counting returns the watermarks of a component that count: what was seen, and the
// document's floors. If a thief has promoted something with a time in the future, the box
// refuses every honest promote as a replay. The operator then removes the stolen key by a
// new trust document, and the watermark of that key no longer counts. seen may be nil.
func (s Set) Counting(c contract.Component, seen *contract.Seen) *contract.Seen {
	out := s.Document.Payload.Floors.Seen(c, s.Number)
	if seen == nil {
		return &out
	}
	for ch, w := range seen.Channels {
		if s.Counts(contract.Target{Component: c, Channel: ch}, w.Vouched) &&
			!w.PromotedAt.Before(out.Channels[ch].PromotedAt.Time) {
			out.Channels[ch] = w
		}
	}
	return &out
}

// Times returns the signed times that the box has seen. If its clock is behind one of
// them, the clock is wrong. Only the document in force and what was signed under it
// count, so that a new document corrects a time from the future.
func (s Set) Times(c contract.Component, seen *contract.Seen) []contract.Time {
	out := []contract.Time{s.Document.PromotedAt}
	for _, w := range s.Counting(c, seen).Channels {
		if w.Trust == s.Number {
			out = append(out, w.PromotedAt)
		}
	}
	return out
}

// Accepted reads a trust document that root has already accepted. It does not check the
// chain again.
func Accepted(data []byte) (Set, error) {
	_, t, err := decodeTrust(data)
	if err != nil {
		return Set{}, err
	}
	return newSet(t)
}

func decodeTrust(data []byte) (contract.Envelope, contract.Trust, error) {
	e, err := envelope(contract.MaxEnvelope, data)
	if err != nil {
		return e, contract.Trust{}, err
	}
	t, err := contract.Spoken.DecodeTrust(e.Payload)
	if err != nil {
		return e, t, documentError(err)
	}
	return e, t, nil
}

// NewDocument returns trust document 1 of a new deployment. The same keys may sign everything,
// and one signature is enough.
func NewDocument(at contract.Time, pubs ...ed25519.PublicKey) contract.Trust {
	keys, ids := map[string][]byte{}, []string{}
	for _, p := range pubs {
		keys[KeyID(p)] = p
		ids = append(ids, KeyID(p))
	}
	all := contract.Family{Keys: ids, Threshold: 1}
	return contract.Trust{Envelope: contract.One, Deployment: contract.NewDeploymentID(), PromotedAt: at,
		Payload: contract.TrustPayload{Schema: contract.One, Number: 1, Keys: keys,
			Families: map[contract.Ladder]contract.Family{contract.PointerLadder: all, contract.TrustLadder: all}}}
}

// Suffices returns nil if pointers of a target count when these keys have signed them.
func (s Set) Suffices(t contract.Target, pubs ...ed25519.PublicKey) error {
	f, given := s.families[contract.PointerLadder], map[string]bool{}
	for _, pub := range pubs {
		id := KeyID(pub)
		if _, own := s.only[t].keys[id]; own {
			return nil
		}
		if _, all := f.keys[id]; !all {
			return outcome.Refuse(reason.BadSignature, "trust document %d does not let key %s sign pointers of %s", s.Number,
				id, t)
		}
		given[id] = true
	}
	if len(given) < f.threshold || f.threshold == 0 {
		return outcome.Refuse(reason.BadSignature, "trust document %d wants %d keys to sign a pointer, but %d are given",
			s.Number, f.threshold, len(given))
	}
	return nil
}

// Expired returns an error if s has expired.
func (s Set) Expired(now contract.Time) error {
	if at := s.Document.Payload.ExpiresAt; !at.IsZero() && !now.Before(at.Time) {
		return outcome.Defer(reason.Expired,
			"trust document %d expired at %s: nothing new is installed until there is another one (sluice trust)", s.Number, at)
	}
	return nil
}

// Expired returns an error if p has expired.
func (p Pointer) Expired(now contract.Time) error {
	return Expired(p.Target(), p.Payload.ExpiresAt, now)
}

// Expired returns an error if the pointer of a target has expired, which counts until at.
func Expired(t contract.Target, at, now contract.Time) error {
	if !at.IsZero() && !now.Before(at.Time) {
		return outcome.Defer(reason.Expired,
			"the pointer of %s on %s expired at %s, and nobody has refreshed it (sluice refresh)", t.Component, t.Channel, at)
	}
	return nil
}
