package forecast

import (
	"cmp"
	"context"
	"math"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/waves"
)

// WritesReceipts reports whether the box of a row can take part in waves and groups.
func WritesReceipts(r *status.Row) bool {
	return r.Speaks.Check(contract.ReceiptLadder, contract.One) == nil
}

// A preference orders the boxes that could be witnesses. The best is first.
type preference int

const (
	// The others of its group wait until it is up, so none of them can be a witness before it.
	downInGroup preference = iota
	// Promoting a release again must not try it on new boxes while those that have failed it could try again.
	hasFailedIt
	runsIt
	fit
	inGroup // it may have to wait for another box
	inWindow
	unwell
	wasMute // in the last rollout
	absent  // silent or held: the rollout waits until it is back
)

// A Choice asks for the boxes that could be witnesses of a promote.
type Choice struct {
	Head    repo.Head // that the promote replaces, or whose witnesses are replaced
	Version contract.Version
	Seed    contract.Time    // another one gives other boxes
	Mute    []contract.Label // that have not answered as witnesses
	Rows    []status.Row     // of all boxes
}

// Candidates returns those of some boxes that could be witnesses, the best first.
func (c Choice) Candidates(ctx context.Context, s *repo.Snapshot, boxes []*status.Row) ([]waves.Candidate, error) {
	roster, err := s.Roster(ctx)
	if err != nil {
		return nil, err
	}
	type ranked struct {
		waves.Candidate
		preference preference
		position   uint64
	}
	var all []ranked
	down := map[string]bool{}
	for i := range c.Rows {
		if c.Rows[i].OutOfService() {
			down[c.Rows[i].Label] = true
		}
	}
	setups := map[contract.Channel]contract.Setup{}
	for _, r := range boxes {
		label := contract.Label(r.Label)
		accepted, there := roster.Payload.Boxes[label]
		if !there || !WritesReceipts(r) {
			continue
		}
		if _, read := setups[r.Kind]; !read && r.Kind.Valid() {
			setups[r.Kind], _, _, _ = s.Setup(ctx, r.Kind) // without it, windows and groups are not known
		}
		all = append(all, ranked{
			waves.Candidate{Label: label, Key: accepted.Heartbeat, Platform: contract.Platform(r.Platform)},
			c.preference(r, setups[r.Kind], down[r.Label]),
			contract.Position(math.MaxUint64, label, c.Head.Component, c.Seed)})
	}
	slices.SortFunc(all, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(a.preference, b.preference), cmp.Compare(a.position, b.position))
	})
	candidates := make([]waves.Candidate, len(all))
	for i, r := range all {
		candidates[i] = r.Candidate
		candidates[i].Reserve = r.preference >= wasMute
	}
	return candidates, nil
}

func (c Choice) preference(r *status.Row, setup contract.Setup, down bool) preference {
	label := contract.Label(r.Label)
	const window = "SLUICE_WINDOW"
	_, failed := r.LastFailure(c.Version)
	failed = failed || r.LastEnding().Version == c.Version && r.Verdict().Blames
	switch {
	case r.Held || r.State == status.Silent:
		return absent
	case slices.Contains(c.Mute, label):
		return wasMute
	case down && setup.GroupOf(label) != "":
		return downInGroup
	case r.Component != layout.Box && failed:
		return hasFailedIt
	// A first install says little about an update, and a service that the owner has turned off nothing.
	case r.NeedsPerson(), r.Running == "", r.State == status.Changed, r.Reason.List().Has(reason.Off):
		return unwell
	case r.Running == string(c.Version):
		return runsIt
	case setup[label][window] != "" || setup[""][window] != "":
		return inWindow
	case setup.GroupOf(label) != "":
		return inGroup
	}
	return fit
}
