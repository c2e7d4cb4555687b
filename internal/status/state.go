package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/reason"
)

// MaxSkew is how far an operator's clock may be off the store's. Boxes order promotes
// by their times.
const MaxSkew = 5 * time.Minute

// A State is the one state that a component of a box is in.
type State string

// The states.
const (
	Current        State = "current"
	Waiting        State = "waiting"
	Rolling        State = "rolling"
	Held           State = "held"
	Behind         State = "behind"
	Ahead          State = "ahead"
	Refused        State = "refused"
	RolledBack     State = "rolled-back"
	RollbackFailed State = "rollback-failed"
	Silent         State = "silent"
	Unreadable     State = "unreadable"
	Cloned         State = "cloned" // another machine reports under its name

	// Something of the good build is not as it was made.
	Down    State = "down"
	Looping State = "looping"
	Drifted State = "drifted"
	Changed State = "changed"
)

// Times after which a box needs attention.
const (
	SilentAfter = contract.SilentAfter
	LateAfter   = 10 * time.Minute // still on the old version after a promote

	SlowAfter = time.Duration(contract.MaxGate) + 5*time.Minute // still installing a release
)

// storeTick is how exactly a store tells when a heartbeat was written: HTTP dates are whole seconds.
const storeTick = time.Second

// An observation is what a heartbeat says of one component, beside what is promoted for it.
type observation struct {
	contract.ComponentStatus
	pointer *contract.Pointer // nil: nothing is promoted
	now     time.Time
	age     time.Duration // of the heartbeat
	due     time.Time     // when the box could begin, at the latest
	drift   drift
}

// newRow returns the state of one component of a box, with all of its reasons. It does no I/O.
func newRow(beat Heartbeat, name contract.Component, c contract.ComponentStatus, p *contract.Pointer,
	now time.Time) Row {
	age, ahead := beat.Age(now)
	if c.Result != nil && c.Result.Reason.Confined() != c.Result.Reason { // rare, and rows are many
		c.Result = editResult(c.Result, confined)
	}
	o := observation{ComponentStatus: c, pointer: p, now: now, age: age, drift: driftOf(c)}
	r := Row{
		Label: string(beat.Label), Fleet: beat.Fleet, Platform: string(beat.Platform), Speaks: beat.Speaks,
		Component: string(name), Channel: c.Channel, Running: c.Running, Downloaded: c.Downloaded,
		AgeS: int64(age / time.Second), ReportedAt: beat.At, Held: c.Held,
		New: beat.Accepted.At.IsZero(), AcceptedAt: beat.Accepted.At, AcceptedKind: beat.Accepted.Kind,
		Kind:  contract.Channel(beat.Components[layout.Box].Channel),
		ended: o.ended(), ValuesUntried: o.untried(), triesNext: o.waits().Has(reason.NewValues),
		downSince: o.drift.downSince, Nodes: o.drift.nodes,
	}
	r.goesNext = c.Gone && !c.Held && c.Pending == "" && r.Revives() // older pipelines don't say what a removal waits for
	if p != nil {
		r.Target = string(p.Payload.Current.Version)
		r.promoted = p.PromotedAt
		r.Pointer = p
		if !p.Payload.ExpiresAt.IsZero() {
			r.ExpiresAt = p.Payload.ExpiresAt.String()
		}
		o.due = LastTurn(p)
		// A box that has just been given the component, or values for it, is not late for a promote of last month.
		if given := setupTime(beat, now); name != layout.Box && given.After(o.due) && (c.Running == "" || o.untried()) {
			o.due = given
		}
	}
	if c.Journal != nil {
		j := *c.Journal // the next look may use the heartbeat again
		if !j.StartedAt.IsZero() {
			j.StartedAt = contract.At(j.StartedAt.Add(-ahead)) // by our clock
		}
		o.Journal = &j
		r.WaitsFor = j.Services()
	}
	state, reasons := o.describe()
	r.Late = o.late(state, reasons, ahead)
	if state != Silent {
		state, reasons = ofBox(beat, p, ahead, state, reasons)
	}
	r.State = state
	r.Reason = reasons.Text()
	if result := c.Result; result != nil {
		r.Outcome = string(result.Outcome)
		r.Endings = result.Endings()
		r.RejectedValues = result.Unfit
		r.attempt = result.Attempt
		r.began = result.Began()
		r.retries = r.State == RolledBack && !result.Terminal(result.Config)
		r.blameless = r.GaveUp() && !result.Reason.Code().Blames()
		if r.ended { // which a box still knows after a reboot
			r.Downloaded = cmp.Or(result.Downloaded, r.Downloaded)
		}
	}
	return r
}

