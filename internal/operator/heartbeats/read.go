// Package heartbeats reads what boxes report, checks their signatures, and caches the result.
package heartbeats

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"maps"
	"slices"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/operator/parallel"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// maxQueued is how many heartbeats may be listed and not read yet. So the listing, a page after the other, goes on
// while the list of boxes is checked.
const maxQueued = 1 << 17

// A verifier checks what boxes say by the keys that they must have.
type verifier struct {
	Reader
	listed   contract.Boxes                 // the accepted boxes
	before   cacheContent                   // the result of the last poll
	enrolled map[contract.Label]store.Entry // enrolments, as far as they are listed
}

// A listedHeartbeat is a heartbeat that the store lists, and what it says.
type listedHeartbeat struct {
	store.Entry
	beat status.Heartbeat
	now  cacheEntry
}

// A Reader reads what boxes have written to a store, under one trust document.
type Reader struct {
	Store  store.Store
	Trust  trust.Set
	Cache  *Cache
	Notice func(string)
	// Invitations returns the trusted ones. It is called by many goroutines.
	Invitations func(context.Context) (map[contract.Digest]contract.Invitation, error)
}

// A rosterFunc returns the accepted boxes. That takes long for a large fleet, so it runs while the store lists.
type rosterFunc func(context.Context) (Roster, error)

// All returns the heartbeats of all boxes. It reads those that were written since the last time.
func (r Reader) All(ctx context.Context, accepted rosterFunc) ([]status.Heartbeat, error) {
	under := r.conditions()
	answers, v, listed, err := r.readAll(ctx, accepted)
	if err != nil {
		return nil, err
	}
	all := cacheContent{cached[contract.Digest]{ETag: listed.ETag, What: listed.Sum},
		make(map[contract.Label]cacheEntry, len(answers))}
	fresh := 0
	beats := make([]status.Heartbeat, 0, len(answers))
	there := make(map[contract.Label]bool, len(answers))
	for _, a := range answers {
		label := a.beat.Box
		there[label] = true
		if a.beat.Err != nil {
			a.now.Beat = cached[contract.Heartbeat]{}
		}
		if a.now.Beat.ETag != v.before.Boxes[label].Beat.ETag {
			fresh++
		}
		if a.now.Beat.ETag != "" || a.now.Keys.ETag != "" {
			all.Boxes[label] = a.now
		}
		if !store.IsNotExist(a.beat.Err) {
			beats = append(beats, a.beat)
		}
	}
	r.keepNewBoxes(v.before, all)
	r.Cache.keep(ctx, under, all, fresh)
	for label, box := range listed.Payload.Boxes {
		if !there[label] {
			beats = append(beats, status.Heartbeat{Box: label, Accepted: box, Err: status.ErrSilent})
		}
	}
	return beats, nil
}

// keepNewBoxes copies the keys of the boxes that nobody has accepted to the home, for a restore, if there are others
// than at the last poll.
func (r Reader) keepNewBoxes(before, now cacheContent) {
	keys := map[contract.Label]contract.BoxKeys{}
	changed := false
	for label, box := range now.Boxes {
		if box.Keys.ETag != "" {
			keys[label] = box.Keys.What
			changed = changed || box.Keys.ETag != before.Boxes[label].Keys.ETag
		}
	}
	if !changed {
		return
	}
	if err := r.Cache.Home.KeepNewBoxes(r.Trust.Document, keys); err != nil {
		r.Notice(fmt.Sprintf("warning: this machine can't remember the keys of new boxes: %s", err))
	}
}

