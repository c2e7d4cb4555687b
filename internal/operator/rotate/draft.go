// Package rotate changes who may sign: it drafts and publishes trust documents.
package rotate

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// Families lists the kinds of documents whose keys an operator chooses.
var Families = []contract.Ladder{contract.PointerLadder, contract.TrustLadder}

// A Draft is the next trust document while it is made. The operator takes the file to
// where the keys are, and back. It holds no secret.
type Draft struct {
	Document contract.Trust
	Envelope contract.Envelope
}

// NewDraft begins the document after set, with the same keys.
func NewDraft(set trust.Set) Draft {
	d := Draft{Document: set.Document}
	d.Document.Payload.Number++
	return d
}

// ReadDraft reads a draft, or a published document.
func ReadDraft(path string) (Draft, error) {
	data, err := userfile.Read(path, contract.MaxEnvelope,
		"'sluice trust add', remove and threshold make the next trust document")
	if err != nil {
		return Draft{}, err
	}
	var t contract.Trust
	e, err := contract.Spoken.DecodeEnvelope(plaintext.Clean(data))
	if err == nil {
		t, err = contract.Spoken.DecodeTrust(e.Payload)
	}
	if err != nil {
		return Draft{}, outcome.Config("%w. Is it a trust document, as 'sluice trust add' writes it?", contract.In(path, err))
	}
	return Draft{t, e}, nil
}

