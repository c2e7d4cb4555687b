package fleet

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// abreast is how many objects are read at once. A bucket answers each after 20 ms or so, however many are asked for.
const abreast = 256

// maxQueued is how many heartbeats may be listed and not read yet. So the listing, a page after the other, goes on
// while the list of boxes is checked.
const maxQueued = 1 << 17

// each does something n times, up to abreast at once.
func each(n int, do func(i int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range min(n, abreast) {
		all.Go(func() {
			for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
				do(int(i))
			}
		})
	}
	all.Wait()
}

// A beat is a heartbeat from the store, or the reason why it can't be read.
type beat struct {
	label contract.Label
	contract.Heartbeat
	accepted contract.AcceptedBox // the zero value: no operator has accepted it
	written  time.Time            // by this machine's clock; zero if the store does not tell
	err      error

	setupDue time.Time // when it is to begin with a new setup at the latest; zero if there is none
}

// age returns how old a heartbeat is, and how far the clock of its box is ahead. The
// box's own time counts only if the store tells none: a clock that is wrong must not
// make a silent box look alive, nor the other way round.
func (b beat) age(now time.Time) (age, ahead time.Duration) {
	if b.written.IsZero() {
		age = now.Sub(b.At.Time)
		return max(age, 0), max(-age, 0)
	}
	return max(now.Sub(b.written), 0), b.At.Sub(b.written)
}

// errSilent is the error of an accepted box without a heartbeat.
var errSilent = errors.New("it was accepted, and has no heartbeat in the store")

// A hearing checks what boxes say by the keys that they must have.
type hearing struct {
	*Operator
	listed   contract.Boxes                 // the accepted boxes
	before   looks                          // what was heard before
	enrolled map[contract.Label]store.Entry // enrolments, as far as they are listed
}

// An answer is a heartbeat that the store lists, and what it says.
type answer struct {
	store.Entry
	beat beat
	now  heard
}

// heartbeats reads the heartbeats of all boxes: those that were written since the last look.
func (o *Operator) heartbeats(ctx context.Context) ([]beat, error) {
	under := o.under()
	answers, h, listed, err := o.listen(ctx, under)
	if err != nil {
		return nil, err
	}
	all, fresh := looks{said[contract.Digest]{ETag: listed.etag, What: listed.sum},
		make(map[contract.Label]heard, len(answers))}, 0
	beats, there := make([]beat, 0, len(answers)), make(map[contract.Label]bool, len(answers))
	for _, a := range answers {
		label := a.beat.label
		there[label] = true
		if a.beat.err != nil {
			a.now.Beat = said[contract.Heartbeat]{}
		}
		if a.now.Beat.ETag != h.before.Boxes[label].Beat.ETag {
			fresh++
		}
		if a.now.Beat.ETag != "" || a.now.Keys.ETag != "" {
			all.Boxes[label] = a.now
		}
		if !store.IsNotExist(a.beat.err) {
			beats = append(beats, a.beat)
		}
	}
	o.Home.keep(ctx, under, all, fresh)
	for label, box := range listed.Payload.Boxes {
		if !there[label] {
			beats = append(beats, beat{label: label, accepted: box, err: errSilent})
		}
	}
	return beats, nil
}

// listen reads heartbeats while the store still lists more of them.
func (o *Operator) listen(ctx context.Context, under string) (answers []*answer, h hearing, listed roster, _ error) {
	ctx, stop := context.WithCancelCause(ctx) // after the first error, nobody needs the rest
	defer stop(nil)
	var all sync.WaitGroup
	var strange []string
	next, seen := make(chan *answer, maxQueued), map[contract.Label]bool{}
	all.Go(func() {
		defer close(next)
		err := o.Store.Entries(ctx, contract.StatusPrefix, func(e store.Entry) {
			label, ok := contract.ParseBoxKey(e.Key, contract.StatusPrefix)
			switch {
			case !ok:
				strange = append(strange, e.Key)
				return
			case seen[label]: // else a box that failed would count as several, and halt an update
				return
			}
			seen[label] = true
			answers = append(answers, &answer{Entry: e})
			next <- answers[len(answers)-1]
		})
		if err != nil {
			stop(err)
		}
	})
	listed, err := o.accepted(ctx)
	h = hearing{Operator: o, listed: listed.Boxes, before: o.Home.recall(under)}
	if err == nil {
		err = h.enrolments(ctx)
	}
	if err != nil {
		stop(err)
	}
	for range abreast {
		all.Go(func() {
			for a := range next {
				if ctx.Err() == nil {
					a.beat, a.now = h.hear(ctx, a.Entry)
				}
			}
		})
	}
	all.Wait()
	if len(strange) > 0 { // a person could take such a name for a command
		o.Tell(fmt.Sprintf("Strange objects in %s: %d, such as %q. No box has written them: find out who did, and "+
			"remove them", o.Store, len(strange), strange[0]))
	}
	slices.SortFunc(answers, func(a, b *answer) int { return cmp.Compare(a.Key, b.Key) }) // not every store does
	return answers, h, listed, context.Cause(ctx)
}

