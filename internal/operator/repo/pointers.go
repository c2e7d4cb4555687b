package repo

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/parallel"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Floors returns the newest promote of each target that was ever seen. A removed key takes the watermarks along that it
// vouched for, and an old pointer of another key must not become valid again. Nothing is later than now: a thief's
// promote from the future would lock out all others.
func (s *Snapshot) Floors(ctx context.Context, now contract.Time) (contract.Floors, error) {
	targets, err := s.KnownTargets(ctx)
	if err != nil {
		return nil, err
	}
	_, errs := s.Heads(ctx, targets...) // which remembers them. An untrusted pointer has no floor
	for _, err := range errs {
		if errors.Is(err, store.ErrTransient) {
			return nil, err
		}
	}
	out := contract.Floors{}
	for _, t := range targets {
		last, err := s.LastPromote(t)
		if err != nil {
			return nil, err
		}
		if last.After(now.Time) {
			last = now
		}
		if !last.IsZero() {
			out[t] = last
		}
	}
	return out, nil
}

// A Head is a pointer that the store has. A verb shows it in its question, and then writes on top of it or not at all:
// the operator has not agreed to replace what was written meanwhile.
type Head struct {
	contract.Pointer
	etag string // "" if there is none
	by   contract.Vouched

	replacing bool // it was read with Snapshot.Replacing
}

// same reports whether two show the same promote. A refresh changes nothing that a question
// says.
func (head Head) same(o Head) bool {
	op := func(head Head) string {
		if a := head.Payload.Audit; len(a) > 0 {
			return a[0].Op
		}
		return ""
	}
	return head.Tuple().Equal(o.Tuple()) && op(head) == op(o)
}

// A readPointer is what the store has for a target.
type readPointer struct {
	pointer trust.Pointer // if nothing is promoted, its promote time is zero
	object  store.Object
	err     error // why it can't be read, is not trusted, or is not the newest
}

// read returns the pointers of targets. It asks the store side by side, and checks one after the other: that remembers
// them in the home.
func (s *Snapshot) read(ctx context.Context, targets ...contract.Target) []readPointer {
	all := make([]readPointer, len(targets))
	var unread []int
	for i, t := range targets {
		var known bool
		if all[i], known = s.pointers[t]; !known {
			unread = append(unread, i)
		}
	}
	parallel.Each(len(unread), func(n int) {
		t := targets[unread[n]]
		p := &all[unread[n]]
		key := contract.PointerKey(t.Component, t.Channel, contract.WrittenMajor)
		p.object, p.err = s.Store.Get(ctx, key, contract.MaxEnvelope, "")
	})
	for _, i := range unread {
		t := targets[i]
		p := &all[i]
		if p.err == nil {
			p.pointer, p.err = s.Trust.Pointer(p.object.Data, t.Component, t.Channel)
		} else if store.IsNotExist(p.err) {
			p.err = nil
		}
		if p.err == nil {
			p.err = s.checkFresh(ctx, t, p.pointer)
		}
		if p.err == nil && !p.pointer.PromotedAt.IsZero() && s.Home.Dir != "" {
			s.warnOfCopy(s.keepPointer(ctx, p.pointer, p.object.Data))
		}
		s.pointers[t] = *p
	}
	return all
}

// Head reads the pointer that a verb is to change. If nothing is promoted there, its promote time is zero.
func (s *Snapshot) Head(ctx context.Context, t contract.Target) (Head, error) {
	heads, errs := s.Heads(ctx, t)
	return heads[0], errs[0]
}

// Heads is Head for several targets. It takes as long as for one.
func (s *Snapshot) Heads(ctx context.Context, targets ...contract.Target) ([]Head, []error) {
	heads := make([]Head, len(targets))
	errs := make([]error, len(targets))
	for i, p := range s.read(ctx, targets...) {
		heads[i], errs[i] = s.head(targets[i], p)
	}
	return heads, errs
}

// head returns what the store has answered with, if a verb may build on it.
func (s *Snapshot) head(t contract.Target, read readPointer) (Head, error) {
	none := Head{Pointer: contract.Pointer{Envelope: contract.One, Component: t.Component, Channel: t.Channel,
		Payload: contract.PointerPayload{History: []contract.Release{}, Audit: []contract.Audit{}}}}
	p := read.pointer
	err := read.err
	none.etag = read.object.ETag
	none.replacing = s.replacing
	switch {
	case err == nil && p.PromotedAt.IsZero(), outcome.IsRefused(err) && s.replacing:
		return none, nil
	case err == nil:
		head := Head{Pointer: p.Pointer, etag: read.object.ETag, by: p.Water().Vouched}
		if s.Delegated(head) { // its key can't say what was promoted together with others
			head.Payload.Audit = slices.Clone(head.Payload.Audit)
			for i, a := range head.Payload.Audit {
				head.Payload.Audit[i].Op = t.String() + " " + strings.TrimPrefix(a.Op, t.String()+" ")
			}
		}
		return head, nil
	case !outcome.IsRefused(err):
		return none, err
	}
	return none, fmt.Errorf("the pointer of %s on %s is not trusted: %w. Find out who writes to %s. 'sluice update "+
		"-replace' begins a new pointer, without the history", t.Component, t.Channel, err, s.Store)
}

