package repo

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// SwapTries is how often a promote begins again when another command has refreshed the pointer meanwhile.
const SwapTries = 5

// BumpSerial rings the bell: it changes control/serial, so that boxes look for news. The
// content means nothing, since nobody signs it.
func BumpSerial(ctx context.Context, s store.Store, now time.Time) error {
	_, err := store.PutBytes(ctx, s, contract.SerialKey, []byte(contract.At(now).String()+" "+rand.Text()+"\n"),
		store.Condition{})
	return err
}

// A change is one write of a pointer.
type change struct {
	op       string        // its random id: if the store's answer gets lost, readBack looks for it in the audit
	manifest contract.Step // the newest version of a manifest among the bundles that it brings
	strand   bool          // it is written even if boxes of the channel can't read it
	at       time.Time     // its time; zero: now
	decided  bool          // it is no promote, but an operator has chosen to sign this one
	// edit returns the action for the audit, or "" for none: then it leaves the promote time to edit.
	edit func(s *Snapshot, p *contract.Pointer, now time.Time) (action string, err error)
}

// swap changes a channel's pointer from the head that its caller has shown: edit, sign, compare and swap. It bumps the
// serial last, so that a box which that wakes finds the new pointer.
func (r *Repo) swap(ctx context.Context, head Head, c change) (Head, error) {
	t := head.Target()
	for range SwapTries {
		s, err := r.Snapshot(ctx) // trust may have moved on while the operator was asked
		if err != nil {
			return Head{}, err
		}
		next, data, err := s.sign(ctx, head, c)
		if err != nil {
			return Head{}, err
		}
		written := Head{Pointer: next}
		key := contract.PointerKey(t.Component, t.Channel, contract.WrittenMajor)
		written.etag, err = store.PutBytes(ctx, r.Store, key, data,
			store.Condition{IfMatch: head.etag, IfNone: head.etag == ""})
		if err != nil {
			var again bool
			if written, again, err = r.Under(s.Trust).readBack(ctx, head, next, c.op, err); err != nil {
				return Head{}, err
			}
			if again {
				head = written
				continue
			}
		}
		if _, err := r.Under(s.Trust).Head(ctx, t); err != nil { // remembers it
			r.Notice(fmt.Sprintf("%s on %s is written, and can't be read again: %s", t.Component, t.Channel, err))
		}
		if err := BumpSerial(ctx, r.Store, r.Now()); err != nil {
			return written, fmt.Errorf("%s on %s is now %s, but control/serial could not be written: boxes will notice within "+
				"the hour: %w", t.Component, t.Channel, next.Payload.Current.Version, err)
		}
		return written, nil
	}
	return Head{}, fmt.Errorf("writing the pointer of %s on %s: others changed it %d times in a row: try again",
		t.Component, t.Channel, SwapTries)
}

// sign returns the pointer that a change makes of a head, and its signed form, if boxes and this machine will take it.
func (s *Snapshot) sign(ctx context.Context, head Head, c change) (next contract.Pointer, data []byte, _ error) {
	t := head.Target()
	if err := s.CheckMajor(ctx, t); err != nil {
		return next, nil, err
	}
	if err := s.Signs(t); err != nil {
		return next, nil, err
	}
	now, err := s.promoteTime(head, c.at)
	if err != nil {
		return next, nil, err
	}
	next = head.Pointer
	action, err := c.edit(s, &next, now)
	if err != nil {
		return next, nil, err
	}
	if action == "" && !c.decided {
		if err := s.checkNotDelegated(head); err != nil {
			return next, nil, err
		}
	}
	next.Deployment = s.Trust.Document.Deployment
	next.Trust = s.Trust.Number
	if action != "" {
		next.PromotedAt = contract.At(now)
		entry := contract.Audit{Action: action, From: string(head.Payload.Current.Version),
			To: string(next.Payload.Current.Version), Actor: s.Actor, At: next.PromotedAt, Op: c.op}
		next.Payload.Audit = append([]contract.Audit{entry}, next.Payload.Audit...)
	}
	if data, err = s.signWithinLimit(&next); err != nil {
		return next, nil, err
	}
	if !c.strand {
		if err := s.readable(ctx, head.Pointer, next, c.manifest); err != nil {
			return next, nil, err
		}
	}
	// Once such a pointer is written, no verb would go on from there.
	if _, err := s.Home.CheckVersions(next, false); outcome.IsRefused(err) {
		return next, nil, fmt.Errorf("%s on %s stays as it is: %w", t.Component, t.Channel, err)
	}
	return next, data, nil
}

// checkNotDelegated keeps the promote of a key for one channel from being signed again unasked: it would outlast that
// key's removal.
func (s *Snapshot) checkNotDelegated(head Head) error {
	if !s.Delegated(head) {
		return nil
	}
	return outcome.Config("%s on %s was promoted with a key that is only for it: refresh it with that key, or promote it "+
		"yourself", head.Component, head.Channel)
}

