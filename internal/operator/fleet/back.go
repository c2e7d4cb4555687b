package fleet

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// counting returns which rows count for what is promoted: see deciding.
func counting(rows []Row) func(Row) bool {
	accepted := slices.ContainsFunc(rows, func(r Row) bool { return !r.New })
	return func(r Row) bool { return !accepted || !r.New }
}

// Untaken reports whether boxes have given up what a pointer promotes, and none runs it.
func Untaken(p contract.Pointer, rows []Row) bool {
	failed, counts := false, counting(rows)
	for _, r := range rows {
		if !counts(r) || !r.of(p.Target()) {
			continue
		}
		if r.Running == string(p.Payload.Current.Version) {
			return false
		}
		// A stranger with the deployment file can report as many boxes as he likes.
		failed = failed || !r.New && r.GaveUp()
	}
	return failed
}

// Back returns the release to which a rollback goes: the newest one before that a box has ever run. If no
// box has run any of them, it is the one before; "" if there is none.
func Back(p contract.Pointer, rows []Row) contract.Version {
	for _, r := range p.Payload.History {
		if !NeverRan(p, r.Version, rows) {
			return r.Version
		}
	}
	for _, r := range p.Payload.History {
		return r.Version
	}
	return ""
}

// Goal returns the release to which a rollback goes: To, or else that of Back. If the last change was a rollback
// without the data, and a box could not take it, one with the data goes to the same release: it may have lacked that.
func (r Return) Goal(p contract.Pointer, rows []Row) contract.Version {
	again := r.WithData && len(p.Payload.WithData) == 0 && len(undone(p.Payload)) > 0 &&
		slices.ContainsFunc(rows, func(r Row) bool {
			return !r.New && slices.ContainsFunc(r.endings, func(e contract.Ended) bool {
				return e.Equal(p.Tuple()) && failed(e)
			})
		})
	if r.To == "" && again {
		return p.Payload.Current.Version
	}
	return cmp.Or(r.To, Back(p, rows))
}

// undone returns the releases that the last rollbacks have left, if nothing was promoted since then.
func undone(p contract.PointerPayload) (left []contract.Version) {
	for _, a := range p.Audit {
		if a.Action != rollbackAction {
			break
		}
		left = append(left, contract.Version(a.From))
	}
	return left
}

// NeverRan reports whether no box has run an earlier release of a pointer, for all that boxes have recorded.
func NeverRan(p contract.Pointer, v contract.Version, rows []Row) bool {
	counts := counting(rows)
	return slices.ContainsFunc(rows, func(r Row) bool { return r.Component == string(p.Component) && counts(r) }) &&
		!slices.ContainsFunc(rows, func(r Row) bool { return r.mayHaveRun(p, v) && counts(r) })
}

// failedBefore warns if the goal of a rollback had failed on boxes when they had it last.
func failedBefore(p Proposal) (warnings []string) {
	tried := func(e contract.Ended) bool { return e.Version == p.To && (took(e) || failed(e)) }
	var where []Row
	for r := range p.Boxes() {
		last := slices.IndexFunc(r.endings, tried)
		if last >= 0 && failed(r.endings[last]) {
			where = append(where, r)
		}
	}
	if len(where) == 0 || p.From == p.To { // going there again, with the data, is the answer to that failure
		return nil
	}
	return []string{fmt.Sprintf("%s %s had failed on %s. To see why: 'sluice history %[1]s -box %[4]s'. To go further "+
		"back, add -to VERSION", p.Component, p.To, some(boxes(where)), where[0].Label)}
}

// mayHaveRun reports whether a box runs an earlier release of a pointer, or may have run it. Only what it
// has said since something else took the place of that release counts against that: whoever writes to the
// store can put old heartbeats back, or hide them, and must not choose where a rollback goes.
func (r Row) mayHaveRun(p contract.Pointer, v contract.Version) bool {
	if r.Component != string(p.Component) {
		return r.Component == "" && !r.New // it can't be read. Any name could be that of a stranger
	}
	return r.Running == string(v) || r.heard.Before(replaced(p, v).Time) || r.forgot(p, v) ||
		slices.ContainsFunc(r.endings, func(e contract.Ended) bool { return e.Version == v && took(e) })
}

