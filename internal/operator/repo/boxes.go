package repo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/heartbeats"
	"sluice/internal/status"
)

// Reader returns a reader of heartbeats under the snapshot's trust document.
func (s *Snapshot) Reader() heartbeats.Reader {
	return heartbeats.Reader{Store: s.Store, Trust: s.Trust, Cache: s.Cache, Notice: s.Notice,
		Invitations: func(ctx context.Context) (map[contract.Digest]contract.Invitation, error) {
			list, err := s.Invitations(ctx)
			return list.Invitations, err
		}}
}

// heartbeats returns those of all boxes.
func (s *Snapshot) heartbeats(ctx context.Context) ([]status.Heartbeat, error) {
	return once(&s.beats, func() ([]status.Heartbeat, error) {
		all, err := s.Reader().All(ctx, s.Roster)
		for i := range all {
			all[i] = s.Scope.redact(all[i])
		}
		return all, err
	})
}

// Heartbeat reads that of one box.
func (s *Snapshot) Heartbeat(ctx context.Context, label contract.Label) (status.Heartbeat, error) {
	listed, err := s.Roster(ctx)
	if err != nil {
		return status.Heartbeat{}, err
	}
	return s.Scope.redact(s.Reader().One(ctx, listed, label)), nil
}

// followers are the heartbeats, and what follows from a setup that a box is about to take: between
// 'sluice set edge=stable' and its next word, it follows edge already. They come with the pointers of
// what they follow.
func (s *Snapshot) followers(ctx context.Context,
	beats []status.Heartbeat) ([]status.Heartbeat, status.PointerStates) {
	pointers := status.PointerStates{}
	s.readFollowedPointers(ctx, pointers, beats)
	more := false
	for i, b := range beats {
		own, there := b.Components[layout.Box]
		ch := contract.Channel(own.Channel)
		p := pointers[contract.Target{Component: layout.Box, Channel: ch}].Pointer
		if b.Err != nil || !there || p == nil || own.Held {
			continue
		}
		if !status.TakesSetup(b, p, s.Now()) {
			continue
		}
		setup, _, _ := s.SetupOf(ctx, p.Payload.Current) // without it, what boxes report is all that is known
		all := maps.Clone(b.Components)
		for c, next := range setup.For(b.Label).Components() {
			if _, reported := all[c]; !reported {
				all[c] = contract.ComponentStatus{Channel: string(next)}
			}
		}
		if !more {
			beats = slices.Clone(beats) // they are the snapshot's
			more = true
		}
		beats[i].Components = all
		beats[i].SetupDue = status.LastTurn(p)
	}
	if more {
		s.readFollowedPointers(ctx, pointers, beats)
	}
	return beats, pointers
}

// TrustedHeartbeats returns the heartbeats that may influence a promote: those of accepted boxes, or of all while
// nobody has accepted any. An old deployment file is enough to report as a new box.
func (s *Snapshot) TrustedHeartbeats(ctx context.Context) ([]status.Heartbeat, error) {
	beats, err := s.heartbeats(ctx)
	isNew := func(b status.Heartbeat) bool { return b.Accepted.At.IsZero() }
	if !slices.ContainsFunc(beats, isNew) { // as is usual: then a large fleet is not copied
		return beats, err
	}
	if accepted := slices.DeleteFunc(slices.Clone(beats), isNew); len(accepted) > 0 {
		return accepted, err
	}
	return beats, err
}

// Rows reads pointers and heartbeats, and returns the state of every box. A heartbeat
// that can't be read is a row of its own. If this build is too old for a pointer, it
// uses only the routing core.
func (s *Snapshot) Rows(ctx context.Context) ([]status.Row, error) {
	beats, err := s.heartbeats(ctx)
	if err != nil {
		return nil, err
	}
	return s.RowsOf(ctx, beats), nil
}

// ReadAhead reads what Rows will need, which also tells what has gone wrong.
func (s *Snapshot) ReadAhead(ctx context.Context) {
	beats, _ := s.heartbeats(ctx)
	s.readFollowedPointers(ctx, status.PointerStates{}, beats)
}

// RowsOf returns the state of the boxes with these heartbeats.
func (s *Snapshot) RowsOf(ctx context.Context, beats []status.Heartbeat) []status.Row {
	beats, pointers := s.followers(ctx, beats)
	return status.Rows(beats, pointers, s.Now())
}

// readFollowedPointers reads the pointers of all that boxes follow, except those that are known.
func (s *Snapshot) readFollowedPointers(ctx context.Context, known status.PointerStates, beats []status.Heartbeat) {
	var targets []contract.Target
	for _, b := range beats {
		for name, c := range b.Components {
			t := contract.Target{Component: name, Channel: contract.Channel(c.Channel)}
			if _, there := known[t]; !there && b.Err == nil && t.Channel.Valid() {
				known[t] = status.PointerState{}
				targets = append(targets, t)
			}
		}
	}
	for i, read := range s.read(ctx, targets...) {
		t := targets[i]
		p := read.pointer
		err := read.err
		var upgrade *contract.UpgradeError
		if core, cerr := contract.DecodeCore(read.object.Data); cerr == nil && errors.As(err, &upgrade) {
			err = fmt.Errorf("%w (%s on %s, promoted at %s)", upgrade, core.Component, core.Channel, core.PromotedAt)
		}
		if err != nil || p.PromotedAt.IsZero() {
			known[t] = status.PointerState{Err: err}
		} else {
			known[t] = status.PointerState{Pointer: &p.Pointer}
		}
	}
}
