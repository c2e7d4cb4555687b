package repo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/heartbeats"
	"sluice/internal/operator/profile"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Roster returns the boxes that an operator has accepted. An attacker who can write to the store can remove the list or
// replay an older one: then the newest one that this machine has seen is used. A colleague who has not seen it may go
// on from the older one: what was forgotten stays forgotten.
func (s *Snapshot) Roster(ctx context.Context) (heartbeats.Roster, error) {
	return once(&s.roster, func() (heartbeats.Roster, error) { return s.readRoster(ctx) })
}

func (s *Snapshot) readRoster(ctx context.Context) (heartbeats.Roster, error) {
	own, theirs, err := s.ownAndStoredRoster(ctx)
	if err != nil {
		return theirs, err
	}
	known, err := s.Home.Forgotten(own, theirs.Boxes)
	if err != nil {
		return theirs, err
	}
	if own.PromotedAt.After(theirs.PromotedAt.Time) {
		s.Notice(fmt.Sprintf("%s does not have the newest list of accepted boxes: somebody has removed or replaced it. Find "+
			"out who. This machine uses its own copy", s.Store))
		theirs.Boxes = own
	}
	list := theirs
	list.Payload.Forgotten = known
	maps.DeleteFunc(list.Payload.Boxes, func(label contract.Label, box contract.AcceptedBox) bool {
		_, gone := known[box.Digest()]
		if gone {
			list.Returned = append(list.Returned, label)
		}
		return gone
	})
	if slices.Sort(list.Returned); len(list.Returned) > 0 {
		s.Notice(fmt.Sprintf("%s was forgotten, and is accepted again: somebody has put an old list of boxes into %s, and a "+
			"colleague has gone on from it. Here the box is not trusted. For all others, run 'sluice forget %[1]s'. Find "+
			"out who writes there", list.Returned[0], s.Store))
	}
	return list, nil
}

// ownAndStoredRoster returns the newest list of accepted boxes that this machine has seen before, and the store's. An
// untrusted list is returned as empty.
func (s *Snapshot) ownAndStoredRoster(ctx context.Context) (own contract.Boxes, theirs heartbeats.Roster, _ error) {
	none := func() contract.Boxes {
		return contract.Boxes{Payload: contract.BoxesPayload{Boxes: map[contract.Label]contract.AcceptedBox{}}}
	}
	own = none()
	theirs.Boxes = none()
	var data []byte
	if s.Home.Dir != "" {
		var err error
		data, err = durable.ReadFile(s.Home.Path(profile.RosterFile), contract.MaxBoxes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return own, theirs, err
		}
	}
	var checking sync.WaitGroup // while the store answers
	checking.Go(func() {
		if b, err := s.Trust.Boxes(data); err == nil { // otherwise there is none, or a key that signed it was removed
			own = b
		}
	})
	knownETag := ""
	last := s.Reader().LastRoster()
	if last.Sum == contract.Sum(data) {
		knownETag = last.ETag
	}
	object, err := s.Store.Get(ctx, contract.BoxesKey, contract.MaxBoxes, knownETag)
	checking.Wait()
	if errors.Is(err, store.ErrNotModified) {
		object.Data = data
		err = nil
	}
	if store.IsNotExist(err) {
		return own, theirs, nil
	}
	if err != nil {
		return own, theirs, err
	}
	theirs.ETag = object.ETag
	theirs.Sum = contract.Sum(object.Data)
	list := own
	if own.PromotedAt.IsZero() || !bytes.Equal(object.Data, data) { // the list of a large fleet takes long to check
		list, err = s.Trust.Boxes(object.Data)
	}
	if outcome.IsRefused(err) {
		if own.PromotedAt.IsZero() {
			s.Notice(fmt.Sprintf("The list of accepted boxes in %s is not trusted: %s. Until you accept them again, all boxes "+
				"are new", s.Store, err))
		}
		return own, theirs, nil
	}
	if err != nil {
		return own, theirs, err
	}
	theirs.Boxes = list
	if list.PromotedAt.After(own.PromotedAt.Time) {
		err = s.Home.KeepRoster(object.Data)
	}
	return own, theirs, err
}

// EditRoster changes the signed list of accepted boxes.
func (r *Repo) EditRoster(ctx context.Context, change func(*contract.BoxesPayload) error) error {
	return r.editRoster(ctx, change, r.Home.ConfirmRoster)
}

// EditRosterUnasked is EditRoster for a change that nobody has looked at. It does not make the list this machine's own:
// whoever has stolen a key may have added to it.
func (r *Repo) EditRosterUnasked(ctx context.Context, change func(*contract.BoxesPayload) error) error {
	return r.editRoster(ctx, change, r.Home.KeepRoster)
}

func (r *Repo) editRoster(ctx context.Context, change func(*contract.BoxesPayload) error,
	keep func([]byte) error) error {
	for range SwapTries {
		s, err := r.Snapshot(ctx)
		if err != nil {
			return err
		}
		before, err := s.Roster(ctx)
		if err != nil {
			return err
		}
		last := before.PromotedAt
		list := contract.Boxes{Envelope: contract.One, Deployment: s.Trust.Document.Deployment,
			PromotedAt: contract.At(s.Now()),
			Payload: contract.BoxesPayload{Schema: contract.One, Boxes: before.Payload.Boxes,
				Forgotten: before.Payload.Forgotten}}
		if !list.PromotedAt.After(last.Time) {
			list.PromotedAt = contract.At(last.Add(1))
		}
		if err := change(&list.Payload); err != nil {
			return err
		}
		data := trust.Sign(contract.BoxesLadder, list.Encode(), s.Keys...).Encode()
		if len(data) > contract.MaxBoxes {
			return outcome.Config("the list of boxes would have %d bytes, but the limit is %d", len(data), contract.MaxBoxes)
		}
		if _, err := s.Trust.Boxes(data); err != nil {
			return outcome.Config("these keys can't accept or forget boxes: %w", err)
		}
		_, err = store.PutBytes(ctx, s.Store, contract.BoxesKey, data, store.Condition{IfMatch: before.ETag,
			IfNone: before.ETag == ""})
		if errors.Is(err, store.ErrConflict) {
			continue
		}
		if err == nil {
			err = keep(data)
		}
		return err
	}
	return fmt.Errorf("writing the list of boxes: others changed it %d times in a row: try again", SwapTries)
}
