package repo

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// Goal returns the release to which a rollback goes: To, or else that of Back. If the last change was a rollback
// without the data, and a box could not take it, one with the data goes to the same release: it may have lacked that.
func (r Rollback) Goal(p contract.Pointer, rows []status.Row) contract.Version {
	again := r.WithData && len(p.Payload.WithData) == 0 && len(status.Undone(p.Payload)) > 0 &&
		slices.ContainsFunc(rows, func(r status.Row) bool {
			last := slices.IndexFunc(r.Endings, func(e contract.Ended) bool { return e.Equal(p.Tuple()) })
			return !r.New && last >= 0 && status.EndedBadly(r.Endings[last])
		})
	if r.To == "" && again {
		return p.Payload.Current.Version
	}
	return cmp.Or(r.To, status.Back(p, rows))
}

// LastUpdate returns the pointers of a channel that the last `sluice update` has changed, and nobody since.
// What boxes run (component box) is not of them: that is set, and not updated.
func (s *Snapshot) LastUpdate(ctx context.Context, ch contract.Channel) ([]Head, error) {
	targets, err := s.KnownTargets(ctx)
	if err != nil {
		return nil, err
	}
	var last contract.Time
	var update contract.Audit
	all, errs := s.Heads(ctx, slices.DeleteFunc(targets, func(t contract.Target) bool {
		return t.Channel != ch || t.Component == layout.Box
	})...)
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	for _, head := range all {
		i := slices.IndexFunc(head.Payload.Audit, func(a contract.Audit) bool { return a.Action == contract.ActionPromote })
		if i >= 0 && head.PromotedAt.After(last.Time) { // a rollback belongs to the promote that it undoes
			last = head.PromotedAt
			update = head.Payload.Audit[i]
		}
	}
	if last.IsZero() {
		return nil, outcome.Refuse(reason.NoArtifact, "nothing was ever promoted on channel %s", ch)
	}
	all = slices.DeleteFunc(all, func(head Head) bool {
		return len(head.Payload.Audit) == 0 || head.Payload.Audit[0].Op != update.Op
	})
	if len(all) == 0 {
		return nil, outcome.Refuse(reason.NoArtifact, "the last update of channel %s, to %s by %s, is undone already. To "+
			"go further back, name a component: sluice rollback COMPONENT", ch, update.To, update.Actor)
	}
	return all, nil
}

// Earlier returns where the goal of a rollback stands in the history of a pointer, by default the newest, or -1 for the
// current release: that is for boxes that could not go back to it without the data. The error says why nobody can go
// back to it.
func (s *Snapshot) Earlier(ctx context.Context, p contract.Pointer, r Rollback) (int, error) {
	to := r.To
	switch {
	case p.PromotedAt.IsZero():
		return 0, s.NotPromoted(ctx, p.Target())
	case r.WithData && to == p.Payload.Current.Version && len(status.Undone(p.Payload)) > 0:
		return -1, nil
	case to == "" && len(p.Payload.History) > 0:
		return 0, nil
	}
	var known []contract.Version
	for i, r := range p.Payload.History {
		known = append(known, r.Version)
		if r.Version == to {
			return i, nil
		}
	}
	switch {
	case slices.Contains(status.Undone(p.Payload), to):
		plain := fmt.Sprintf("%s %s was rolled back: to have it again, promote it", p.Component, to)
		return 0, outcome.Explain(fmt.Errorf("%s with 'sluice update'", plain), outcome.InputTo, "%s", plain)
	case len(known) == 0:
		plain := fmt.Sprintf("%s on %s has no earlier release to go back to: promote another one", p.Component, p.Channel)
		return 0, outcome.Explain(fmt.Errorf("%s with 'sluice update'", plain), outcome.NoInput, "%s", plain)
	}
	return 0, outcome.About(outcome.InputTo,
		outcome.Unknown("earlier release", to, known, fmt.Sprintf("sluice history %s -channel %s", p.Component, p.Channel)))
}

// A Rollback is how a rollback goes back.
type Rollback struct {
	To       contract.Version  // a release of the history, or the current one: see Earlier; "": the newest
	Urgent   bool              // boxes don't wait until they may update
	WithData bool              // they also go back to the data that their services had then
	Strand   bool              // also if boxes of the channel can't read it
	Rollout  *contract.Rollout // of a setup with groups. A rollback has no waves
}

// Leaves returns the releases whose data does not stay, if the one at i of the history becomes current: see Earlier for
// -1. Boxes that could not take the last rollbacks still run what those have left.
func (r Rollback) Leaves(p contract.PointerPayload, i int) []contract.Version {
	if !r.WithData {
		return nil
	}
	to := p.Current.Version
	left := append([]contract.Version{p.Current.Version}, status.Undone(p)...)
	if i >= 0 {
		to = p.History[i].Version
		for _, e := range p.History[:i] {
			left = append(left, e.Version)
		}
	}
	// A witness may run a release that has stopped in its waves, and so is not in the history.
	if since := slices.IndexFunc(p.Audit, func(a contract.Audit) bool { return a.To == string(to) }); since > 0 {
		for _, a := range p.Audit[:since] {
			left = append(left, contract.Version(a.To))
		}
	}
	var once []contract.Version
	for _, v := range left {
		if v != to && !slices.Contains(once, v) {
			once = append(once, v)
		}
	}
	return once[:min(len(once), contract.MaxHistory+1)]
}

// DropsPolicy reports whether a rollback of a pointer ends its policy for waves. An earlier Sluice may be unable to
// read one, and could then never be updated again.
func DropsPolicy(p contract.Pointer) bool {
	return p.Component == layout.Pipeline && p.Payload.Policy != nil && !p.Deployment.HasWaves()
}

// Rollback makes a release of the history current. It does not put the current one into the history, so that a second
// rollback goes further back.
func (r *Repo) Rollback(ctx context.Context, head Head, back Rollback) (Head, error) {
	edit := func(s *Snapshot, p *contract.Pointer, now time.Time) (string, error) {
		i, err := s.Earlier(ctx, *p, back)
		if err != nil {
			return "", err
		}
		p.Payload.WithData = back.Leaves(p.Payload, i)
		if i >= 0 {
			p.Payload.Current = p.Payload.History[i]
			p.Payload.History = p.Payload.History[i+1:]
		}
		p.Payload.Spread = 0 // a box that runs a bad release should not wait for its turn
		p.Payload.Urgent = back.Urgent
		p.Payload.Rollout = back.Rollout
		if DropsPolicy(*p) {
			p.Payload.Policy = nil
		}
		renew(&p.Payload, nil, now)
		return contract.ActionRollback, nil
	}
	// The manifests of an old release were checked when it was promoted.
	return r.swap(ctx, head, change{op: rand.Text(), manifest: contract.One, strand: back.Strand, edit: edit})
}
