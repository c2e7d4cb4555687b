package verb

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/waves"
)

// This file has what verbs do to the witnesses of a rollout that is under way.

// replaceWitnesses returns the waves of a promote with other boxes in the place of some witnesses.
func replaceWitnesses(ctx context.Context, s *repo.Snapshot, head repo.Head, rollout status.Rollout,
	gone []contract.Label,
	rows []status.Row) ([]contract.Wave, error) {
	exposed := anyBox
	if head.Component == layout.Box && len(head.Rollout().Changes) > 0 {
		is, _, err := s.SetupOf(ctx, head.Payload.Current)
		if err != nil {
			return nil, err
		}
		exposed = exposedBy(is, setupBefore(ctx, s, head))
	}
	var followers []*status.Row
	for i := range rows {
		r := &rows[i]
		_, hasBundle := head.Payload.Current.For(contract.Platform(r.Platform))
		if r.Follows(head.Target()) && r.Running != "" && hasBundle && exposed(r) {
			followers = append(followers, r)
		}
	}
	choice := forecast.Choice{Head: head, Version: head.Payload.Current.Version, Seed: head.PromotedAt, Mute: gone,
		Rows: rows}
	candidates, err := choice.Candidates(ctx, s, followers)
	return waves.Replace(head.Rollout().Waves, gone, rollout.Evidence, candidates), err
}

// finished reports whether a rollout can be signed as complete: all its waves have passed, and no box is about to try
// it. From then on boxes need no receipts, and a failure stops nothing.
func finished(p contract.Pointer, rollout status.Rollout, rows []status.Row) bool {
	if len(p.Rollout().Waves) == 0 || rollout.State != status.RolloutOpen {
		return false
	}
	trusted := status.Trusted(rows)
	for r, verdict := range status.Verdicts(rows, p, nil) {
		comes := r.Underway() || r.Reason.List().Has(reason.Wave, reason.Group)
		if trusted(*r) && verdict.Progress == status.Unfinished && verdict.Health != status.NeedsPerson && comes &&
			forecast.WritesReceipts(r) {
			return false
		}
	}
	return true
}

// headsWithWaves returns those of all pointers whose rollouts are not complete. One that is not trusted is left out:
// boxes don't follow it either.
func headsWithWaves(ctx context.Context, s *repo.Snapshot) ([]repo.Head, error) {
	targets, err := s.Targets(ctx)
	heads, errs := s.Heads(ctx, targets...)
	err = errors.Join(append(slices.DeleteFunc(errs, outcome.IsRefused), err)...)
	return slices.DeleteFunc(heads, func(head repo.Head) bool { return len(head.Rollout().Waves) == 0 }), err
}

// finishedHeads returns those of some heads that this machine can sign as complete.
func finishedHeads(ctx context.Context, s *repo.Snapshot, heads []repo.Head) (done []repo.Head, _ error) {
	for _, head := range heads {
		if s.Signs(head.Target()) != nil || s.Delegated(head) {
			continue
		}
		rows, err := s.Rows(ctx)
		if err != nil {
			return done, err
		}
		rollout, err := s.Rollout(ctx, head.Pointer, rows)
		if err != nil {
			return done, err
		}
		if finished(head.Pointer, rollout, rows) {
			done = append(done, head)
		}
	}
	return done, nil
}

// stoppedBy returns the rollouts that a witness has stopped, as far as they can be read.
func stoppedBy(ctx context.Context, s *repo.Snapshot, label contract.Label, rows []status.Row) []status.Rollout {
	all, _ := s.Rollouts(ctx, rows, rows)
	return slices.DeleteFunc(all, func(rollout status.Rollout) bool { return !rollout.StoppedBy(label) })
}

// dismissWitness signs again the pointers that name a box as a witness. It reports whether none does any more.
func dismissWitness(ctx context.Context, s *repo.Snapshot, label contract.Label) (dismissed bool, _ error) {
	heads, err := headsWithWaves(ctx, s)
	if err != nil {
		return false, err
	}
	dismissed = true
	for _, head := range heads {
		if !waves.PlaceOf(head.Pointer, label).Witness {
			continue
		}
		if s.Signs(head.Target()) != nil || s.Delegated(head) {
			s.Notice(fmt.Sprintf("warning: %s stays a witness of %s, which another key has promoted. With that key, run "+
				"'sluice refresh', or promote it again", label, status.ReleaseName(head.Pointer)))
			dismissed = false
			continue
		}
		revision, err := withoutWitness(ctx, s, head, label)
		if err == nil {
			_, err = s.Revise(ctx, head, revision)
		}
		if err != nil {
			return false, err
		}
		if revision.Pause != nil {
			s.Record(ctx, rolloutAct(contract.ActPaused, head))
			s.Notice(fmt.Sprintf("%s had failed on %s, so its rollout is paused now. To go back: sluice rollback %s "+
				"-channel %s. To try it on another box: sluice continue %[3]s -channel %[4]s",
				status.ReleaseName(head.Pointer), label, head.Component, head.Channel))
		}
	}
	return dismissed, nil
}

func withoutWitness(ctx context.Context, s *repo.Snapshot, head repo.Head, label contract.Label) (repo.Revision,
	error) {
	rows, err := s.Rows(ctx)
	if err != nil {
		return repo.Revision{}, err
	}
	rollout, err := s.Rollout(ctx, head.Pointer, rows)
	if err != nil || finished(head.Pointer, rollout, rows) {
		return repo.Revision{Open: true}, err
	}
	var revision repo.Revision
	if rollout.StoppedBy(label) {
		pause := true // forgetting a box must not let a bad promote go on
		revision.Pause = &pause
		revision.Failed = label
	}
	revision.Waves, err = replaceWitnesses(ctx, s, head, rollout, []contract.Label{label}, rows)
	return revision, err
}
