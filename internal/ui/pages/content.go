package pages

import (
	"fmt"
	"maps"
	"net/url"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/ui/change"
	"sluice/internal/ui/fleet"
)

// Overview answers whether all is well.
type Overview struct {
	fleet.Overview
	Recent []fleet.Event
}

func (Overview) placing() placing { return placing{"overview", "overview", true} }

// Shown returns the channels without the setups that need no look.
func (o Overview) Shown() []fleet.Channel {
	return slices.DeleteFunc(slices.Clone(o.Channels), func(c fleet.Channel) bool {
		return c.IsSetup() && c.Health != fleet.Trouble && c.Health != fleet.Updating && !c.Paused()
	})
}

// Boxes is a page of the list of boxes.
type Boxes struct {
	fleet.BoxList
	Query  fleet.Query
	Counts fleet.Counts
	Kinds  []contract.Channel
}

func (Boxes) placing() placing { return placing{"boxes", "boxes", true} }

// With returns the query of the same list with one parameter changed. Any but the page leads to the first page.
func (b Boxes) With(name string, value any) string {
	return with(b.Query.Values(), name, value)
}

// Box is all about one.
type Box struct{ fleet.Box }

func (Box) placing() placing { return placing{"box", "boxes", true} }

// Logs are those of the services that have failed on a box.
type Logs struct {
	Label contract.Label
	Text  string
	Said  string // why there are none
}

func (Logs) placing() placing { return placing{"logs", "boxes", false} }

// Invite adds a box.
type Invite struct {
	Ready       bool // Sluice itself is promoted, which a new box installs first
	Kinds       []contract.Channel
	Invitations []fleet.Invitation // the newest first
}

func (Invite) placing() placing { return placing{"invite", "boxes", true} }

// Releases has what is promoted, and takes new ones.
type Releases struct{ Channels []fleet.Channel }

func (Releases) placing() placing { return placing{"releases", "releases", true} }

// Rollout is one channel, and how far its promote has come.
type Rollout struct {
	fleet.Channel
	Troubles []fleet.Cause
	Recent   []fleet.Event
}

func (r Rollout) placing() placing {
	if r.IsSetup() {
		return placing{"rollout", "values", true}
	}
	return placing{"rollout", "releases", true}
}

// Values are those of a kind of boxes.
type Values struct {
	fleet.Kind
	Kinds      []contract.Channel
	Setup      fleet.Channel
	Components []Component
}

// A Component is one that boxes could run.
type Component struct {
	Name     contract.Component
	Channels []contract.Channel // on which it is promoted
}

func (Values) placing() placing { return placing{"values", "values", true} }

// People are those who have a token.
type People struct{ People []fleet.Person }

func (People) placing() placing { return placing{"people", "people", false} }

// History is a page of what was done.
type History struct {
	fleet.EventList
	Of         contract.Target
	Components []Component
}

func (History) placing() placing { return placing{"history", "history", true} }

// With is that of Boxes.
func (h History) With(name string, value any) string {
	return with(url.Values{"component": {string(h.Of.Component)}, "channel": {string(h.Of.Channel)}}, name, value)
}

// Change is a card with its question, or what has become of it.
type Change struct {
	change.State
	Back string // the page of such changes
}

func (c Change) placing() placing {
	return placing{"change", "", c.Phase == change.Planning || c.Phase == change.Committing}
}

// Command takes any command line.
type Command struct{ Jobs []JobLine }

// A JobLine is a command that runs.
type JobLine struct {
	ID, Line string
	Asks     bool
}

func (Command) placing() placing { return placing{"command", "", false} }

// Job is a command line that runs, or has.
type Job struct {
	Line, Text  string
	Asks, Types bool // it waits for a yes or no, or for something else
	Question    int  // its number
	Ended, Bad  bool
	Declined    bool // somebody has said no
}

func (j Job) placing() placing { return placing{"job", "", !j.Ended} }

// Printed is what a verb that only shows something has printed.
type Printed struct{ Verb, Text, Said string }

func (Printed) placing() placing { return placing{"printed", "", true} }

// SignIn lists the deployments to which a browser is signed in, and asks for another one.
type SignIn struct {
	Deployments  []Deployment
	Said         string // why the last try has failed
	Provider     string // its name; "" if there is none
	ProviderLink string
	Next         string // where the browser wanted to go
}

// A Deployment is one to which a browser is signed in.
type Deployment struct {
	Name     string
	Health   fleet.Health
	Headline string
}

func (s SignIn) placing() placing {
	return placing{"signin", "", len(s.Deployments) > 0 && s.Said == ""}
}

// Failure says why there is no other page.
type Failure struct {
	Title, Said string
	MayPass     bool // by itself
}

func (f Failure) placing() placing { return placing{"failure", "", f.MayPass} }

// with returns a query with one parameter changed, and without those that are empty.
func with(query url.Values, name string, value any) string {
	query.Set(name, fmt.Sprint(value))
	maps.DeleteFunc(query, func(_ string, values []string) bool { return values[0] == "" })
	return "?" + query.Encode()
}