// promoteTime returns the time for the next promote: the planned one, or now. It is newer than the last, even if this
// clock went backwards, because boxes refuse anything else as a replay.
func (s *Snapshot) promoteTime(head Head, planned time.Time) (time.Time, error) {
	t := head.Target()
	now := planned
	if now.IsZero() {
		now = s.Now()
	}
	if head.PromotedAt.Sub(now) > SignAhead && s.Delegated(head) {
		return now, outcome.Config("%s on %s was promoted with a time in the future, %s, by key %s, which is only for it. "+
			"Every later promote would need a later time. Remove the key (sluice trust remove), then promote with -replace",
			t.Component, t.Channel, head.PromotedAt, strings.Join(head.by.KeyIDs, ", "))
	}
	last, err := s.LastPromote(t)
	if err != nil {
		return now, err
	}
	if last.Before(head.PromotedAt.Time) {
		last = head.PromotedAt
	}
	if earliest := last.Add(time.Nanosecond); now.Before(earliest) {
		now = earliest
	}
	if now.UTC().Year() > lastYear {
		return now, fmt.Errorf("%s on %s was promoted in the year %d, and no promote can be newer. Remove the key that "+
			"signed it (sluice trust), then promote with -replace", t.Component, t.Channel, last.Year())
	}
	return now, nil
}

// readBack finds out what became of a write that failed. Its answer may have been lost; or the HTTP client sent it
// twice, and the second lost against the first. There are three results: already yours, lost to another writer, or
// again, which means that nothing was written and the caller can start over, on top of what it gets.
func (s *Snapshot) readBack(ctx context.Context, head Head, next contract.Pointer, op string,
	lost error) (found Head, again bool, _ error) {
	what := fmt.Sprintf("%s on %s", head.Component, head.Channel)
	s.replacing = head.replacing
	found, err := s.Head(ctx, head.Target())
	if err != nil {
		return found, false, fmt.Errorf("%w; reading back: %w: can't tell whether %s was written. You can run this again, "+
			"if 'sluice status' does not show it", lost, err, what)
	}
	mine := slices.IndexFunc(found.Payload.Audit, func(a contract.Audit) bool { return a.Op == op })
	refresh := next.PromotedAt.Equal(head.PromotedAt.Time)
	switch {
	case mine == 0 || string(found.Encode()) == string(next.Encode()):
		s.Notice(fmt.Sprintf("the store's answer was lost, but %s is already yours", what))
		return found, false, nil
	case mine > 0:
		last := found.Payload.Audit[0]
		s.Notice(fmt.Sprintf("the store's answer was lost, but %s is already yours; since then %s made it %s (%s)",
			what, last.Actor, last.To, last.Action))
		return found, false, nil
	case found.etag == head.etag && errors.Is(lost, store.ErrTransient):
		return found, false, fmt.Errorf("%w: nothing of %s was written: try again", lost, what)
	case found.etag == head.etag && !errors.Is(lost, store.ErrConflict):
		return found, false, lost
	// Nobody promoted: the write conflicted with a refresh, or with nothing at all. And a
	// refresh goes on top of any promote.
	case found.same(head) || refresh:
		return found, true, nil
	}
	last := contract.Audit{Actor: "somebody"}
	if len(found.Payload.Audit) > 0 {
		last = found.Payload.Audit[0]
	}
	overtaken := fmt.Errorf("lost to %s, who made %s %s (%s) at %s: yours was not promoted. See 'sluice status', and run "+
		"this again if you still want it", last.Actor, what, found.Payload.Current.Version, last.Action, found.PromotedAt)
	return found, false, outcome.Explain(overtaken, outcome.NoInput,
		"since this was planned, %s has changed %s to %s. Yours was not promoted: ask for it again if you still want it",
		last.Actor, what, found.Payload.Current.Version)
}

// signWithinLimit signs a pointer. If it is too large for a box to read, it drops the oldest
// entries, those of the audit first.
func (s *Snapshot) signWithinLimit(p *contract.Pointer) ([]byte, error) {
	p.Payload.History = p.Payload.History[:min(len(p.Payload.History), contract.MaxHistory)]
	p.Payload.Audit = p.Payload.Audit[:min(len(p.Payload.Audit), contract.MaxAudit)]
	for {
		data := trust.Sign(contract.PointerLadder, p.Encode(), s.Keys...).Encode()
		switch {
		case len(data) <= contract.MaxPointer:
			return data, nil
		case len(p.Payload.Audit) > 1:
			p.Payload.Audit = p.Payload.Audit[:len(p.Payload.Audit)-1]
		case len(p.Payload.History) > 1:
			p.Payload.History = p.Payload.History[:len(p.Payload.History)-1]
		default:
			return nil, fmt.Errorf("the pointer of %s would have %d bytes, but the limit is %d: promote fewer platforms",
				p.Component, len(data), contract.MaxPointer)
		}
	}
}

// lastYear is the last year in which a promote can still be followed by a newer one.
const lastYear = 9998

// SignAhead is how far in the future the promote time of a pointer may be for it to be
// signed again. Operators' clocks differ by less. A later time is the mark of a
// fast-forward attack, which the new document is to undo.
const SignAhead = 5 * time.Minute
