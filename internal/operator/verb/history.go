package verb

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/status"
	"sluice/internal/store"
)

// History returns what was promoted, the newest last: of one component or of all (""), on one channel or on
// all (""). A pointer has the last contract.MaxAudit changes of its channel, and a box tells how its last
// ten promotes ended. With an error it returns what could be read.
func History(ctx context.Context, s *repo.Snapshot, c contract.Component,
	ch contract.Channel) ([]status.Change, error) {
	targets, err := s.KnownTargets(ctx)
	if err != nil {
		return nil, err
	}
	others := func(t contract.Target) bool { return c != "" && t.Component != c || ch != "" && t.Channel != ch }
	targets = slices.DeleteFunc(targets, others)
	if len(targets) == 0 && c != "" {
		return nil, s.NotPromoted(ctx, contract.Target{Component: c, Channel: ch})
	}
	all, errs := s.Heads(ctx, targets...)
	var current []contract.Pointer
	for _, head := range all {
		current = append(current, head.Pointer)
	}
	out := status.Changes(current)
	beats, err := s.TrustedHeartbeats(ctx)
	status.CountOutcomes(out, s.RowsOf(ctx, beats), current)
	unread := func(b status.Heartbeat) bool { return errors.Is(b.Err, store.ErrTransient) }
	if i := slices.IndexFunc(beats, unread); i >= 0 {
		errs = append(errs, fmt.Errorf("not all boxes are counted: %w", beats[i].Err))
	}
	return out, errors.Join(append(errs, err)...)
}

// Acts returns what operators have done beside promoting, the newest last. It needs no key.
func Acts(ctx context.Context, s *repo.Snapshot) ([]status.Act, error) {
	recorded, err := s.Acts(ctx)
	acts := make([]status.Act, len(recorded))
	for i, act := range recorded {
		acts[i] = status.Act(act)
	}
	return acts, err
}

// BoxHistory returns how the last promotes ended on a box, the newest last.
func BoxHistory(ctx context.Context, snapshot *repo.Snapshot, label contract.Label) ([]status.BoxChange, error) {
	beat, err := snapshot.Heartbeat(ctx, label)
	if err != nil {
		return nil, err
	}
	if store.IsNotExist(beat.Err) || errors.Is(beat.Err, status.ErrSilent) {
		rows, _ := snapshot.Rows(ctx)
		return nil, status.UnknownBox(string(label), rows)
	}
	var rows []status.Row
	for name, s := range beat.Components {
		if s.Result != nil {
			rows = append(rows, status.Row{Component: string(name), Endings: s.Result.Endings()})
		}
	}
	return status.BoxHistory(rows), beat.Err
}