// LastTurn returns when the last box begins with a promote.
func LastTurn(p *contract.Pointer) time.Time {
	return p.PromotedAt.Add(time.Duration(p.Payload.Spread))
}

// setupTime returns when the box has taken its setup, or is to take a new one; the zero time if that is not known.
func setupTime(b Heartbeat, now time.Time) time.Time {
	result := b.Components[layout.Box].Result
	if !b.SetupDue.IsZero() || result == nil {
		return b.SetupDue
	}
	_, ahead := b.Age(now)
	if taken := result.At.Add(-ahead); taken.Before(now.Add(MaxSkew)) { // a box must not put off its own deadline
		return taken
	}
	return time.Time{}
}

// ofBox adds what is wrong with the box as a whole, or between it and a pointer.
func ofBox(beat Heartbeat, p *contract.Pointer, ahead time.Duration, state State,
	reasons reason.List) (State, reason.List) {
	if p != nil && (state == Waiting || state == Behind) {
		if _, there := p.Payload.Current.For(beat.Platform); !there {
			state = Behind
			reasons = reason.List{reason.Of(reason.NoArtifact, "%s has nothing for platform %s", p.Payload.Current.Version,
				beat.Platform)}
		}
	}
	if beat.Twin != "" { // what one of them says is not true of the other
		state = Cloned
		reasons = reason.List{reason.Of(reason.Twin, "another machine reports under this name")}
	}
	if p != nil && beat.Speaks.Check(contract.PointerLadder, p.Payload.Schema) != nil {
		state = Unreadable
		reasons = reason.List{reason.Of(reason.UpgradeNeeded, "needs a newer sluice: the box reads pointer %v, but this is "+
			"%s: update component sluice there", beat.Speaks[contract.PointerLadder], p.Payload.Schema)}
	}
	if ahead.Abs() > MaxSkew { // first, because it may be the cause of the rest
		reasons = slices.Insert(reasons, 0, reason.Of(reason.Clock, "its clock is %s", apart(ahead)))
	}
	return state, reasons
}

// ended reports whether the box has a result for the current promote.
func (o observation) ended() bool {
	return o.pointer != nil && o.Result != nil && o.Result.Tuple.Equal(o.pointer.Tuple())
}

// runsTarget reports whether the good build is of the release that is promoted.
func (o observation) runsTarget() bool {
	return o.pointer != nil && o.Running == string(o.pointer.Payload.Current.Version)
}

// onTrial reports whether a self-update may still be taken back.
func (o observation) onTrial() bool {
	return o.Trial != nil && string(o.Trial.Version) == o.Running && !o.Held
}

// untried reports whether the component waits for the values that are promoted for it now.
func (o observation) untried() bool {
	waits := o.waits()
	// Of a box that has a release to install, window and hold are about that.
	return waits.Has(reason.NewValues) || waits.Has(reason.Window, reason.Held) && (o.runsTarget() || o.gaveUp() != "")
}

// oldValues says why the component keeps its old values. One that is to be removed has no new ones, and while
// others wait for their turn, the result is about values that nobody wants any more.
func (o observation) oldValues() reason.Reason {
	if o.Gone || o.untried() {
		return reason.Reason{}
	}
	return o.Result.OldValues()
}

// describe returns the state and all reasons. First are those that need a person.
func (o observation) describe() (State, reason.List) {
	if o.age > SilentAfter {
		return Silent, reason.List{reason.Of(reason.Silent, "no heartbeat for %s", phrase.Short(o.age))}
	}
	state, reasons := o.state()
	others := slices.DeleteFunc(o.waits(), func(r reason.Reason) bool { return !r.Code.Lasts() })
	if old := o.oldValues(); old.Code != "" {
		others = append(others, old)
	}
	if state != Rolling { // which puts all of that right
		others = append(slices.Clone(o.drift.reasons), others...)
	}
	for _, r := range others {
		if !slices.Contains(reasons, r) {
			reasons = append(reasons, r)
		}
	}
	if o.gaveUp() == "" && state != Behind { // there, the first reason says why
		slices.SortStableFunc(reasons, func(a, b reason.Reason) int { return cmp.Compare(urgency(b), urgency(a)) })
	}
	for _, r := range o.Pending.List() { // last, whatever the state: it is never the cause of one
		if r.Code == reason.Postponed && o.Held {
			reasons = append(reasons, r)
		}
	}
	return state, reasons
}

