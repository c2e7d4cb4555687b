// Package change is what a user of a console asks for, and what becomes of it. A form and the API both make a Request.
// The console runs its command line; the command reports a Card, waits for a yes, and reports a Result.
package change

import "sluice/internal/contract"

// An Action is a kind of change.
type Action string

// The actions, with the members of a Request that each reads.
const (
	Promote  Action = "promote"  // uploads, or component and from; channel, waves, bake, now
	RollBack Action = "rollback" // component, channel, to, with_data, now
	Pause    Action = "pause"    // component, channel
	Continue Action = "continue" // component, channel, now
	Set      Action = "set"      // name, value, channel, box, now. An empty value takes the line away
	Secret   Action = "secret"   // name, value, channel, box, now
	Encrypt  Action = "encrypt"  // channel: its secrets again, for the boxes that are accepted now
	Invite   Action = "invite"   // name, channel, uses, expires
	Accept   Action = "accept"   // name; without it, all new boxes
	Forget   Action = "forget"   // name: a box, an invitation or a person
	Token    Action = "token"    // name, role, only, expires
)

// A Request has what somebody has typed, as text: a form shows it again beside what is wrong with it. The fields of a
// form have the names of the members.
type Request struct {
	Action    Action   `json:"action"`
	Component string   `json:"component,omitzero"`
	Channel   string   `json:"channel,omitzero"` // of set, secret, encrypt and invite: the kind of boxes
	From      string   `json:"from,omitzero"`    // the channel whose release is promoted
	Uploads   []Upload `json:"uploads,omitzero" max:"maxListed"`
	Waves     string   `json:"waves,omitzero"`
	Bake      string   `json:"bake,omitzero"`
	To        string   `json:"to,omitzero"`
	WithData  bool     `json:"with_data,omitzero"`
	Now       bool     `json:"now,omitzero"`
	Box       string   `json:"box,omitzero"`
	Name      string   `json:"name,omitzero"`
	Value     string   `json:"value,omitzero"`
	Uses      int      `json:"uses,omitzero"`
	Expires   string   `json:"expires,omitzero"`
	Role      string   `json:"role,omitzero"`
	Only      string   `json:"only,omitzero"` // targets, with commas or blanks between them
}

// An Upload is a bundle that the console has been sent.
type Upload struct {
	ID   string `json:"id"`
	Name string `json:"name"` // of its file
}

// A Card says what a change would do, before anything is written.
type Card struct {
	Title    string   `json:"title"`  // "hello on stable: 1.0 → 1.1"
	Button   string   `json:"button"` // "Promote 1.1 to 3 boxes"
	Danger   bool     `json:"danger"` // it takes something away
	Facts    []Fact   `json:"facts" max:"maxListed"`
	Warnings []string `json:"warnings" max:"maxListed"`
}

// A Fact is one thing that a change does: "reaches", "restarts", "wave 1".
type Fact struct {
	Name  string   `json:"name"`
	Lines []string `json:"lines" max:"maxFleet"`
}

// A Result is what a change has done.
type Result struct {
	Text     string            `json:"text"` // one sentence
	Notes    []string          `json:"notes" max:"maxListed"`
	Promoted []contract.Target `json:"promoted" max:"maxListed"` // also those that were paused or continued
	Secret   string            `json:"secret,omitzero"`          // a token or an invitation, which is stored nowhere
}

// A Phase says how far a change is.
type Phase string

// The phases.
const (
	Planning   Phase = "planning"
	Planned    Phase = "planned" // it has its card, and waits for a yes
	Committing Phase = "committing"
	Done       Phase = "done" // also if there was nothing to change
	Discarded  Phase = "discarded"
	Failed     Phase = "failed"
)

// Ended reports whether nothing follows a phase.
func (p Phase) Ended() bool { return p == Done || p == Discarded || p == Failed }

// A State is one change at one moment.
type State struct {
	ID      string   `json:"id"`
	Action  Action   `json:"action"`
	Phase   Phase    `json:"phase"`
	Plan    *Card    `json:"plan,omitzero"`
	Result  *Result  `json:"result,omitzero"`
	Problem *Problem `json:"error,omitzero"` // if it has failed
}

// A Problem is why something is refused, or has failed.
type Problem struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
	Field   string `json:"field,omitzero"` // the member of the request that is wrong, if one is
}

func (p *Problem) Error() string { return p.Message }

// A Code is the kind of a problem, for programs.
type Code string

// The codes.
const (
	Invalid      Code = "invalid" // the request is wrong
	Unauthorized Code = "unauthorized"
	Forbidden    Code = "forbidden"
	NotFound     Code = "not-found"
	Conflict     Code = "conflict" // the deployment is in no state for it
	TooLarge     Code = "too-large"
	TooMany      Code = "too-many"
	Unavailable  Code = "unavailable" // it may work later
	Internal     Code = "internal"
)