// readAll reads heartbeats while the store still lists more of them.
func (r Reader) readAll(ctx context.Context, accepted rosterFunc) (answers []*listedHeartbeat, v verifier,
	listed Roster, _ error) {
	ctx, stop := context.WithCancelCause(ctx) // after the first error, nobody needs the rest
	defer stop(nil)
	var all sync.WaitGroup
	unexpected := map[string]bool{}
	next := make(chan *listedHeartbeat, maxQueued)
	seen := map[contract.Label]bool{}
	all.Go(func() {
		defer close(next)
		var expected []string
		for label := range r.Cache.recall(r.conditions()).Boxes {
			expected = append(expected, contract.StatusKey(label))
		}
		err := store.EntriesLike(ctx, r.Store, contract.StatusPrefix, expected, func(e store.Entry) {
			label, ok := contract.ParseBoxKey(e.Key, contract.StatusPrefix)
			switch {
			case !ok:
				unexpected[e.Key] = true
				return
			case seen[label]: // else a box that failed would be counted several times, and halt an update
				return
			}
			seen[label] = true
			answers = append(answers, &listedHeartbeat{Entry: e})
			next <- answers[len(answers)-1]
		})
		if err != nil {
			stop(err)
		}
	})
	listed, err := accepted(ctx)
	v = verifier{Reader: r, listed: listed.Boxes, before: r.Cache.recall(r.conditions())}
	if err == nil {
		err = v.enrolments(ctx)
	}
	if err != nil {
		stop(err)
	}
	for range parallel.Limit {
		all.Go(func() {
			for a := range next {
				if ctx.Err() == nil {
					a.beat, a.now = v.verify(ctx, a.Entry)
				}
			}
		})
	}
	all.Wait()
	if len(unexpected) > 0 { // a person could take such a name for a command
		r.Notice(fmt.Sprintf("Unexpected objects in %s: %d, such as %q. No box has written them: find out who did, and "+
			"remove them", r.Store, len(unexpected), slices.Min(slices.Collect(maps.Keys(unexpected)))))
	}
	slices.SortFunc(answers, func(a, b *listedHeartbeat) int { return cmp.Compare(a.Key, b.Key) }) // not every store does
	return answers, v, listed, context.Cause(ctx)
}

// One reads the heartbeat of one box.
func (r Reader) One(ctx context.Context, listed Roster, label contract.Label) status.Heartbeat {
	v := verifier{Reader: r, listed: listed.Boxes}
	b, _ := v.verify(ctx, store.Entry{Key: contract.StatusKey(label)})
	if box, there := listed.Payload.Boxes[label]; there && store.IsNotExist(b.Err) {
		b.Accepted = box
		b.Err = status.ErrSilent
	}
	return b
}

// Keys returns the keys of an accepted box, or else those that it was enrolled with.
func (r Reader) Keys(ctx context.Context, listed Roster, label contract.Label) (contract.BoxKeys, error) {
	keys, err := (&verifier{Reader: r, listed: listed.Boxes}).keysOf(ctx, label)
	return keys.What, err
}

// LastRoster returns the ETag and the digest of the list of accepted boxes, as the cache has them.
func (r Reader) LastRoster() Roster {
	last := r.Cache.recall(r.conditions()).Listed
	return Roster{ETag: last.ETag, Sum: last.What}
}

// enrolments lists the enrolments, if many are known from the last poll: then most need not be read again. A few are
// read as fast.
func (v *verifier) enrolments(ctx context.Context) error {
	fresh := 0
	for label := range v.before.Boxes {
		if _, accepted := v.listed.Payload.Boxes[label]; !accepted {
			fresh++
		}
	}
	if fresh <= parallel.Limit {
		return nil
	}
	v.enrolled = map[contract.Label]store.Entry{}
	return v.Store.Entries(ctx, contract.EnrolmentPrefix, func(e store.Entry) {
		if label, ok := contract.ParseBoxKey(e.Key, contract.EnrolmentPrefix); ok {
			v.enrolled[label] = e
		}
	})
}

// keysOf returns the keys of an accepted box, or else those that it was enrolled with.
func (v *verifier) keysOf(ctx context.Context, label contract.Label) (cached[contract.BoxKeys], error) {
	if box, there := v.listed.Payload.Boxes[label]; there {
		return cached[contract.BoxKeys]{What: box.BoxKeys}, nil
	}
	keys, err := v.enrolment(ctx, label)
	if store.IsNotExist(err) {
		err = outcome.Refuse(reason.BadSignature, "no box of this name was enrolled. If it is yours, enroll it again")
	}
	return keys, err
}

