package decide

import (
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// An Errand is a promote that fetch brings to root, and how far it is with it.
// The zero value: there is none.
type Errand struct {
	contract.Tuple
	Waits    reason.Code   // for what
	Since    time.Time     // when it began to wait for its part of the spread
	Until    time.Time     // when root is asked again, or what failed is tried again; zero: at once
	World    string        // when it was last brought; what failed is tried at once when this changes
	Cause    reason.Text   // why it was last put off, until that is over
	Failures int           // downloads in a row that brought next to nothing
	InVain   bool          // root was asked, and has not answered in time
	Answered contract.Time // of root's last result that was taken into account
	Verdicts int           // the number of verify's last verdict that was
}

// Facts are what fetch has read when it decides how an errand goes on.
type Facts struct {
	Action  Action // what the pointer means
	Promote contract.Tuple
	Offset  time.Duration // this box's part of the spread
	Result  *contract.Result
	Verdict *contract.Verdict
	World   string // a fingerprint of what a promote that was put off may wait for
}

// A Step is what fetch does next.
type Step string

// The steps.
const (
	Stay    Step = "stay"    // nothing, until the next look
	Bring   Step = "bring"   // download what is not here, then ask root
	Ask     Step = "ask"     // ask root, through verify
	Discard Step = "discard" // throw away what was downloaded: it is no good, or root has all of it
	Settle  Step = "settle"  // it has ended: tidy up
)

// AskAgain is how long root may take before it is asked again.
const AskAgain = time.Minute

// Next decides how an errand goes on.
func (e Errand) Next(f Facts, now time.Time) (Errand, Step) {
	switch f.Action {
	case Nothing, Ignore:
		if e.Waits == "" {
			return e, Stay
		}
		return e, Settle
	case Wait:
		return e, Stay
	}
	if !e.Tuple.Equal(f.Promote) {
		e = Errand{Tuple: f.Promote, Waits: reason.Spread, Since: now}
	}
	if r := f.Result; r != nil && !r.At.Equal(e.Answered.Time) {
		e.Answered, e.InVain = r.At, false
		switch {
		case r.Tuple.Equal(e.Tuple) && r.Outcome != outcome.Applied && r.Outcome != outcome.Noted:
			e = e.PutOff(r.Attempt, r.Reason, now)
			if r.Reason.Code() == reason.Held || r.Reason.Code() == reason.Window {
				e.Until = now.Add(MaxRetry) // trying does not help: the world changes once it may roll
				return e, Discard
			}
		case e.Waits == reason.Asked: // it was busy with another promote, and is free again
			e.Until = time.Time{}
		}
	}
	if v := f.Verdict; v != nil && v.Verdict != contract.VerdictGood && v.Version == e.Version &&
		v.PromotedAt.Equal(e.PromotedAt.Time) && v.Attempt != e.Verdicts {
		e.Verdicts, e.InVain = v.Attempt, false
		e = e.PutOff(v.Attempt, v.Reason, now)
		// Whoever was verify for a moment could have written any number.
		if most := now.Add(max(FirstRetry, now.Sub(e.Since))); e.Until.After(most) {
			e.Until = most
		}
		if v.Verdict == contract.VerdictBad {
			return e, Discard
		}
	}
	switch {
	case e.Waits == reason.Spread && f.Action == Update && now.Sub(e.Since) < f.Offset,
		e.Waits == reason.Asked && now.Before(e.Until),
		e.Waits == reason.Retrying && now.Before(e.Until) && f.World == e.World:
		return e, Stay
	}
	e.InVain = e.InVain || e.Waits == reason.Asked && !e.Until.IsZero()
	e.World = f.World // now, and not when it has failed: what it waits for may come meanwhile
	if f.Action == Noop {
		return e, Ask
	}
	e.Waits = reason.Downloading
	return e, Bring
}

// PutOff is an errand that did not succeed, after so many attempts.
func (e Errand) PutOff(attempts int, cause reason.Text, now time.Time) Errand {
	e.Waits, e.Until, e.Cause = reason.Retrying, now.Add(Backoff(attempts)), cause
	return e
}
