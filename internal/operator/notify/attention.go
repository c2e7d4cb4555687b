package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/phrase"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// spreadPause is how long the further boxes of a cause that has spread are collected for one event. After a cut in the
// network, all boxes fall silent within minutes.
const spreadPause = 15 * time.Minute

// A cause is why boxes need a person.
type cause struct {
	code      reason.Code
	component contract.Component // as in a subject
}

func (c cause) spreadMark() mark {
	return mark{markSpread, strings.TrimSpace(string(c.code) + " " + string(c.component))}
}

// subjectOf returns what the trouble of a row is remembered by.
func subjectOf(r *status.Row) subject {
	if r.State == status.Silent {
		return subject{label: r.Label}
	}
	return subject{r.Label, r.SignedTarget().Component}
}

// isUnheard reports whether a row says nothing of how its box is. What was wrong there may still be.
func isUnheard(r *status.Row) bool {
	return r.Component == "" || r.State == status.Silent || r.State == status.Unreadable && r.Code() == reason.Store
}

// attention tells of the boxes that need a person, by cause, except for what event failed says.
func (n *news) attention() {
	n.observeBoxes()
	due := n.dueCauses()
	n.remember(due)
	for _, group := range groupByBoxes(due) {
		n.tellCauses(group, due)
	}
}

// observeBoxes ends the episodes that are over.
func (n *news) observeBoxes() {
	causes := map[subject][]reason.Code{}
	unheard := map[string]bool{}
	for i := range n.Rows {
		r := &n.Rows[i]
		if codes := r.Causes(); len(codes) > 0 {
			causes[subjectOf(r)] = append(causes[subjectOf(r)], codes...)
		}
		if isUnheard(r) {
			unheard[r.Label] = true
		}
	}
	for s, e := range n.episodes {
		switch {
		case s == subject{}:
		case unheard[s.label]:
			n.observe(s, slices.Concat(causes[s], e.causes))
		default:
			n.observe(s, causes[s])
		}
	}
}

// dueCauses returns the rows that are to be told of now, in the order of their boxes' names.
func (n *news) dueCauses() map[cause][]*status.Row {
	due := map[cause][]*status.Row{}
	for i := range n.Rows {
		r := &n.Rows[i]
		for _, code := range r.Causes() {
			if n.toldAsFailed(r, code) {
				continue
			}
			c := cause{code, subjectOf(r).component}
			if n.episodes[subjectOf(r)].due(code, n.now) && !within(spreadPause, n.marks[c.spreadMark()], n.now) {
				due[c] = append(due[c], r)
			}
		}
	}
	for _, rows := range due {
		slices.SortStableFunc(rows, func(a, b *status.Row) int { return cmp.Compare(a.Name(), b.Name()) })
	}
	return due
}

// remember notes that causes are told.
func (n *news) remember(due map[cause][]*status.Row) {
	told := map[subject][]reason.Code{}
	for _, c := range sortedCauses(due) {
		for _, r := range due[c] {
			if s := subjectOf(r); !slices.Contains(told[s], c.code) {
				told[s] = append(told[s], c.code)
			}
		}
	}
	for s, codes := range told {
		n.episodes[s] = n.episodes[s].tell(codes, n.now)
	}
	affected := map[cause]int{}
	for s, e := range n.episodes {
		for _, code := range e.causes {
			if s != (subject{}) {
				affected[cause{code, s.component}]++
			}
		}
	}
	for c := range due {
		if affected[c] >= severalBoxes {
			n.marks[c.spreadMark()] = n.now
		}
	}
}

func sortedCauses(due map[cause][]*status.Row) []cause {
	return slices.SortedFunc(maps.Keys(due), func(a, b cause) int {
		return cmp.Or(cmp.Compare(a.component, b.component), cmp.Compare(a.code, b.code))
	})
}

// groupByBoxes puts the causes together that the same boxes have. A wrong clock is a cause in every component of its
// box, and whatever one box says makes one event.
func groupByBoxes(due map[cause][]*status.Row) [][]cause {
	type key struct {
		boxes  string
		silent bool
	}
	var groups [][]cause
	index := map[key]int{}
	for _, c := range sortedCauses(due) {
		k := key{strings.Join(sortedNames(due[c]), " "), c == silence}
		i, known := index[k]
		if !known {
			i = len(groups)
			index[k] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], c)
	}
	return groups
}

// silence is the cause of event silent.
var silence = cause{code: reason.Silent}

// sortedNames returns the names of the boxes of sorted rows.
func sortedNames(rows []*status.Row) []string {
	names := make([]string, 0, len(rows))
	for _, r := range rows {
		names = append(names, r.Name())
	}
	return slices.Compact(names)
}

// tellCauses adds the event for causes that the same boxes have.
func (n *news) tellCauses(group []cause, due map[cause][]*status.Row) {
	first := due[group[0]][0]
	names := sortedNames(due[group[0]])
	if group[0] == silence {
		n.alarm(Event{Event: EventSilent, Do: "sluice status",
			Text: fmt.Sprintf("No heartbeat for %d minutes from %s", int(status.SilentAfter.Minutes()),
				defang(status.Some(names)))}, names)
		return
	}
	var components []string
	var reasons reason.List
	for _, c := range group {
		for _, r := range due[c] {
			if r.Label != first.Label {
				break
			}
			if r.Component != "" && !slices.Contains(components, r.Component) {
				components = append(components, r.Component)
			}
			for _, why := range reasonsWith(r, c.code) {
				if !slices.Contains(reasons, why) {
					reasons = append(reasons, why)
				}
			}
		}
	}
	e := Event{Event: EventAttention, Reason: clipReason(string(reasons.Text())), Do: "sluice why " + first.Label}
	where := status.Some(names)
	if len(components) > 0 {
		where = status.Some(components) + " on " + where
	}
	if len(components) == 1 {
		e.Component = string(group[0].component)
	}
	e.Text = "Trouble with " + defang(where+": "+e.Reason)
	if d := n.episodes[subjectOf(first)].damping(); d > 0 {
		e.Text += fmt.Sprintf(" (it flaps on %s: nothing more is told of that for %s)", defang(first.Name()), phrase.Short(d))
	}
	n.alarm(e, names)
}

// reasonsWith returns what a row says of one of its causes, or else what the code means.
func reasonsWith(r *status.Row, code reason.Code) reason.List {
	said := slices.DeleteFunc(r.Reason.List(), func(why reason.Reason) bool {
		return why.Code != code || why.Detail == ""
	})
	if len(said) == 0 {
		return reason.List{{Code: code, Detail: r.Explain(code).Means}}
	}
	return said
}
