package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/internal/ui/screen"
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

// subject returns what the trouble of a row is remembered by.
func (r *Row) subject() subject {
	if r.State == Silent {
		return subject{label: r.Label}
	}
	return subject{r.Label, r.signedTarget().Component}
}

// unheard reports whether a row says nothing of how its box is. What was wrong there may still be.
func (r *Row) unheard() bool {
	return r.Component == "" || r.State == Silent || r.State == Unreadable && r.Code() == reason.Store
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
	causes, unheard := map[subject][]reason.Code{}, map[string]bool{}
	for i := range n.Rows {
		r := &n.Rows[i]
		if codes := r.causes(); len(codes) > 0 {
			causes[r.subject()] = append(causes[r.subject()], codes...)
		}
		if r.unheard() {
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
func (n *news) dueCauses() map[cause][]*Row {
	due := map[cause][]*Row{}
	for i := range n.Rows {
		r := &n.Rows[i]
		for _, code := range r.causes() {
			if n.toldAsFailed(r, code) {
				continue
			}
			c := cause{code, r.subject().component}
			if n.episodes[r.subject()].due(code, n.now) && !within(spreadPause, n.marks[c.spreadMark()], n.now) {
				due[c] = append(due[c], r)
			}
		}
	}
	for _, rows := range due {
		slices.SortStableFunc(rows, func(a, b *Row) int { return cmp.Compare(a.name(), b.name()) })
	}
	return due
}

// remember notes that causes are told.
func (n *news) remember(due map[cause][]*Row) {
	told := map[subject][]reason.Code{}
	for _, c := range sortedCauses(due) {
		for _, r := range due[c] {
			if s := r.subject(); !slices.Contains(told[s], c.code) {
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

func sortedCauses(due map[cause][]*Row) []cause {
	return slices.SortedFunc(maps.Keys(due), func(a, b cause) int {
		return cmp.Or(cmp.Compare(a.component, b.component), cmp.Compare(a.code, b.code))
	})
}

// groupByBoxes puts the causes together that the same boxes have. A wrong clock is a cause in every component of its
// box, and whatever one box says makes one event.
func groupByBoxes(due map[cause][]*Row) [][]cause {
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
func sortedNames(rows []*Row) []string {
	names := make([]string, 0, len(rows))
	for _, r := range rows {
		names = append(names, r.name())
	}
	return slices.Compact(names)
}

// tellCauses adds the event for causes that the same boxes have.
func (n *news) tellCauses(group []cause, due map[cause][]*Row) {
	first, names := due[group[0]][0], sortedNames(due[group[0]])
	if group[0] == silence {
		n.alarm(Event{Event: EventSilent, Do: "sluice status",
			Text: fmt.Sprintf("No heartbeat for %d minutes from %s", int(SilentAfter.Minutes()), defang(some(names)))}, names)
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
			for _, why := range r.reasonsWith(c.code) {
				if !slices.Contains(reasons, why) {
					reasons = append(reasons, why)
				}
			}
		}
	}
	e := Event{Event: EventAttention, Reason: clipReason(string(reasons.Text())), Do: "sluice why " + first.Label}
	where := some(names)
	if len(components) > 0 {
		where = some(components) + " on " + where
	}
	if len(components) == 1 {
		e.Component = string(group[0].component)
	}
	e.Text = "Trouble with " + defang(where+": "+e.Reason)
	if d := n.episodes[first.subject()].damping(); d > 0 {
		e.Text += fmt.Sprintf(" (it flaps on %s: nothing more is told of that for %s)", defang(first.name()), screen.Short(d))
	}
	n.alarm(e, names)
}

// reasonsWith returns what a row says of one of its causes, or else what the code means.
func (r *Row) reasonsWith(code reason.Code) reason.List {
	said := slices.DeleteFunc(r.Reason.List(), func(why reason.Reason) bool {
		return why.Code != code || why.Detail == ""
	})
	if len(said) == 0 {
		return reason.List{{Code: code, Detail: r.Explain(code).Means}}
	}
	return said
}