// forgot reports whether a release was promoted before the oldest promote of which a box tells, so that the box may
// have run it then.
func (r Row) forgot(p contract.Pointer, v contract.Version) bool {
	if len(r.endings) <= contract.MaxBefore {
		return false
	}
	for _, a := range slices.Backward(p.Payload.Audit) { // the oldest first
		if a.To == string(v) {
			return !a.At.After(r.endings[len(r.endings)-1].PromotedAt.Time)
		}
	}
	return true
}

// dataLeft returns the boxes that have left a release so recently that they may still have a copy of its data. It goes
// by how their promotes ended, because only root sees the copies: one may have gone early, for want of room.
func dataLeft(followers iter.Seq[Row], v contract.Version, now time.Time) *DataLeft {
	out := &DataLeft{}
	for r := range followers {
		ran := slices.DeleteFunc(slices.Clone(r.endings), func(e contract.Ended) bool { return !took(e) })
		for i := 1; i < len(ran); i++ {
			at := ran[i-1].At.Time
			if ran[i].Version != v || ran[i-1].Version == v || now.Sub(at) > contract.DataRetention {
				continue
			}
			if out.Boxes = append(out.Boxes, r); out.Oldest.IsZero() || at.Before(out.Oldest) {
				out.Oldest = at
			}
			break // the newest one counts
		}
	}
	return out
}

// replaced returns when an earlier release of a pointer was current last: no box has begun it since then. If the
// pointer does not tell any more, it was before the oldest change that it tells of.
func replaced(p contract.Pointer, v contract.Version) contract.Time {
	at := p.PromotedAt
	for _, a := range p.Payload.Audit {
		if a.To == string(v) {
			break
		}
		at = a.At
	}
	return at
}

// LastUpdate returns the pointers of a channel that the last `sluice update` has changed, and nobody since.
// What boxes run (component box) is not of them: that is set, and not updated.
func (o *Operator) LastUpdate(ctx context.Context, ch contract.Channel) ([]Shown, error) {
	targets, err := o.everPromoted(ctx)
	if err != nil {
		return nil, err
	}
	var last contract.Time
	var update contract.Audit
	all, errs := o.Looks(ctx, slices.DeleteFunc(targets, func(t contract.Target) bool {
		return t.Channel != ch || t.Component == layout.Box
	})...)
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	for _, shown := range all {
		i := slices.IndexFunc(shown.Payload.Audit, func(a contract.Audit) bool { return a.Action == promoteAction })
		if i >= 0 && shown.PromotedAt.After(last.Time) { // a rollback belongs to the promote that it undoes
			last, update = shown.PromotedAt, shown.Payload.Audit[i]
		}
	}
	if last.IsZero() {
		return nil, outcome.Refuse(reason.NoArtifact, "nothing was ever promoted on channel %s", ch)
	}
	all = slices.DeleteFunc(all, func(s Shown) bool {
		return len(s.Payload.Audit) == 0 || s.Payload.Audit[0].Op != update.Op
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
func (o *Operator) Earlier(ctx context.Context, p contract.Pointer, r Return) (int, error) {
	to := r.To
	switch {
	case p.PromotedAt.IsZero():
		return 0, o.unpromoted(ctx, p.Target())
	case r.WithData && to == p.Payload.Current.Version && len(undone(p.Payload)) > 0:
		return -1, nil
	case to == "" && len(p.Payload.History) > 0:
		return 0, nil
	}
	var known []contract.Version
	for i, r := range p.Payload.History {
		if known = append(known, r.Version); r.Version == to {
			return i, nil
		}
	}
	switch {
	case slices.Contains(undone(p.Payload), to):
		return 0, fmt.Errorf("%s %s was rolled back: to have it again, promote it with 'sluice update'", p.Component, to)
	case len(known) == 0:
		return 0, fmt.Errorf("%s on %s has no earlier release to go back to: promote another one with 'sluice update'",
			p.Component, p.Channel)
	}
	return 0, outcome.Unknown("earlier release", to, known, fmt.Sprintf("sluice history %s -channel %s", p.Component,
		p.Channel))
}