// urgency orders reasons.
func urgency(r reason.Reason) int {
	if isFault(r) {
		return 1
	}
	return 0
}

// gaveUp returns the state of a box that has given the current promote up; otherwise "".
func (o observation) gaveUp() State {
	if !o.ended() {
		return ""
	}
	switch o.Result.Outcome {
	case outcome.RollbackFailed:
		return RollbackFailed
	case outcome.RolledBack:
		return RolledBack
	case outcome.Refused:
		return Refused
	}
	return ""
}

// state returns the one state that a component is in, and why.
func (o observation) state() (State, reason.List) {
	switch {
	case o.Journal != nil:
		return Rolling, reason.List{rolling(*o.Journal, o.now)}
	case o.Gone && o.Held:
		return Held, reason.List{reason.Of(reason.Held, "the box's owner has stopped updates, so it is not removed")}
	case o.Gone:
		return Waiting, o.cause(reason.Leaving)
	case o.gaveUp() != "":
		return o.gaveUp(), o.Result.Reason.List()
	case o.drift.state == Down || o.drift.state == Looping:
		return o.drift.state, o.drift.reasons
	case o.pointer == nil && !contract.Channel(o.Channel).Valid():
		return Behind, o.cause(reason.Configuration)
	case o.pointer == nil:
		return Waiting, reason.List{reason.Of(reason.NoPointer, "nothing is promoted on this channel")}
	case o.runsTarget():
		return o.onTarget()
	}
	return o.offTarget()
}

// onTarget is state for a component that has the promoted release, and no service of which is down.
func (o observation) onTarget() (State, reason.List) {
	waits := o.waits()
	oldValues := o.oldValues()
	switch {
	case waits.Has(reason.NoSpace):
		return Drifted, waits
	case o.Held && (o.untried() || oldValues.Code == reason.Held):
		return Held, reason.List{reason.Of(reason.Held, "the owner of this box has stopped updates, and new values wait")}
	case o.untried():
		return Waiting, waits
	case oldValues.Code.Severity() == reason.Pause:
		return Waiting, reason.List{oldValues}
	case o.onTrial():
		return Waiting, reason.List{{Code: reason.Trial}}
	}
	reasons := slices.Clone(o.drift.reasons)
	if oldValues.Code != "" {
		reasons = append(reasons, oldValues)
	}
	if o.Held {
		reasons = append(reasons, reason.Of(reason.Held, "the owner of this box has stopped updates and repairs"))
	}
	if r := o.Result; r != nil && r.Outcome == outcome.Applied && string(r.Version) == o.Running {
		reasons = append(reasons, r.Reason.List()...)
	}
	return cmp.Or(o.drift.state, Current), reasons
}

// offTarget is state for a component that has yet to install the promoted release.
func (o observation) offTarget() (State, reason.List) {
	p := o.pointer
	heard := o.now.Add(-o.age)
	switch {
	case o.Held:
		held := reason.Of(reason.Held, "the owner of this box has stopped updates")
		if o.ended() && o.Result.Reason.Code() == reason.Held {
			held.Detail += ", and " + string(o.Result.Version) + " is ready"
		}
		return Held, reason.List{held}
	case o.ended() && o.Result.Outcome == outcome.Deferred:
		return Waiting, o.Result.Reason.List()
	case o.Result != nil && o.Result.PromotedAt.After(p.PromotedAt.Time) && o.Result.Channel == p.Channel:
		return Ahead, reason.List{reason.Of(reason.Ahead, "it has seen a newer promote than the store shows")}
	case heard.Before(p.PromotedAt.Add(-storeTick)) && o.Target != string(p.Payload.Current.Version):
		// What it waits for belongs to an earlier promote.
		detail := "last seen " + phrase.When(heard, o.now) + ", has not seen it"
		if o.now.Sub(p.PromotedAt.Time) > LateAfter {
			return Behind, reason.List{{Code: reason.Behind, Detail: detail}}
		}
		return Waiting, reason.List{{Code: reason.Unseen, Detail: detail}}
	case o.now.Sub(o.due) > LateAfter && !awaitsTurn(o.waits()):
		return Behind, o.cause(reason.Behind)
	}
	return Waiting, o.cause(reason.Unseen)
}

