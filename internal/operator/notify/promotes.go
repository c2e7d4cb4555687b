package notify

import (
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/phrase"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// A promoteRef is a promote by its place in the audit of its pointer: 0 is the current one.
type promoteRef struct {
	contract.Target
	age int
}

// A failure has the boxes that could not take one promote.
type failure struct {
	names []string
	first *status.Row // whose name comes first
	why   reason.Text // there
}

func (f failure) with(r *status.Row, why reason.Text) failure {
	f.names = append(f.names, r.Name())
	if f.first == nil || r.Name() < f.first.Name() {
		f.first = r
		f.why = why
	}
	return f
}

// failures returns which boxes could not take which promotes. Only promotes that a signed pointer names are considered.
func (n *news) failures() map[promoteRef]failure {
	all := map[promoteRef]failure{}
	for i := range n.Rows {
		r := &n.Rows[i]
		if r.Pointer == nil {
			continue
		}
		if r.GaveUp() {
			current := promoteRef{Target: r.Pointer.Target()}
			all[current] = all[current].with(r, r.Reason)
		}
		for j, e := range r.Endings {
			retried := slices.ContainsFunc(r.Endings[:j], func(later contract.Ended) bool { return later.Equal(e.Tuple) })
			if !status.EndedBadly(e) || retried || e.Channel != r.Pointer.Channel ||
				status.EndedWell(e) && n.toldAsAttention(r, e) {
				continue
			}
			age := slices.IndexFunc(r.Pointer.Payload.Audit, func(a contract.Audit) bool {
				return a.At.Equal(e.PromotedAt.Time) && a.To == string(e.Version)
			})
			if age > 0 {
				past := promoteRef{r.Pointer.Target(), age}
				all[past] = all[past].with(r, e.Reason)
			}
		}
	}
	return all
}

// toldAsAttention reports whether trouble was reported that a box had while it ran a promote. Then it is no news that
// this has failed: it would be told at the very moment at which it is repaired.
func (n *news) toldAsAttention(r *status.Row, e contract.Ended) bool {
	since := func(s subject) bool {
		told, known := n.episodes[s]
		return known && (told.calm.IsZero() || told.calm.After(e.PromotedAt.Time))
	}
	if r.Component != layout.Box {
		return since(subjectOf(r))
	}
	for s := range n.episodes { // the values of a setup fail in other components
		if s.label == r.Label && since(s) {
			return true
		}
	}
	return false
}

// promotes tells of promotes that boxes could not take, and of rollbacks, in the order in which they happened. Both
// may be over: a halted release can come and go between two looks.
func (n *news) promotes() {
	failures := n.failures()
	for _, p := range n.Pointers() {
		target := p.Target()
		audit := p.Payload.Audit
		for age := len(audit) - 1; age > 0; age-- {
			past := audit[age]
			next := audit[age-1]
			if !next.At.After(n.marks[markSince].Time) {
				continue
			}
			rolledBack := next.Action == contract.ActionRollback && n.fresh(mark{markRollback, target.String()}, next.At)
			if f := failures[promoteRef{target, age}]; n.freshFailure(target, past.At, f) {
				n.failure(target, past.To, f, sequel(next))
			} else if rolledBack {
				n.rollback(target, next)
			}
		}
		f := failures[promoteRef{Target: target}]
		n.noteRecovery(p, f)
		if n.freshFailure(target, p.PromotedAt, f) {
			delete(n.marks, mark{markOver, target.String()})
			n.failure(target, string(p.Payload.Current.Version), f, "")
		}
	}
}

// noteRecovery notes when the boxes that had given the current promote up have got over it. Event failed does not speak
// for a box that gives it up after that.
func (n *news) noteRecovery(p *contract.Pointer, f failure) {
	target := p.Target().String()
	recovered := len(f.names) == 0
	for m, at := range n.marks {
		if label, is := strings.CutPrefix(m.about, target+" "); is && m.word == markOnly {
			recovered = recovered || at.Equal(p.PromotedAt.Time) && len(f.names) == 1 && f.first.Label != label
			delete(n.marks, m)
		}
	}
	if len(f.names) == 1 {
		n.marks[mark{markOnly, target + " " + f.first.Label}] = p.PromotedAt
	}
	if recovered && n.marked(markFailed, p) {
		n.marks[mark{markOver, target}] = p.PromotedAt
	}
}

// marked reports whether a mark is of the current promote of a pointer.
func (n *news) marked(word markWord, p *contract.Pointer) bool {
	return n.marks[mark{word, p.Target().String()}].Equal(p.PromotedAt.Time)
}

// toldAsFailed reports whether event failed speaks for a cause of a row.
func (n *news) toldAsFailed(r *status.Row, code reason.Code) bool {
	return r.GaveUp() && (code == r.LastEnding().Reason.Code() || code == reason.Code(r.State)) &&
		r.Pointer != nil && !n.marked(markOver, r.Pointer)
}

// freshFailure reports whether a promote has failed on its first box, or now on several.
func (n *news) freshFailure(t contract.Target, promoted contract.Time, f failure) bool {
	first := len(f.names) > 0 && n.fresh(mark{markFailed, t.String()}, promoted)
	again := len(f.names) >= severalBoxes && n.fresh(mark{markAgain, t.String()}, promoted)
	return first || again
}

// sequel says what has taken the place of a promote.
func sequel(next contract.Audit) string {
	if next.Action == contract.ActionRollback {
		return ", and was rolled back to " + defang(next.To)
	}
	return ", and was replaced by " + defang(next.To)
}

func (n *news) failure(t contract.Target, version string, f failure, sequel string) {
	slices.Sort(f.names)
	why := clipReason(string(f.why))
	n.alarm(Event{
		Event: EventFailed, Component: string(t.Component), Channel: string(t.Channel), Version: version, Reason: why,
		Text: fmt.Sprintf("%s %s on channel %s failed on %s%s: %s", t.Component, version, t.Channel,
			defang(status.Some(f.names)), sequel, defang(why)),
		Do: "sluice why " + f.first.Label,
	}, f.names)
}

// rollback tells of a rollback. It is the only trace of a release that passed its gate, failed later, and was halted.
func (n *news) rollback(t contract.Target, a contract.Audit) {
	n.add(Event{
		Event: EventRollback, Component: string(t.Component), Channel: string(t.Channel), Version: phrase.Plain(a.From),
		Text: fmt.Sprintf("%s on channel %s was rolled back from %s", t.Component, t.Channel,
			defang(a.From+" to "+a.To+" by "+a.Actor)),
		Do: fmt.Sprintf("sluice history %s -channel %s", t.Component, t.Channel),
	}, nil)
}
