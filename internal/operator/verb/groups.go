package verb

import (
	"context"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// setupRollout adds to the rollout of a setup what boxes must know before they install it: what it restarts, and who
// has left a group. Without waves or groups there is none. only is the one box on which it does something; "": any.
func setupRollout(rollout *contract.Rollout, head repo.Head, was, is contract.Setup, parts status.Parts,
	only contract.Label) *contract.Rollout {
	if rollout == nil && len(was.Members())+len(is.Members()) == 0 {
		return nil
	}
	if rollout == nil {
		rollout = &contract.Rollout{}
	}
	rollout.Changes = parts.Changes()
	rollout.Only = only
	rollout.Ungrouped = setups.Ungrouped(head.Pointer, was, is)
	return rollout
}

// rolloutBack returns the rollout of a rollback to a release: only that of a setup with groups has one.
func rolloutBack(ctx context.Context, s *repo.Snapshot, head repo.Head, to contract.Version) (*contract.Rollout,
	error) {
	at := slices.IndexFunc(head.Payload.History, func(r contract.Release) bool { return r.Version == to })
	if head.Component != layout.Box || at < 0 {
		return nil, nil
	}
	was, _, err := s.SetupOf(ctx, head.Payload.Current)
	if err != nil {
		return nil, err
	}
	is, _, err := s.SetupOf(ctx, head.Payload.History[at])
	return setupRollout(nil, head, was, is, withParts(status.PartsFrom(head.Rollout().Changes), status.Rolls(was, is)),
		""), err
}

// unfinishedParts returns what the setup of a head changes, if boxes still wait for it. They get that with the next
// setup, which therefore must not reach them at once.
func unfinishedParts(ctx context.Context, s *repo.Snapshot, promoted Setup) status.Parts {
	head := promoted.Head
	changes := head.Rollout().Changes
	if head.Payload.Rollout == nil {
		return nil
	}
	if rows, err := s.Rows(ctx); err == nil {
		waits := slices.ContainsFunc(rows, func(r status.Row) bool {
			// One that is away finds the waves open when it is back, but must still keep to its group.
			away := (r.State == status.Silent || r.Held) && promoted.Lines.GroupOf(contract.Label(r.Label)) == ""
			return r.Follows(head.Target()) && !r.New && r.Running != r.Target && !away
		})
		rollout, err := s.Rollout(ctx, head.Pointer, rows)
		if err == nil && rollout.State == status.RolloutOpen && !waits {
			return nil
		}
	}
	return status.PartsFrom(changes)
}

// stoppedOn returns the witnesses that have stopped the rollout of a head, as far as that can be read.
func stoppedOn(ctx context.Context, s *repo.Snapshot, head repo.Head, rows []status.Row) []contract.Label {
	switch rollout, _ := s.Rollout(ctx, head.Pointer, rows); {
	case rollout.State == status.RolloutStopped:
		return rollout.Failed
	case rollout.Forgotten != "":
		return []contract.Label{rollout.Forgotten}
	}
	return nil
}

// setupBefore returns the setup that boxes had before that of a head; an empty one if that can't be told.
func setupBefore(ctx context.Context, s *repo.Snapshot, head repo.Head) contract.Setup {
	if len(head.Payload.History) == 0 {
		return nil
	}
	setup, _, _ := s.SetupOf(ctx, head.Payload.History[0]) // then any box that runs something may be a witness
	return setup
}

// exposedBy returns on which boxes a setup restarts, installs or removes something, if they have one of some earlier
// ones. Only those boxes can tell whether it works.
func exposedBy(setup contract.Setup, earlier ...contract.Setup) func(*status.Row) bool {
	return func(r *status.Row) bool {
		label := contract.Label(r.Label)
		return slices.ContainsFunc(earlier, func(was contract.Setup) bool {
			return len(status.Rolls(contract.Setup{"": was.For(label)}, contract.Setup{"": setup.For(label)})) > 0
		})
	}
}

// withParts returns all that two setups change, one after the other.
func withParts(first, second status.Parts) status.Parts {
	all := maps.Clone(second)
	for name, part := range first {
		if all == nil {
			all = status.Parts{}
		}
		all[name] = max(all[name], part)
	}
	return all
}

// checkGroups returns an error if boxes are too old for a setup, or if a new member of a group could not be heard.
func (p *Plan) checkGroups(ctx context.Context, kind contract.Channel, was, is contract.Setup) error {
	version, because := is.Needs()
	if p.Rollout.Strand || version == contract.One {
		return nil
	}
	if before, _ := was.Needs(); before != version {
		ofKind := func(b status.Heartbeat) bool { return b.Components[layout.Box].Channel == string(kind) }
		requirement := repo.Requirement{Ladder: contract.SetupLadder, Step: version, Because: because}
		if err := p.snapshot.CheckBoxesRead(ctx, ofKind, requirement); err != nil {
			return err
		}
	}
	var unable []string
	for i := range p.rows {
		r := &p.rows[i]
		label := contract.Label(r.Label)
		joins := is.GroupOf(label) != "" && was.GroupOf(label) == ""
		if r.Follows(contract.Target{Component: layout.Box, Channel: kind}) && joins && !r.New &&
			!forecast.WritesReceipts(r) {
			unable = append(unable, r.Label)
		}
	}
	if len(unable) > 0 {
		return outcome.Config("%s can't write receipts, so its group would wait for ever: the door is too old, or the "+
			"store's policy has no line for %s. See 'Waves' in the guide", status.Some(unable), contract.ReceiptsPrefix)
	}
	return nil
}
