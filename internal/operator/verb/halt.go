package verb

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/status"
)

// This file is the guard of -halt-after. Waves stop a bad promote without it; only it can sign the rollback.

// limitHalt decides whether a promote that was there before this command may be rolled back by it. A command that was
// interrupted and runs again must guard its rollout. But a timer repeats one for ever, and a compromised box says that
// it has failed whatever was promoted: it must not send back a channel whose rollout has long ended.
func (p *Plan) limitHalt(ctx context.Context, f *Followed) {
	earlier := f.Head
	if i := slices.IndexFunc(p.Steps, func(s Step) bool { return s.Target == f.Target() }); i >= 0 {
		earlier = p.Steps[i].head
		f.repeats = p.repeats || earlier.Payload.Current.Version == f.Payload.Current.Version
	} else {
		f.repeats = p.guardsLately || slices.ContainsFunc(p.Skips, func(s Skip) bool { return s.Head.Target() == f.Target() })
	}
	if !f.repeats {
		return
	}
	arrival := slices.IndexFunc(f.Payload.Audit, func(a contract.Audit) bool { return a.From != a.To })
	lasts, err := rolloutLasts(ctx, p.snapshot, earlier.Pointer)
	if err != nil { // whoever has asked for a guard must not be left to believe in one
		f.Ending = EndingUnknown
		f.Err = err
		return
	}
	if f.Component == layout.Box { // the last setup may be about something else, and a new one has nothing to take back
		changed := status.PartsFrom(earlier.Rollout().Changes)
		lasts = lasts && len(p.Steps) == 0 && len(changed) > 0 && len(withParts(changed, f.Parts)) == len(changed)
	}
	if !lasts || arrival < 0 || f.Payload.Audit[arrival].Action != contract.ActionPromote {
		f.disarm(p.snapshot.Repo)
	}
}

// rolloutLasts reports whether boxes may yet begin with a promote in their turn, or have only just done so. Nobody may
// have signed a rollout as complete that has ended long ago.
func rolloutLasts(ctx context.Context, s *repo.Snapshot, p contract.Pointer) (bool, error) {
	lastTurn := status.LastTurn(&p)
	if p.Payload.Rollout != nil {
		rollout, err := s.Rollout(ctx, p, nil)
		if err != nil || rollout.State != status.RolloutOpen {
			return err == nil, err
		}
		lastTurn = rollout.Since.Add(time.Duration(p.Payload.Spread))
	}
	return s.Now().Before(lastTurn.Add(status.LateAfter)), nil
}

func (f *Followed) disarm(r *repo.Repo) {
	f.MayHalt = false
	r.Notice(fmt.Sprintf("warning: %s was promoted before, so -halt-after only tells of failures, and rolls nothing back",
		status.ReleaseName(f.Pointer)))
}

// failedEnough reports whether the promote is to be halted. Once its waves have stopped, no more boxes can fail.
func (f *Followed) failedEnough() bool {
	return f.HaltAfter > 0 && (f.Tally.Proven >= f.HaltAfter || f.Stopped())
}

// halt rolls a promote back.
func (f *Followed) halt(ctx context.Context, r *repo.Repo, rollout Rollout) {
	back := repo.Rollback{To: status.Back(f.Pointer, f.Tally.Copies()), Urgent: rollout.Urgent, Strand: rollout.Strand}
	if f.Payload.Rollout != nil && f.Component == layout.Box {
		if s, err := r.Snapshot(ctx); err == nil { // without it, groups go back at once, which is better than not at all
			back.Rollout, _ = rolloutBack(ctx, s, f.Head, back.To)
		}
	}
	f.Back, f.Err = r.Rollback(ctx, f.Head, back)
	f.Ending = EndingHalted
	if f.Err != nil {
		f.Ending = EndingHaltFailed
	}
}
