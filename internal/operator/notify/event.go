package notify

import (
	"strings"

	"sluice/internal/contract"
	"sluice/internal/phrase"
)

// An Event is a notification for an operator who does not watch the boxes all day. Its texts have a single line of
// printable characters, but may come from boxes. Only Text is fit for a chat: see defang.
type Event struct {
	Schema contract.Step `json:"schema"`
	Event  Kind          `json:"event"`
	At     contract.Time `json:"at"`
	Store  string        `json:"store"` // of the deployment
	Text   string        `json:"text"`  // all of it, for a person
	Do     string        `json:"do"`    // the next command; "" if there is nothing to do
	Count  int           `json:"count"` // of the boxes, or of the documents that expire
	Names  []string      `json:"names"` // of some of them, at most MaxNames

	// What has failed.
	Component string `json:"component,omitzero"`
	Channel   string `json:"channel,omitzero"`
	Version   string `json:"version,omitzero"`
	Reason    string `json:"reason,omitzero"` // of the first box in Names
}

// A Kind says what an event is about.
type Kind string

// The kinds.
const (
	EventFailed    Kind = "failed"     // the first box could not take a promote
	EventRollback  Kind = "rollback"   // a channel was rolled back
	EventStopped   Kind = "stopped"    // witnesses have failed, so a rollout does not go on
	EventStalled   Kind = "stalled"    // too few witnesses answer for a rollout to go on
	EventSilent    Kind = "silent"     // boxes are not heard any more
	EventAttention Kind = "attention"  // boxes need a person for another reason
	EventExpires   Kind = "expires"    // documents expire soon
	EventStoreLost Kind = "store-lost" // nothing is known of the boxes
	EventStoreBack Kind = "store-back" // that is over
	EventWell      Kind = "well"       // nothing of all that is left
)

// Limits of an event.
const (
	MaxNames  = 5
	maxReason = 2000 // bytes
	maxText   = 2000 // bytes: Discord refuses a message of more characters
)

// about returns an event with the names of its boxes or documents, and within its limits.
func (e Event) about(names []string) Event {
	e.Schema = contract.One
	e.Count = len(names)
	e.Names = []string{}
	for _, name := range names[:min(len(names), MaxNames)] {
		e.Names = append(e.Names, phrase.Plain(name))
	}
	e.Reason = phrase.Plain(clipReason(e.Reason))
	e.Text = clipText(phrase.Plain(e.Text))
	return e
}

func clipReason(text string) string { return text[:min(len(text), maxReason)] }

// clipText cuts a text between two words: "a.service" is no host name, but "a.se" is.
func clipText(text string) string {
	const ellipsis = " …"
	if len(text) <= maxText {
		return text
	}
	return text[:max(0, strings.LastIndexByte(text[:maxText-len(ellipsis)], ' '))] + ellipsis
}
