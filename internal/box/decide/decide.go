// Package decide holds the decisions of a box: pure functions from what was
// read to what is to be done. It does no I/O.
package decide

import (
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// An Action is what a promote means to a box.
type Action string

// The actions.
const (
	Nothing Action = "nothing" // it has ended here, or it is not for this box
	Ignore  Action = "ignore"  // older than what root has verified, or of a channel that was left
	Wait    Action = "wait"    // root is at work on it, or the store has yet to show root what it showed fetch
	Noop    Action = "no-op"   // the box runs it already; root is to record that
	Mend    Action = "mend"    // the good set is damaged, and In.Good has what it is made from
	Update  Action = "update"  // the box is to run it
)

// In is what a box knows when it decides. What is not there is nil.
type In struct {
	Pointer  *contract.Pointer // checked by trust, for the box's channel
	Platform contract.Platform
	Ahead    bool // the trust that checked Pointer is newer than root's

	Channel contract.Channel // that the box follows
	Config  contract.Digest  // of the component's .conf
	Seen    *contract.Seen
	Applied *contract.Applied
	Result  *contract.Result
	Journal *contract.Journal
	Damaged bool            // the good set is, on the disk
	Trial   *contract.Trial // of the pipeline's own last update
}

// Pointer decides whether root is to be asked, and what for. fetch and verify go
// by it. It says why in a few words.
func Pointer(in In) (Action, string) {
	if in.Pointer == nil {
		return Nothing, "no pointer"
	}
	target, ok := in.target()
	if !ok {
		return Nothing, "nothing for platform " + string(in.Platform)
	}
	action, why := Promote(in, target)
	_, mendable := in.Good()
	switch {
	case action == Ignore:
	case in.Damaged && mendable: // also while a roll is open, which can't go back without it
		return Mend, "the good set is damaged"
	case in.Journal != nil && in.Journal.Target.Equal(target.Tuple):
		return Wait, "root is at work on it"
	case action == Nothing && in.Ahead:
		return Noop, why + "; root needs a newer trust document"
	}
	return action, why
}

// Request decides what root does for a hint. The pointer and the records are root's
// own. The hint says only which release of the pointer is meant.
func Request(in In, hint contract.Hint) (Action, string) {
	p := in.Pointer
	target, _ := in.target()
	good, mendable := in.Good()
	switch {
	case hint.PromotedAt.After(p.PromotedAt.Time):
		return Wait, fmt.Sprintf("the store shows root an older promote (%s) than it showed fetch (%s): a replica lags",
			p.PromotedAt, hint.PromotedAt)
	case p.PromotedAt.Before(Watermark(in.Seen, p.Channel).Time):
		return Ignore, fmt.Sprintf("the promote of %s is older than what root has verified on channel %s", p.PromotedAt,
			p.Channel)
	case hint.PromotedAt.Before(p.PromotedAt.Time):
		return Nothing, string(reason.Of(reason.StaleHint, "the channel has moved on").Text())
	case in.Damaged && mendable && hint.Version == good.Version:
		return Mend, "the good set is damaged"
	case hint.Version != target.Version:
		return Nothing, string(reason.Of(reason.StaleHint, "the pointer names another version").Text())
	}
	return Promote(in, target)
}

// Promote decides what one promote means to this box. It is the one answer to "is
// this promote done?": fetch, verify and stage have it through Pointer and Request,
// apply asks it of what is staged.
func Promote(in In, target contract.Build) (Action, string) {
	watermark := Watermark(in.Seen, target.Channel)
	ended := in.Result != nil && in.Result.Tuple.Equal(target.Tuple)
	switch {
	case target.Channel != in.Channel:
		return Ignore, fmt.Sprintf("it is for channel %s, the box follows %s", target.Channel, in.Channel)
	case target.PromotedAt.Before(watermark.Time):
		return Ignore, "a newer promote has been seen"
	case ended && in.Applied == nil && (in.Result.Outcome == outcome.Applied || in.Result.Outcome == outcome.Noted):
		return Update, "the build that it installed is missing"
	case ended && in.Result.Terminal(in.Config) && in.Result.Values == target.Values:
		return Nothing, "ended here as " + string(in.Result.Outcome)
	case in.Applied == nil || !in.Applied.SameFiles(target): // its values are a matter of Revalue
		return Update, "differs from the running build"
	case target.PromotedAt.After(watermark.Time):
		return Noop, "runs already; the watermark must advance"
	case in.Trial != nil && in.Trial.Version == target.Version:
		return Noop, "runs already, and must prove that it can complete a request"
	case in.Applied.Tuple.Equal(target.Tuple), ended && in.Result.Outcome == outcome.Noted:
		return Nothing, "runs already"
	}
	return Noop, "runs already; that must be recorded"
}

// Revalue decides whether the good build is to get the values that are promoted for it now. Only
// apply asks: it has the manifest, which declares them.
func Revalue(in In, values contract.Digest) (Action, string) {
	switch {
	case in.Applied == nil:
		return Nothing, "nothing runs"
	case in.Applied.Values == values:
		return Nothing, "runs with the values that are promoted"
	case in.Result != nil && in.Result.Unfit != nil && in.Result.Unfit.Values == values &&
		in.Result.Unfit.Terminal(in.Config):
		return Nothing, "does not work with the values that are promoted"
	}
	return Update, "runs with values that differ from the promoted ones"
}

// target is the build that the pointer is for. Its values are known to apply alone. To the others
// they are those with which the promote has ended: it is apply that tries it with new ones.
func (in In) target() (contract.Build, bool) {
	artifact, ok := in.Pointer.Payload.Current.For(in.Platform)
	b := contract.Build{Tuple: in.Pointer.Tuple(), ManifestSHA256: artifact.ManifestSHA256}
	if in.Result != nil {
		b.Values = in.Result.Values
	}
	return b, ok
}

// Good returns the release of the build that is good here, if the pointer has it:
// as its current one, or in its history.
func (in In) Good() (contract.Release, bool) {
	if in.Pointer == nil || in.Applied == nil {
		return contract.Release{}, false
	}
	for _, r := range append([]contract.Release{in.Pointer.Payload.Current}, in.Pointer.Payload.History...) {
		if a, ok := r.For(in.Platform); ok && r.Version == in.Applied.Version &&
			a.ManifestSHA256 == in.Applied.ManifestSHA256 {
			return r, true
		}
	}
	return contract.Release{}, false
}

// Release returns the release that an action is about.
func (in In) Release(a Action) contract.Release {
	if good, ok := in.Good(); ok && a == Mend {
		return good
	}
	return in.Pointer.Payload.Current
}

// Conclude returns what result.json says after a promote has ended, given what it said
// before. Attempts are counted by kind: what was deferred before takes no try from
// what is interrupted.
func Conclude(last *contract.Result, r contract.Result) contract.Result {
	r.Attempt = Attempt(last, r.Tuple, r.Outcome)
	if last != nil && r.Outcome != outcome.Applied && r.Outcome != outcome.Removed { // the same build is good
		r.Unfit = last.Unfit
	}
	if last == nil {
		return r
	}
	if !last.Tuple.Equal(r.Tuple) {
		before := last.Endings()
		r.Before = before[:min(len(before), contract.MaxBefore)]
		return r
	}
	r.Before = last.Before
	switch {
	// It was asked for again: to prove a self-update, or after the trust has moved.
	// Nobody promoted, so that it was applied stays what is told.
	case last.Outcome == outcome.Applied && r.Outcome == outcome.Noted:
		return *last
	// A roll that was cut, and then waits for something, is still the one that was cut
	// so often: a build that takes the machine down with it would be tried for ever if a
	// deferral forgot that.
	case last.Outcome == outcome.RolledBack && r.Outcome == outcome.Deferred && !wantedAgain(*last, r):
		r.Outcome, r.Attempt = last.Outcome, last.Attempt
		r.Reason = contract.Clip(reason.List{last.Reason.First(), r.Reason.First()}.Text())
	// The next failure will be attempt 1 again. That it is no new one must stay known, or new values get the blame.
	case last.Outcome == outcome.RolledBack && r.Outcome == outcome.Deferred:
		others := slices.DeleteFunc(slices.Clone(last.Before), func(e contract.Ended) bool { return e.Equal(r.Tuple) })
		r.Before = slices.Insert(others[:min(len(others), contract.MaxBefore-1)], 0, last.Ended())
	}
	return r
}

// wantedAgain reports whether a promote that had ended for good waits for a new try, say with other values. Then it
// must not look ended. With the same values, tries that are used up stay so.
func wantedAgain(last, deferral contract.Result) bool {
	usedUp := last.Reason.Code().Entry().Retry == reason.RetryLimited && last.Values == deferral.Values
	return last.Terminal(deferral.Config) && !usedUp
}

// Revalued returns what result.json says after the good build was to get other values, given what
// it said before. How the last promote ended is still told.
func Revalued(last *contract.Result, r contract.Result) contract.Result {
	if last == nil { // it was lost
		last = &contract.Result{Schema: r.Schema, Tuple: r.Tuple, Outcome: outcome.Applied, Attempt: 1, Config: r.Config,
			At: r.At, DownMS: -1}
	}
	out, before := *last, last.Unfit
	if out.Unfit = nil; r.Outcome == outcome.Applied {
		if out.Outcome == outcome.Applied && out.Version == r.Version { // what is to be said of it may have changed
			out.Reason = r.Reason
		}
		return out
	}
	if before != nil && before.Values != r.Values {
		before = nil
	}
	r = Conclude(before, r)
	out.Unfit = &r
	return out
}

// Attempt is the number that the next result of a promote bears, if it has this
// outcome.
func Attempt(last *contract.Result, t contract.Tuple, o outcome.Outcome) int {
	if last != nil && last.Tuple.Equal(t) && last.Outcome == o {
		return last.Attempt + 1
	}
	return 1
}

// Floor stands in for a seen.json that is not there: the newest promote that any
// other record knows of, never "first pointer". Who vouched for it is not known, so
// it counts until the trust moves on from document number.
func Floor(number int, known ...contract.Tuple) contract.Seen {
	seen := contract.Seen{Schema: contract.One, Channels: map[contract.Channel]contract.Water{}}
	for _, t := range known {
		if t.PromotedAt.After(seen.Channels[t.Channel].PromotedAt.Time) {
			seen.Channels[t.Channel] = contract.Water{PromotedAt: t.PromotedAt,
				Vouched: contract.Vouched{Trust: number, KeyIDs: []string{}}}
		}
	}
	return seen
}

// Watermark is the newest promote that root has verified on a channel; the
// zero time if there is none.
func Watermark(seen *contract.Seen, ch contract.Channel) contract.Time {
	if seen == nil {
		return contract.Time{}
	}
	return seen.Channels[ch].PromotedAt
}

// MaxAhead is how far signed times may move a box past its own clock.
const MaxAhead = 7 * 24 * time.Hour

// Now is the time by which things expire. If the clock is behind a signed time that was seen, the
// clock is wrong, and the signed time counts. But whoever signs times must not be able to move a
// box at will, so it counts at most MaxAhead past the clock. This limit does not hold for a clock
// that shows a time before the build's own date.
func Now(clock, built time.Time, signed ...contract.Time) contract.Time {
	floor := clock
	if floor.Before(built) {
		floor = built
	}
	for _, t := range signed {
		if t.After(floor) {
			floor = t.Time
		}
	}
	if most := clock.Add(MaxAhead); floor.After(most) && !clock.Before(built) {
		floor = most
	}
	return contract.At(floor)
}

// Back-off of what is tried again.
const (
	FirstRetry = 5 * time.Second
	MaxRetry   = time.Hour
)

// Backoff is how long to wait after so many attempts: doubled each time, with
// a cap.
func Backoff(attempts int) time.Duration {
	d := FirstRetry
	for range attempts - 1 {
		if d *= 2; d >= MaxRetry {
			return MaxRetry
		}
	}
	return d
}

// Rest is how long root leaves a promote alone after it got other bytes than were signed.
// verify could otherwise have it copy a bad tree again and again. It holds up no honest
// retry: fetch waits as long, from when it reads the result.
func Rest(last *contract.Result, t contract.Tuple, now time.Time) time.Duration {
	if last == nil || !last.Tuple.Equal(t) || now.Before(last.At.Time) || // the clock has moved
		last.Reason.Code() != reason.DigestMismatch && last.Reason.Code() != reason.StaleHint {
		return 0
	}
	return max(0, Backoff(last.Attempt)-now.Sub(last.At.Time))
}