// OpenDraft reads the draft at path. If there is none, or it is published already, it begins one after the document in
// force.
func OpenDraft(s *repo.Snapshot, path string) (Draft, error) {
	d, err := ReadDraft(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && bytes.Equal(d.Document.Encode(), s.Trust.Document.Encode()) {
		return NewDraft(s.Trust), nil
	}
	if err == nil {
		err = follows(d, s.Trust)
	}
	return d, err
}

// follows returns an error if a draft is not the next document after set.
func follows(d Draft, set trust.Set) error {
	if d.Document.Payload.Number != set.Number+1 {
		return outcome.Config("the file is trust document %d, but the newest valid one is %d: remove it, and begin again",
			d.Document.Payload.Number, set.Number)
	}
	return nil
}

// Precedes returns an error if a draft is not the next document after the one in force on this machine, which it
// returns.
func Precedes(h *profile.Home, d Draft) (trust.Set, error) {
	set, _, err := h.NewestTrust()
	if err == nil {
		err = follows(d, set)
	}
	if err != nil && h.Dir == "" {
		err = fmt.Errorf("%w. If there are newer ones, take a new deployment file along, from 'sluice init -o FILE'", err)
	}
	if err == nil && d.Document.Deployment != set.Document.Deployment {
		err = outcome.Refuse(reason.WrongDeployment, "the file is of deployment %s, not of %s", d.Document.Deployment,
			set.Document.Deployment)
	}
	return set, err
}

// Save writes the draft.
func (d Draft) Save(path string) error {
	return userfile.Disk.WriteFile(path, d.Envelope.Encode(), 0o644)
}

// Edit changes a draft and removes its signatures, which were for the old text.
func Edit(ctx context.Context, s *repo.Snapshot, d *Draft, change func(*contract.TrustPayload) error) error {
	now := s.Now()
	if earliest := d.Document.PromotedAt.Add(time.Nanosecond); now.Before(earliest) {
		now = earliest
	}
	d.Document.PromotedAt = contract.At(now)
	p := &d.Document.Payload
	var err error
	if p.Floors, err = s.Floors(ctx, d.Document.PromotedAt); err != nil {
		return err
	}
	p.Families = maps.Clone(p.Families)
	p.Keys = maps.Clone(p.Keys)
	p.Only = maps.Clone(p.Only)
	if err := change(p); err != nil {
		return err
	}
	used := map[string][]byte{}
	for name, f := range p.Families {
		if f.Threshold > min(len(f.Keys), contract.MaxSignatures) {
			return outcome.Usage("%s documents would need %d signatures, but have %d keys: lower the threshold, or add a key",
				name, f.Threshold, len(f.Keys))
		}
		for _, id := range f.Keys {
			used[id] = p.Keys[id]
		}
	}
	for _, ids := range p.Only {
		for _, id := range ids {
			used[id] = p.Keys[id]
		}
	}
	p.Keys = used
	d.Envelope = trust.Sign(contract.TrustLadder, d.Document.Encode())
	return nil
}

// AddKey returns the change that lets a key sign documents of families.
func AddKey(pub ed25519.PublicKey, families []contract.Ladder) func(*contract.TrustPayload) error {
	return func(p *contract.TrustPayload) error {
		id := trust.KeyID(pub)
		p.Keys[id] = pub
		for _, name := range families {
			f := p.Families[name]
			if slices.Contains(f.Keys, id) {
				return outcome.Usage("key %s is already trusted for %s documents", id, name)
			}
			f.Keys = append(slices.Clone(f.Keys), id)
			f.Threshold = max(f.Threshold, 1)
			p.Families[name] = f
		}
		return nil
	}
}

// AddOnly returns the change that lets a key sign the pointers of one target, and nothing else.
func AddOnly(pub ed25519.PublicKey, t contract.Target) func(*contract.TrustPayload) error {
	return func(p *contract.TrustPayload) error {
		id := trust.KeyID(pub)
		if slices.Contains(p.Only[t], id) || slices.Contains(p.Families[contract.PointerLadder].Keys, id) {
			return outcome.Usage("key %s may already sign pointers of %s", id, t)
		}
		if p.Only == nil {
			p.Only = map[contract.Target][]string{}
		}
		p.Keys[id] = pub
		p.Only[t] = append(slices.Clone(p.Only[t]), id)
		return nil
	}
}

// RemoveKey returns the change that removes a key from families. A key without pointers has
// no single channel either.
func RemoveKey(id string, families []contract.Ladder) func(*contract.TrustPayload) error {
	return func(p *contract.TrustPayload) error {
		found := false
		without := func(ids []string) []string {
			found = found || slices.Contains(ids, id)
			return slices.DeleteFunc(slices.Clone(ids), func(k string) bool { return k == id })
		}
		for _, name := range families {
			f := p.Families[name]
			f.Keys = without(f.Keys)
			p.Families[name] = f
		}
		if slices.Contains(families, contract.PointerLadder) {
			for t, ids := range p.Only {
				p.Only[t] = without(ids)
			}
			maps.DeleteFunc(p.Only, func(_ contract.Target, ids []string) bool { return len(ids) == 0 })
		}
		if !found {
			return outcome.Guide("key %q is in none of these families. See 'sluice trust show'", id)
		}
		return nil
	}
}

// Threshold returns the change that sets how many keys must sign a document of families.
func Threshold(families []contract.Ladder, n int) func(*contract.TrustPayload) error {
	return func(p *contract.TrustPayload) error {
		for _, name := range families {
			f := p.Families[name]
			if n < 1 {
				return outcome.Usage("the threshold can't be %d: at least one key must sign", n)
			}
			f.Threshold = n
			p.Families[name] = f
		}
		return nil
	}
}

// MaySignTrust reports whether a trust document lets a key sign trust documents.
func MaySignTrust(t contract.Trust, id string) bool {
	return slices.Contains(t.Payload.Families[contract.TrustLadder].Keys, id)
}

// NoSpare returns a warning if nobody could change who signs once a key is lost; or "".
func NoSpare(t contract.Trust) string {
	if f := t.Payload.Families[contract.TrustLadder]; len(f.Keys) > f.Threshold {
		return ""
	}
	return "There is no spare key for trust documents: if one is lost, nobody can ever change who signs. Add one with " +
		"'sluice trust add NAME.pub -family trust'"
}

// SignedBy returns the ids of the keys that have signed the draft, and whether each
// signature is right.
func (d Draft) SignedBy() map[string]string {
	out := map[string]string{}
	for _, s := range d.Envelope.Signatures {
		pub := d.Document.Payload.Keys[s.KeyID]
		out[s.KeyID] = "not a key of this document"
		if pub == nil {
			continue
		}
		raw, err := base64.StdEncoding.DecodeString(s.Sig)
		out[s.KeyID] = "right"
		if !MaySignTrust(d.Document, s.KeyID) {
			out[s.KeyID] = "right, for the document before this one"
		}
		if err != nil || !ed25519.Verify(pub, trust.PAE(d.Envelope.PayloadType, d.Envelope.Payload),
			raw) {
			out[s.KeyID] = "WRONG"
		}
	}
	return out
}

// Sign adds a signature to the draft.
func (d *Draft) Sign(key ed25519.PrivateKey) error {
	signed := trust.Sign(contract.TrustLadder, d.Envelope.Payload, key).Signatures[0]
	d.Envelope.Signatures = slices.DeleteFunc(slices.Clone(d.Envelope.Signatures), func(s contract.Signature) bool {
		return s.KeyID == signed.KeyID
	})
	d.Envelope.Signatures = append(d.Envelope.Signatures, signed)
	if len(d.Envelope.Signatures) > contract.MaxSignatures {
		return outcome.Config("the file already has %d signatures, and boxes check no more: remove it, and begin again",
			contract.MaxSignatures)
	}
	return nil
}

// SignAfter signs with keys that may sign this document, or the one before it.
func (d *Draft) SignAfter(before trust.Set, keys []ed25519.PrivateKey) error {
	for _, key := range keys {
		id := trust.KeyID(key.Public().(ed25519.PublicKey))
		if !MaySignTrust(d.Document, id) && !MaySignTrust(before.Document, id) {
			return outcome.Usage("key %s may sign neither this document nor the one before: it is another key. If you "+
				"have typed it, compare it with the print", id)
		}
		if err := d.Sign(key); err != nil {
			return err
		}
	}
	return nil
}

// Describe returns a trust document in words, line by line.
func Describe(t contract.Trust) []string {
	lines := []string{fmt.Sprintf("trust document %d, made at %s", t.Payload.Number, t.PromotedAt.Format(time.RFC3339))}
	if at := t.Payload.ExpiresAt; !at.IsZero() {
		lines[0] += ", expires at " + at.Format(time.RFC3339)
	}
	lines = append(lines, "  fingerprint: "+Fingerprint(t))
	for _, name := range slices.Sorted(maps.Keys(t.Payload.Families)) {
		f := t.Payload.Families[name]
		lines = append(lines, fmt.Sprintf("  %s: %d of", name, f.Threshold))
		for _, id := range f.Keys {
			lines = append(lines, "    "+id)
		}
	}
	targets := slices.SortedFunc(maps.Keys(t.Payload.Only), func(a, b contract.Target) int {
		return strings.Compare(a.String(), b.String())
	})
	for _, target := range targets {
		lines = append(lines, fmt.Sprintf("  only %s: any of", target))
		for _, id := range t.Payload.Only[target] {
			lines = append(lines, "    "+id)
		}
	}
	return lines
}

// Fingerprint identifies a trust document. Two people can compare it by phone.
func Fingerprint(t contract.Trust) string {
	sum := string(contract.Sum(t.Encode()))
	return sum[:8] + " " + sum[8:16] + " " + sum[16:24] + " " + sum[24:32]
}