// late reports whether a component has waited for too long, or for what does not come by itself. ahead is how far the
// box's clock is.
func (o observation) late(state State, reasons reason.List, ahead time.Duration) bool {
	if old := o.oldValues(); old.Code.Severity() == reason.Obstacle && state != Rolling {
		return true // the box looks at those values again only once an hour
	}
	switch {
	case state != Waiting || o.pointer == nil || awaitsTurn(reasons):
		return false
	case o.runsTarget() && o.onTrial():
		return time.Duration(o.Trial.UptimeS)*time.Second > LateAfter
	case o.runsTarget() && reasons.Has(reason.Starting):
		return !o.drift.startingSince.IsZero() && o.now.Add(ahead).Sub(o.drift.startingSince.Time) > SlowAfter
	}
	return o.now.Sub(o.due) > LateAfter
}

// waits returns what fetch says that the component waits for, except what only repeats the last result, and the end of
// a hold.
func (o observation) waits() reason.List {
	return slices.DeleteFunc(o.Pending.List(), func(r reason.Reason) bool {
		return r.Code == reason.Postponed || o.Result != nil && !o.Gone && o.Result.Reason.Repeats(r)
	})
}

// cause returns why a box has not begun: the reason of its verify, or else its own.
func (o observation) cause(otherwise reason.Code) reason.List {
	reasons := o.waits()
	if f := o.Front; f != nil && f.Verdict != contract.VerdictGood && o.Pending != "" &&
		(o.Result == nil || f.PromotedAt.After(o.Result.PromotedAt.Time)) &&
		(o.pointer == nil || !f.PromotedAt.Before(o.pointer.PromotedAt.Time)) {
		reasons = f.Reason.List()
		otherwise = reason.Verify
	}
	if len(reasons) == 0 {
		return reason.List{{Code: otherwise}}
	}
	reasons[0].Code = cmp.Or(reasons[0].Code, otherwise)
	return reasons
}

// apart says how far a clock is ahead.
func apart(ahead time.Duration) string {
	if ahead < 0 {
		return phrase.Short(-ahead) + " behind"
	}
	return phrase.Short(ahead) + " ahead"
}

// phases are those of a roll (package apply), in plain words.
var phases = map[string]string{"opening": "preparing", "converging": "installing", "gating": "proving itself",
	"gated": "finishing", "reverting": "going back", "reverted": "finishing", "removing": "removing it",
	"removed": "finishing"}

func phase(name string) string { return cmp.Or(phases[name], name) }

// rolling says how far an open roll has come, when it began, and what it waits for.
func rolling(j contract.JournalBrief, now time.Time) reason.Reason {
	r := reason.Reason{Code: reason.Rolling, Detail: phase(string(j.Phase))}
	age := j.Age(now)
	switch {
	case j.Stuck(now):
		r = reason.Of(reason.Stuck, "interrupted while %s", phase(j.Node))
	case j.Phase == contract.Cut:
		r = reason.Of(reason.Cut, "interrupted while %s", phase(j.Node))
	case age > SlowAfter:
		r.Code = reason.Slow
	}
	if age > 0 {
		r.Detail += ", begun " + phrase.Short(age) + " ago"
	}
	if units := j.Services(); len(units) > 0 {
		r.Detail += ", waits for " + strings.Join(units, " ")
	}
	return r
}

// TakesSetup reports whether a box is about to take the setup that a pointer promotes, or is taking it.
func TakesSetup(b Heartbeat, p *contract.Pointer, now time.Time) bool {
	age, _ := b.Age(now)
	seen := observation{ComponentStatus: b.Components[layout.Box], pointer: p, now: now, age: age, due: LastTurn(p)}
	state, _ := seen.describe()
	return state == Waiting && !awaitsTurn(seen.waits()) || state == Rolling
}