// enrolment returns the keys that a box has named when it was enrolled, unless they were
// forgotten.
func (v *verifier) enrolment(ctx context.Context, label contract.Label) (cached[contract.BoxKeys], error) {
	e := v.enrolled[label]
	e.Key = contract.EnrolmentKey(label)
	keys, _, err := reread(ctx, v.Store, e, contract.MaxEnvelope, v.before.Boxes[label].Keys,
		func(data []byte) (contract.BoxKeys, error) {
			e, err := v.Trust.Enrolment(data, label)
			if err != nil {
				return v.invited(ctx, data, label, err)
			}
			return e.Payload.BoxKeys, nil
		})
	if at, gone := v.listed.Payload.Forgotten[keys.What.Digest()]; err == nil && gone {
		err = outcome.Refuse(reason.Replay, "this box was forgotten at %s, and somebody has put its enrolment back. If "+
			"the box is yours, run 'sluice forget' once more, and enroll it again", at)
	}
	return keys, err
}

// invited returns the keys of an enrolment that an open invitation has signed. If none has, it returns otherwise.
func (v *verifier) invited(ctx context.Context, data []byte, label contract.Label,
	otherwise error) (contract.BoxKeys, error) {
	all, err := v.Invitations(ctx)
	if err != nil {
		return contract.BoxKeys{}, err
	}
	id := trust.InvitationOf(data)
	invitation, listed := all[id]
	if _, spent := v.listed.Payload.Forgotten[id]; spent || invitation.Ended != "" {
		return contract.BoxKeys{}, outcome.Refuse(reason.Replay, "it was enrolled with an invitation that has ended. "+
			"Run 'sluice forget %s', and invite it again if it is yours", label)
	}
	if !listed {
		return contract.BoxKeys{}, otherwise
	}
	e, err := trust.Invited(data, invitation.Terms)
	if err == nil && e.Payload.Label != label {
		return contract.BoxKeys{}, otherwise
	}
	return e.Payload.BoxKeys, err
}

// verify reads a heartbeat, which is valid if the box that it must be from has signed it. A box that is not accepted
// must have been enrolled with the deployment file or an invitation.
func (v *verifier) verify(ctx context.Context, e store.Entry) (b status.Heartbeat, now cacheEntry) {
	b.Box, _ = contract.ParseBoxKey(e.Key, contract.StatusPrefix)
	keys, unknown := v.keysOf(ctx, b.Box)
	if unknown == nil {
		now.Keys = keys
	}
	last := v.before.Boxes[b.Box].Beat
	if unknown != nil || !bytes.Equal(last.By, keys.What.Heartbeat) { // the cached heartbeat is no longer valid
		last = cached[contract.Heartbeat]{By: keys.What.Heartbeat}
	}
	now.Beat, b.Written, b.Err = reread(ctx, v.Store, e, contract.MaxReport, last,
		func(data []byte) (contract.Heartbeat, error) {
			if unknown != nil {
				return contract.Heartbeat{}, unknown
			}
			return trust.Heartbeat(data, v.Trust.Document.Deployment, b.Box, ed25519.PublicKey(keys.What.Heartbeat))
		})
	// Each heartbeat of a box has a new time. An attacker who can write to the store can replay a dead box's last one.
	if !last.At.IsZero() && now.Beat.What.At.Equal(last.What.At.Time) && last.At.Before(b.Written) {
		b.Written = last.At
	}
	now.Beat.At = b.Written
	if skew, _ := v.Store.Skew(); !b.Written.IsZero() {
		b.Written = b.Written.Add(skew)
	}
	b.Heartbeat = now.Beat.What
	b.Accepted = v.listed.Payload.Boxes[b.Box]
	return b, now
}

// conditions names all that decides what a document of a box says, beside its bytes and the key of the box.
func (r Reader) conditions() string {
	return r.Cache.Build + " " + r.Store.String() + " " + string(contract.Sum(r.Trust.Document.Encode()))
}