// checkFresh returns an error if a newer promote of the target was seen before. Otherwise it
// remembers this one.
func (s *Snapshot) checkFresh(ctx context.Context, t contract.Target, p trust.Pointer) error {
	last, err := s.LastPromote(t)
	switch {
	case err != nil:
		return err
	case p.PromotedAt.Before(last.Time) && p.PromotedAt.IsZero():
		return outcome.Refuse(reason.Replay, "it is gone, but there was a promote at %s", last)
	case p.PromotedAt.Before(last.Time):
		return outcome.Refuse(reason.Replay, "it is from %s, but there was a newer promote at %s. If that was a moment "+
			"ago, a replica lags: look again", p.PromotedAt, last)
	case p.PromotedAt.IsZero():
		return nil
	}
	if err := s.Home.RememberPromote(ctx, s.Trust, p); outcome.IsRefused(err) {
		return err
	} else if err != nil { // a full disk must not prevent a rollback
		s.Notice(fmt.Sprintf("this machine can't remember what was promoted: %s", err))
	}
	return nil
}

// LastPromote returns the time of the newest promote of a target that was ever seen; zero if there
// is none.
func (s *Snapshot) LastPromote(t contract.Target) (contract.Time, error) {
	seen, err := s.Home.Seen(t.Component)
	if err != nil {
		return contract.Time{}, err
	}
	return s.Trust.Counting(t.Component, seen).Channels[t.Channel].PromotedAt, nil
}

// CheckMajor returns an error if a channel also has a pointer of a major that this build
// does not write. The boxes that read that one would not hear of the promote.
func (s *Snapshot) CheckMajor(ctx context.Context, t contract.Target) error {
	keys, err := s.Store.List(ctx, contract.PointersOf(t.Component))
	if err != nil {
		return err
	}
	for _, key := range keys {
		_, channel, major, ok := contract.ParsePointerKey(key)
		if !ok || channel != t.Channel || major == contract.WrittenMajor {
			continue
		}
		object, err := s.Store.Get(ctx, key, contract.MaxEnvelope, "")
		if err != nil {
			return err
		}
		e, err := contract.Spoken.DecodeEnvelope(object.Data)
		if err == nil {
			_, err = s.Trust.Vouches(t, e)
		}
		if err != nil && !contract.IsUpgrade(err) { // no box reads it
			s.Notice(fmt.Sprintf("No trusted key has signed %q of %s: find out who wrote it, and remove it", key, s.Store))
			continue
		}
		return outcome.Refuse(reason.UpgradeNeeded, "%s on %s also has a pointer of major %d, %q, which this sluice can't "+
			"write: upgrade this sluice first, or some boxes will not see the promote", t.Component, t.Channel, major, key)
	}
	return nil
}

// Delegated reports whether a pointer was promoted with a key that is for nothing else, and that the operator has not.
// If the operator's key signed it again, it would stay valid even after the other key was found to be stolen.
func (s *Snapshot) Delegated(head Head) bool {
	return s.Trust.Delegated(head.Target(), head.by) &&
		!slices.ContainsFunc(publicKeys(s.Keys), func(k ed25519.PublicKey) bool {
			return slices.Contains(head.by.KeyIDs, trust.KeyID(k))
		})
}

// Had reports whether a version was ever promoted on a channel, as far as its pointer tells.
func (head Head) Had(v contract.Version) bool {
	return slices.ContainsFunc(append([]contract.Release{head.Payload.Current}, head.Payload.History...),
		func(r contract.Release) bool { return r.Version == v })
}

// Audited reports whether the audit tells of a release, which may have left the history since.
func (head Head) Audited(v contract.Version) bool {
	return slices.ContainsFunc(head.Payload.Audit, func(a contract.Audit) bool { return a.To == string(v) })
}

// WentBack reports whether a release was rolled back, and is not current again.
func (head Head) WentBack(v contract.Version) bool {
	return head.Payload.Current.Version != v && slices.ContainsFunc(head.Payload.Audit, func(a contract.Audit) bool {
		return a.Action == contract.ActionRollback && a.From == string(v)
	})
}
