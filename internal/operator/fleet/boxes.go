package fleet

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// boxesFile is the home's copy of the accepted boxes.
const boxesFile = "boxes.json"

// confirmedFile is the list as this machine has last written it. What differs from it, others
// have changed since.
const confirmedFile = "confirmed.json"

// forgottenFile has the forgotten keys of all lists that this machine has seen.
const forgottenFile = "forgotten.json"

// A roster is the list of accepted boxes as it counts here.
type roster struct {
	contract.Boxes
	etag string           // of the store's list
	sum  contract.Digest  // the same
	back []contract.Label // boxes that were forgotten, and are in the store's list again
}

// accepted returns the boxes that an operator has accepted. Whoever writes to the store can remove the list or
// put an older one back: then the newest one that this machine has seen counts. A colleague who has not seen it
// may go on from the older one: what was forgotten stays forgotten.
func (o *Operator) accepted(ctx context.Context) (roster, error) {
	own, theirs, err := o.lists(ctx)
	if err != nil {
		return theirs, err
	}
	known, err := o.Home.forgotten(own, theirs.Boxes)
	if err != nil {
		return theirs, err
	}
	if own.PromotedAt.After(theirs.PromotedAt.Time) {
		o.Tell(fmt.Sprintf("%s does not have the newest list of accepted boxes: somebody has removed or replaced it. Find "+
			"out who. This machine's own copy counts", o.Store))
		theirs.Boxes = own
	}
	list := theirs
	list.Payload.Forgotten = known
	maps.DeleteFunc(list.Payload.Boxes, func(label contract.Label, box contract.AcceptedBox) bool {
		_, gone := known[box.Digest()]
		if gone {
			list.back = append(list.back, label)
		}
		return gone
	})
	if slices.Sort(list.back); len(list.back) > 0 {
		o.Tell(fmt.Sprintf("%s was forgotten, and is accepted again: somebody has put an old list of boxes into %s, and a "+
			"colleague has gone on from it. Here the box counts for nothing. For all others, run 'sluice forget %[1]s'. Find "+
			"out who writes there", list.back[0], o.Store))
	}
	return list, nil
}

// lists returns the newest list of accepted boxes that this machine has seen before, and the store's. A list
// that does not count is empty.
func (o *Operator) lists(ctx context.Context) (own contract.Boxes, theirs roster, _ error) {
	none := func() contract.Boxes {
		return contract.Boxes{Payload: contract.BoxesPayload{Boxes: map[contract.Label]contract.AcceptedBox{}}}
	}
	own, theirs.Boxes = none(), none()
	var data []byte
	if o.Home.Dir != "" {
		var err error
		data, err = durable.ReadFile(o.Home.path(boxesFile), contract.MaxBoxes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return own, theirs, err
		}
	}
	var checking sync.WaitGroup // while the store answers
	checking.Go(func() {
		if b, err := o.Trust.Boxes(data); err == nil { // otherwise there is none, or a key that signed it was removed
			own = b
		}
	})
	unless, last := "", o.Home.recall(o.under()).Listed
	if last.What == contract.Sum(data) {
		unless = last.ETag
	}
	object, err := o.Store.Get(ctx, contract.BoxesKey, contract.MaxBoxes, unless)
	checking.Wait()
	if errors.Is(err, store.ErrNotModified) {
		object.Data, err = data, nil
	}
	if store.IsNotExist(err) {
		return own, theirs, nil
	}
	if err != nil {
		return own, theirs, err
	}
	theirs.etag, theirs.sum = object.ETag, contract.Sum(object.Data)
	list := own
	if own.PromotedAt.IsZero() || !bytes.Equal(object.Data, data) { // the list of a large fleet takes long to check
		list, err = o.Trust.Boxes(object.Data)
	}
	if refused(err) {
		if own.PromotedAt.IsZero() {
			o.Tell(fmt.Sprintf("The list of accepted boxes in %s does not count: %s. Until you accept them again, all boxes "+
				"are new", o.Store, err))
		}
		return own, theirs, nil
	}
	if err != nil {
		return own, theirs, err
	}
	theirs.Boxes = list
	if o.Home.Dir != "" && list.PromotedAt.After(own.PromotedAt.Time) {
		err = unlocked.WriteFile(o.Home.path(boxesFile), object.Data, 0o600)
	}
	return own, theirs, err
}

