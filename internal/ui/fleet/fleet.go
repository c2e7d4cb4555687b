// Package fleet is a deployment as a console shows it. One look at the store makes a Reading, which nobody changes.
// Pages and the API render the same values of it, and ask the store nothing.
package fleet

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
	"sluice/internal/ui/change"
)

// Health is the one word for how something is.
type Health string

// The words, the worst first.
const (
	Trouble  Health = "trouble" // it needs a person
	Updating Health = "updating"
	Waiting  Health = "waiting"
	Held     Health = "held"
	Well     Health = "well"
	Empty    Health = "empty" // there is no box to tell
)

var healths = map[status.Health]Health{status.NeedsPerson: Trouble, status.Updating: Updating, status.Pending: Waiting,
	status.OnHold: Held, status.Healthy: Well}

// Healths are those that a box can have, the worst first.
var Healths = []Health{Trouble, Updating, Waiting, Held, Well}

func (h Health) rank() int { return slices.Index(Healths, h) }

// An Invitation is one that is open, or has ended lately.
type Invitation = verb.InvitationRow

// A Reading is what one snapshot says.
type Reading struct {
	At          time.Time
	Channels    []Channel // those of users first, then Sluice itself, then the setups
	Events      []Event   // the newest first
	Invitations []Invitation
	Counts      Counts
	Survey      status.Survey

	incomplete bool
	expires    bool // a signed document has, or does soon
	stale      string
	causes     []Cause
	advice     []string
	boxes      []box // by label
	roster     map[contract.Label]contract.AcceptedBox
	setups     map[contract.Channel]contract.Setup
	// logs are kept apart, and no row has any: so none reaches a reader by way of a sentence or a story.
	logs     map[installation][]string
	declared map[contract.Target]map[string]contract.Value
	memo     memo
}

// An installation is a component of a box.
type installation struct {
	label  contract.Label
	target contract.Target
}

func installationOf(row *status.Row) installation {
	return installation{contract.Label(row.Label),
		contract.Target{Component: contract.Component(row.Component), Channel: contract.Channel(row.Channel)}}
}

// A memo has what was read of releases, which never change. The next reading does not download them again.
type memo struct {
	declared    map[contract.Digest]map[string]contract.Value // by repo.ReleaseDigest
	setups      map[contract.Digest]contract.Setup
	differences map[setupChange][]string
}

// Read reads a deployment. last is the reading before, or nil. Only an error about its boxes is returned: others
// become advice.
func Read(ctx context.Context, s *repo.Snapshot, last *Reading) (*Reading, error) {
	var known memo
	if last != nil {
		known = last.memo
	}
	r := &Reading{At: s.Now(), logs: map[installation][]string{}}
	rows, err := s.Rows(ctx)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		if lines := rows[i].LogLines(); len(lines) > 0 {
			r.logs[installationOf(&rows[i])] = lines
		}
		rows[i] = rows[i].WithoutLogs()
	}
	roster, err := s.Roster(ctx)
	if err != nil {
		return nil, err
	}
	r.roster = roster.Payload.Boxes
	r.excuseArrivals(rows)
	pointers := r.readPointers(ctx, s)
	rollouts, unjudged := s.Rollouts(ctx, rows, rows)
	r.miss(unjudged)
	r.addBoxes(rows)
	r.addChannels(pointers, rows, rollouts)
	r.addCauses(rows)
	r.readValues(ctx, s, pointers, known)
	r.Survey = status.Survey{Deployment: s.Trust.Document.Deployment, Store: s.Store.String(), At: r.At, Trust: s.Trust,
		Rollouts: rollouts, Unjudged: unjudged != nil}.WithRows(slices.Clone(rows))
	r.readEvents(ctx, s, pointers, known)
	r.Invitations, err = verb.Invitations(ctx, s)
	r.advise(err)
	expiries := status.Expiries(rows, s.Trust, r.At)
	r.expires = len(expiries) > 0
	r.advice = slices.Concat(r.advice, expiries, verb.TryWarnings(ctx, s), verb.Upkeep(ctx, s, rows))
	return r, ctx.Err() // a look that is cut short has rows, which can't be read
}

// readPointers returns all that is promoted.
func (r *Reading) readPointers(ctx context.Context, s *repo.Snapshot) (pointers []contract.Pointer) {
	targets, err := s.KnownTargets(ctx)
	r.miss(err)
	heads, errs := s.Heads(ctx, targets...)
	for i, head := range heads {
		if r.miss(errs[i]); errs[i] == nil && !head.PromotedAt.IsZero() {
			pointers = append(pointers, head.Pointer)
		}
	}
	return pointers
}

// miss notes that a promote or its rollout can't be read, if there is an error. Then nobody can say that all is well.
func (r *Reading) miss(err error) {
	r.incomplete = r.incomplete || err != nil
	r.advise(err)
}

func (r *Reading) advise(err error) {
	if err != nil && !slices.Contains(r.advice, err.Error()) {
		r.advice = append(r.advice, err.Error())
	}
}

// Stale returns the same reading, which says why there is no newer one.
func (r Reading) Stale(why error) *Reading {
	r.stale = why.Error()
	r.Survey = status.Survey{Deployment: r.Survey.Deployment, Store: r.Survey.Store, At: time.Now(), Err: why}
	return &r
}

// WhyStale says why there is no newer reading; "" if this one is new.
func (r *Reading) WhyStale() string { return r.stale }

func notFound(format string, args ...any) error {
	return &change.Problem{Code: change.NotFound, Message: fmt.Sprintf(format, args...)}
}

// Boxes says how many boxes there are: "1 box", "1,204 boxes".
func Boxes(n int) string {
	if n == 1 {
		return "1 box"
	}
	return fmt.Sprint(humanize.Comma(int64(n)), " boxes")
}
