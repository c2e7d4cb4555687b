package fleet

import (
	"context"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
	"sluice/internal/ui/change"
)

// An Event is a promote, a rollback, or another act of an operator.
type Event struct {
	At       contract.Time  `json:"at"`
	By       string         `json:"by"`
	Sentence string         `json:"sentence"`
	Details  []string       `json:"details"`
	Change   *status.Change `json:"change,omitzero"` // of a promote or a rollback

	Component contract.Component `json:"component"` // "" if it is about none
	Channel   contract.Channel   `json:"channel"`
}

// An EventList is one page of events.
type EventList struct {
	Events []Event `json:"events"`
	Page   int     `json:"page"`
	Pages  int     `json:"pages"`
}

// History returns a page of the events of a component ("": all) on a channel ("": all).
func (r *Reading) History(of contract.Target, page int) (list EventList) {
	found := []Event{}
	for _, e := range r.Events {
		if (of.Component == "" || e.Component == of.Component) && (of.Channel == "" || e.Channel == of.Channel) {
			found = append(found, e)
		}
	}
	list.Events, list.Page, list.Pages = pageOf(found, page)
	return list
}

// A setupChange leads from one setup to another.
type setupChange struct {
	kind     contract.Channel
	from, to string
}

func (r *Reading) readEvents(ctx context.Context, s *repo.Snapshot, pointers []contract.Pointer, known memo) {
	changes := status.Changes(pointers)
	status.CountOutcomes(changes, r.Survey.Rows, pointers)
	r.readDifferences(ctx, s, changes, known)
	for _, change := range changes {
		r.Events = append(r.Events, Event{At: change.At, By: change.By, Sentence: sentenceOfChange(change), Change: &change,
			Component: change.Component, Channel: change.Channel,
			Details: append([]string{}, r.memo.differences[setupChangeOf(change)]...)})
	}
	acts, err := verb.Acts(ctx, s)
	r.advise(err)
	for _, act := range acts {
		r.Events = append(r.Events, Event{At: act.At, By: act.By, Sentence: act.Describe(), Details: []string{},
			Component: act.Component, Channel: act.Channel})
	}
	slices.SortStableFunc(r.Events, func(a, b Event) int { return a.At.Compare(b.At.Time) })
	slices.Reverse(r.Events)
}

func setupChangeOf(change status.Change) setupChange {
	if change.Component != layout.Box {
		return setupChange{}
	}
	return setupChange{change.Channel, change.From, change.To}
}

// readDifferences finds out what the changes of setups have changed. What can't be read is not tried again: its
// release is gone.
func (r *Reading) readDifferences(ctx context.Context, s *repo.Snapshot, changes []status.Change, known memo) {
	r.memo.differences = map[setupChange][]string{}
	var unknown []status.Change
	for _, change := range changes {
		key := setupChangeOf(change)
		if lines, there := known.differences[key]; there {
			r.memo.differences[key] = lines
		} else if change.Component == layout.Box {
			unknown = append(unknown, change)
		}
	}
	read := setups.Changes(ctx, s, unknown)
	for i, one := range unknown {
		for n, line := range read[i] {
			read[i][n] = change.WithoutSecretIDs(line)
		}
		r.memo.differences[setupChangeOf(one)] = read[i]
	}
}

func sentenceOfChange(c status.Change) string {
	switch back := c.Action == contract.ActionRollback; {
	case c.Component == layout.Box && back:
		return fmt.Sprintf("rolled back the values of %s", c.Channel)
	case c.Component == layout.Box:
		return fmt.Sprintf("changed the values of %s", c.Channel)
	case back:
		return fmt.Sprintf("rolled %s back from %s to %s on %s", c.Component, c.From, c.To, c.Channel)
	}
	return fmt.Sprintf("promoted %s %s to %s", c.Component, c.To, c.Channel)
}