// heartbeat reads that of one box.
func (o *Operator) heartbeat(ctx context.Context, label contract.Label) (beat, error) {
	listed, err := o.accepted(ctx)
	if err != nil {
		return beat{}, err
	}
	h := hearing{Operator: o, listed: listed.Boxes}
	b, _ := h.hear(ctx, store.Entry{Key: contract.StatusKey(label)})
	if box, there := listed.Payload.Boxes[label]; there && store.IsNotExist(b.err) {
		b.accepted, b.err = box, errSilent
	}
	return b, nil
}

// enrolments lists the enrolments, if many are known from the last look: then most need not be read again. A few are
// read as fast.
func (h *hearing) enrolments(ctx context.Context) error {
	fresh := 0
	for label := range h.before.Boxes {
		if _, accepted := h.listed.Payload.Boxes[label]; !accepted {
			fresh++
		}
	}
	if fresh <= abreast {
		return nil
	}
	h.enrolled = map[contract.Label]store.Entry{}
	return h.Store.Entries(ctx, contract.EnrolmentPrefix, func(e store.Entry) {
		if label, ok := contract.ParseBoxKey(e.Key, contract.EnrolmentPrefix); ok {
			h.enrolled[label] = e
		}
	})
}

// keysOf returns the keys of an accepted box, or else those that it was enrolled with.
func (h *hearing) keysOf(ctx context.Context, label contract.Label) (said[contract.BoxKeys], error) {
	if box, there := h.listed.Payload.Boxes[label]; there {
		return said[contract.BoxKeys]{What: box.BoxKeys}, nil
	}
	keys, err := h.enrolment(ctx, label)
	if store.IsNotExist(err) {
		err = outcome.Refuse(reason.BadSignature, "no box of this name was enrolled. If it is yours, enroll it again")
	}
	return keys, err
}

// enrolment returns the keys that a box has named when it was enrolled, unless they were
// forgotten.
func (h *hearing) enrolment(ctx context.Context, label contract.Label) (said[contract.BoxKeys], error) {
	e := h.enrolled[label]
	e.Key = contract.EnrolmentKey(label)
	keys, _, err := reread(ctx, h.Store, e, contract.MaxEnvelope, h.before.Boxes[label].Keys,
		func(data []byte) (contract.BoxKeys, error) {
			e, err := h.Trust.Enrolment(data, label)
			return e.Payload.BoxKeys, err
		})
	if at, gone := h.listed.Payload.Forgotten[keys.What.Digest()]; err == nil && gone {
		err = outcome.Refuse(reason.Replay, "this box was forgotten at %s, and somebody has put its enrolment back. If "+
			"the box is yours, run 'sluice forget' once more, and enroll it again", at)
	}
	return keys, err
}

// hear reads a heartbeat, which counts if the box that it must be from has signed it. Of boxes that nobody has
// accepted, those are heard that had the deployment file.
func (h *hearing) hear(ctx context.Context, e store.Entry) (b beat, now heard) {
	b.label, _ = contract.ParseBoxKey(e.Key, contract.StatusPrefix)
	keys, unknown := h.keysOf(ctx, b.label)
	if unknown == nil {
		now.Keys = keys
	}
	last := h.before.Boxes[b.label].Beat
	if unknown != nil || !bytes.Equal(last.By, keys.What.Heartbeat) { // then it does not count any more
		last = said[contract.Heartbeat]{By: keys.What.Heartbeat}
	}
	now.Beat, b.written, b.err = reread(ctx, h.Store, e, contract.MaxReport, last,
		func(data []byte) (contract.Heartbeat, error) {
			if unknown != nil {
				return contract.Heartbeat{}, unknown
			}
			return trust.Heartbeat(data, h.Trust.Document.Deployment, b.label, ed25519.PublicKey(keys.What.Heartbeat))
		})
	// A box says something new each time. Whoever writes to the store can write the last words of a dead one again.
	if !last.At.IsZero() && now.Beat.What.At.Equal(last.What.At.Time) && last.At.Before(b.written) {
		b.written = last.At
	}
	now.Beat.At = b.written
	if skew, _ := h.Store.Skew(); !b.written.IsZero() {
		b.written = b.written.Add(skew)
	}
	b.Heartbeat, b.accepted = now.Beat.What, h.listed.Payload.Boxes[b.label]
	return b, now
}
