package notify

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// severalBoxes is how many boxes must have a trouble for it to be told once more. If the first one is compromised, it
// must not hide that others have it, too.
const severalBoxes = 2

// News compares a survey with what was told before. It returns what is to be told now, and what is told then.
func News(told Told, s status.Survey) ([]Event, Told) {
	n := &news{Survey: s, Told: told.clone(), now: contract.At(s.At)}
	if since, known := n.marks[markSince]; !known || since.After(s.At) {
		n.marks[markSince] = n.now
	}
	n.store()
	if s.Err != nil {
		return n.events, n.Told
	}
	expiring := status.Expiring(s.Rows, s.Trust, s.At)
	n.promotes()
	n.rollouts()
	n.attention()
	n.expiry(expiring)
	if n.inTrouble() && len(expiring) == 0 && n.settled() {
		n.add(Event{Event: EventWell, Text: "All is well again"}, status.Names(s.Rows))
		maps.DeleteFunc(n.marks, func(m mark, _ contract.Time) bool { return m == markTrouble || m.word == markSpread })
	}
	return n.events, n.Told
}

// news is one comparison.
type news struct {
	status.Survey
	Told
	now    contract.Time
	events []Event
}

// add adds an event about boxes or documents.
func (n *news) add(e Event, names []string) {
	e.At = n.now
	e.Store = n.Store
	n.events = append(n.events, e.about(names))
}

// alarm adds an event that must be followed by a notice of recovery.
func (n *news) alarm(e Event, names []string) {
	n.add(e, names)
	if !n.inTrouble() {
		n.marks[markTrouble] = n.now
	}
}

// inTrouble reports whether a trouble was reported, and its end was not.
func (n *news) inTrouble() bool {
	_, told := n.marks[markTrouble]
	return told
}

// settled reports whether no box needs a person, is about to change, or has only just stopped flapping.
func (n *news) settled() bool {
	for _, e := range n.episodes {
		if e.open() {
			return false
		}
	}
	return !n.Unjudged && !slices.ContainsFunc(n.Rollouts, status.Rollout.NeedsPerson) &&
		!slices.ContainsFunc(n.Rows, func(r status.Row) bool { return r.NeedsPerson() || r.Underway() })
}

// fresh reports whether nobody was told of something yet, with this time or a later one. It is told now.
func (n *news) fresh(m mark, at contract.Time) bool {
	last, known := n.marks[m]
	if known && !at.After(last.Time) {
		return false
	}
	n.marks[m] = at
	return true
}

// observe notes for which causes a subject needs a person.
func (n *news) observe(s subject, causes []reason.Code) {
	e, known := n.episodes[s]
	if e = e.observe(causes, n.now); known && !e.forgotten(n.now) {
		n.episodes[s] = e
	} else {
		delete(n.episodes, s)
	}
}

var errBoxesGone = errors.New("it has none of the boxes any more")

// store tells when the store is lost, and when it is back.
func (n *news) store() {
	lost := n.Err
	switch _, hadBoxes := n.marks[markBoxes]; {
	case lost == nil && hadBoxes && len(n.Rows) == 0:
		lost = errBoxesGone
	case !hadBoxes && len(n.Rows) > 0:
		n.marks[markBoxes] = n.now
	}
	store := subject{}
	cause := []reason.Code{reason.Store}
	wasLost := n.episodes[store].open()
	if lost == nil {
		n.observe(store, nil)
		if wasLost && !n.episodes[store].open() {
			n.add(Event{Event: EventStoreBack, Text: "The store can be read again"}, nil)
		}
		return
	}
	n.observe(store, cause)
	if n.episodes[store].due(reason.Store, n.now) {
		n.episodes[store] = n.episodes[store].tell(cause, n.now)
		n.alarm(Event{Event: EventStoreLost, Reason: string(reason.Of(reason.Store, "%s", lost).Text()), Do: "sluice status",
			Text: "The store is lost, so nothing is known of the boxes: " + defang(lost.Error())}, nil)
	}
}

// expiry tells of documents that expire soon, once of each.
func (n *news) expiry(expiring []status.Expiry) {
	expiring = slices.DeleteFunc(slices.Clone(expiring), func(e status.Expiry) bool {
		return !n.fresh(mark{markExpires, e.What}, contract.At(e.At))
	})
	if len(expiring) == 0 {
		return
	}
	slices.SortStableFunc(expiring, func(a, b status.Expiry) int { return a.At.Compare(b.At) })
	var names []string
	for _, e := range expiring {
		names = append(names, e.What)
	}
	at := expiring[0].At.Format(time.RFC3339)
	text := fmt.Sprintf("%s expires at %s: boxes install nothing from it after that", names[0], at)
	if len(names) > 1 {
		text = fmt.Sprintf("%d documents expire soon, the first at %s: %s", len(names), at, status.Some(names))
	}
	n.alarm(Event{Event: EventExpires, Text: text, Do: expiring[0].Do}, names)
}