// forgotten returns the keys that never count again: those of some lists, and of all that this machine has seen
// before.
func (h *Home) forgotten(lists ...contract.Boxes) (map[contract.Digest]contract.Time, error) {
	all := contract.Boxes{Envelope: contract.One, Payload: contract.BoxesPayload{Schema: contract.One,
		Boxes: map[contract.Label]contract.AcceptedBox{}, Forgotten: map[contract.Digest]contract.Time{}}}
	known := all.Payload.Forgotten
	if h.Dir != "" {
		data, err := durable.ReadFile(h.path(forgottenFile), contract.MaxBoxes)
		if err == nil {
			var before contract.Boxes
			before, err = contract.Spoken.DecodeBoxes(data) // this machine wrote it
			maps.Copy(known, before.Payload.Forgotten)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%q: %w", h.path(forgottenFile), err)
		}
	}
	before := len(known)
	for _, list := range lists {
		maps.Copy(known, list.Payload.Forgotten)
		all.Deployment = cmp.Or(list.Deployment, all.Deployment)
	}
	if h.Dir == "" || len(known) == before {
		return known, nil
	}
	return known, unlocked.WriteFile(h.path(forgottenFile), all.Encode(), 0o600)
}

// New returns what boxes say about themselves that nobody has accepted yet as what they are: new ones,
// and those that are of another kind now. These have the time when they were accepted.
func (o *Operator) New(ctx context.Context) (map[contract.Label]contract.AcceptedBox, error) {
	known, err := o.accepted(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := o.Status(ctx)
	if err != nil {
		return nil, err
	}
	out := map[contract.Label]contract.AcceptedBox{}
	kinds := map[contract.Label]contract.Channel{}
	for _, r := range rows {
		if r.Component != layout.Box {
			continue
		}
		label := contract.Label(r.Label)
		kinds[label] = contract.Channel(r.Channel)
		if r.otherKind() {
			box := known.Payload.Boxes[label]
			box.Kind = kinds[label]
			out[label] = box
		}
	}
	keys, err := o.Store.List(ctx, contract.EnrolmentPrefix)
	if err != nil {
		return nil, err
	}
	var labels []contract.Label
	for _, key := range keys {
		label, ok := contract.ParseBoxKey(key, contract.EnrolmentPrefix)
		if _, there := known.Payload.Boxes[label]; ok && !there {
			labels = append(labels, label)
		}
	}
	h, errs := hearing{Operator: o, listed: known.Boxes}, make([]error, len(labels))
	boxes := make([]said[contract.BoxKeys], len(labels))
	each(len(labels), func(i int) { boxes[i], errs[i] = h.enrolment(ctx, labels[i]) })
	for i, label := range labels {
		if errs[i] == nil {
			out[label] = contract.AcceptedBox{BoxKeys: boxes[i].What, Kind: kinds[label]}
		} else {
			o.Tell(fmt.Sprintf("%s: %s", label, errs[i]))
		}
	}
	return out, nil
}

// Still returns those of the boxes that are new and say the same as before: a person may take his time to
// look at them. One that keeps changing stops no other.
func (o *Operator) Still(ctx context.Context, boxes map[contract.Label]contract.AcceptedBox) (
	map[contract.Label]contract.AcceptedBox, error) {
	now, err := o.New(ctx)
	out := maps.Clone(boxes)
	maps.DeleteFunc(out, func(label contract.Label, had contract.AcceptedBox) bool {
		return !now[label].Equal(had.BoxKeys) || now[label].Kind != had.Kind
	})
	return out, err
}

// Accept lets boxes count that say which keys they have, and of which kind they are. The caller has shown
// them to a person: only he knows whether there is such a box.
func (o *Operator) Accept(ctx context.Context, boxes map[contract.Label]contract.AcceptedBox) error {
	return o.list(ctx, func(p *contract.BoxesPayload) error {
		list := p.Boxes
		for label, box := range boxes {
			if had, there := list[label]; there && !had.Equal(box.BoxKeys) {
				return outcome.Config("%s is accepted already, with other keys: if it was replaced, run 'sluice forget %[1]s' "+
					"first", label)
			}
			box.At = contract.At(o.Now())
			list[label] = box
		}
		return nil
	})
}

// Forget removes all that the store knows of a box, and lets no door accept it any more. A
// machine that takes its place can be enrolled, with new keys.
func (o *Operator) Forget(ctx context.Context, label contract.Label) error {
	known, err := o.accepted(ctx)
	if err != nil {
		return err
	}
	if err := o.Known(ctx, label); err != nil {
		return err
	}
	box, there := known.Payload.Boxes[label]
	keys := box.BoxKeys
	if !there {
		enrolled, _ := (&hearing{Operator: o, listed: known.Boxes}).enrolment(ctx, label) // it may be damaged, or gone
		keys = enrolled.What
	}
	// First: from now on its keys count for nothing.
	if err := o.list(ctx, func(p *contract.BoxesPayload) error {
		delete(p.Boxes, label)
		p.Forgotten[keys.Digest()] = contract.At(o.Now())
		return nil
	}); err != nil {
		return err
	}
	if err := token.Deny(ctx, o.Store, label, "", o.Now()); err != nil {
		return err
	}
	if err := o.denyShared(ctx, label); err != nil {
		return err
	}
	// Last: without the last two, a second run would find no such box.
	return errors.Join(o.Store.Delete(ctx, contract.LogsKey(label)), o.Store.Delete(ctx, contract.StatusKey(label)),
		o.Store.Delete(ctx, contract.EnrolmentKey(label)))
}

// denyShared does the same at the door of a shared bucket, whose tokens stand above those of the
// fleets. Who operates a fleet may have no access to them.
func (o *Operator) denyShared(ctx context.Context, label contract.Label) error {
	above, fleet, shared := strings.Cut(o.Store.String(), "/"+contract.FleetsPrefix)
	if !shared {
		return nil
	}
	fleet, query, asked := strings.Cut(fleet, "?")
	if asked {
		above += "?" + query
	}
	whole, err := store.Open(above)
	if err != nil {
		return err
	}
	_, etag, err := token.Read(ctx, whole, "")
	if err == nil && etag != "" { // otherwise no door serves the whole bucket
		err = token.Deny(ctx, whole, label, strings.Trim(fleet, "/"), o.Now())
	}
	if errors.Is(err, store.ErrDenied) {
		o.Tell(fmt.Sprintf("The token of %s may still count at a door: whoever runs it must run 'sluice token %[1]s -deny "+
			"-fleet %s -store %s'", label, strings.Trim(fleet, "/"), above))
		return nil
	}
	return err
}

// list changes the signed list of accepted boxes.
func (o *Operator) list(ctx context.Context, change func(*contract.BoxesPayload) error) error {
	for range swapTries {
		before, err := o.accepted(ctx)
		if err != nil {
			return err
		}
		last := before.PromotedAt
		list := contract.Boxes{Envelope: contract.One, Deployment: o.Trust.Document.Deployment,
			PromotedAt: contract.At(o.Now()),
			Payload: contract.BoxesPayload{Schema: contract.One, Boxes: before.Payload.Boxes,
				Forgotten: before.Payload.Forgotten}}
		if !list.PromotedAt.After(last.Time) {
			list.PromotedAt = contract.At(last.Add(1))
		}
		if err := change(&list.Payload); err != nil {
			return err
		}
		data := trust.Sign(contract.BoxesLadder, list.Encode(), o.Keys...).Encode()
		if len(data) > contract.MaxBoxes {
			return outcome.Config("the list of boxes would have %d bytes, but the limit is %d", len(data), contract.MaxBoxes)
		}
		if _, err := o.Trust.Boxes(data); err != nil {
			return outcome.Config("these keys can't accept or forget boxes: %w", err)
		}
		_, err = store.PutBytes(ctx, o.Store, contract.BoxesKey, data, store.Condition{IfMatch: before.etag,
			IfNone: before.etag == ""})
		if errors.Is(err, store.ErrConflict) {
			continue
		}
		if err == nil {
			err = o.Home.confirm(data)
		}
		return err
	}
	return fmt.Errorf("writing the list of boxes: others changed it %d times in a row: try again", swapTries)
}

// confirm remembers a list of accepted boxes that this machine has written.
func (h *Home) confirm(data []byte) error {
	if h.Dir == "" {
		return nil
	}
	return errors.Join(unlocked.WriteFile(h.path(boxesFile), data, 0o600),
		unlocked.WriteFile(h.path(confirmedFile), data, 0o600))
}

// unconfirmed returns the boxes of a list that this machine has not accepted itself, or whose
// keys have changed since. A stolen key can change the list, too.
func (h *Home) unconfirmed(list contract.Boxes) []contract.Label {
	var own contract.Boxes
	if data, err := durable.ReadFile(h.path(confirmedFile), contract.MaxBoxes); err == nil && h.Dir != "" {
		if e, err := contract.Spoken.DecodeEnvelopeUpTo(contract.MaxBoxes, data); err == nil {
			own, _ = contract.Spoken.DecodeBoxes(e.Payload) // this machine wrote it
		}
	}
	var out []contract.Label
	for _, label := range slices.Sorted(maps.Keys(list.Payload.Boxes)) {
		if had, there := own.Payload.Boxes[label]; !there || !had.Equal(list.Payload.Boxes[label].BoxKeys) {
			out = append(out, label)
		}
	}
	return out
}

// Labels returns the names of boxes, sorted.
func Labels(boxes map[contract.Label]contract.AcceptedBox) []contract.Label {
	return slices.Sorted(maps.Keys(boxes))
}
