package notify

import (
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/reason"
)

// A subject is what can be in trouble: a component of a box, the box as a whole (no component), or the store (the
// zero value).
type subject struct {
	label     string
	component contract.Component
}

// An episode is the trouble of one subject, as far as it was told. It damps flapping: the more often a subject was told
// of, the longer its trouble is treated as ongoing. So nothing is held back after "all is well", and a subject that
// flaps or lies delays only its own events.
type episode struct {
	told   contract.Time // last
	times  int           // how often it was told of
	calm   contract.Time // since when it needs nobody; zero while it does
	causes []reason.Code // told, and not over
}

// Flap damping.
const (
	flappingAt   = 3 // times
	firstDamping = 15 * time.Minute
	maxDamping   = 8 * time.Hour
	forgetAfter  = 24 * time.Hour // of calm
)

// relapse takes the place of the causes of a flapping subject whose trouble has come back. That is told again if it is
// still there once the damping has passed: otherwise an outage for good would pass for one more flap.
const relapse reason.Code = "relapse"

// damping returns how long a subject must be calm for its trouble to be over, and how long its next cause waits.
func (e episode) damping() time.Duration {
	if e.times < flappingAt {
		return 0
	}
	d := firstDamping
	for n := flappingAt; n < e.times && d < maxDamping; n++ {
		d *= 2
	}
	return min(d, maxDamping)
}

// within reports whether less than d has passed since a time. One in the future is from a clock that was wrong, and
// must not hold anything back.
func within(d time.Duration, since, now contract.Time) bool {
	passed := now.Sub(since.Time)
	return passed >= 0 && passed < d
}

// open reports whether a trouble was told, and is not over.
func (e episode) open() bool { return len(e.causes) > 0 }

// observe returns an episode after a look at its subject, which needs a person for these causes.
func (e episode) observe(causes []reason.Code, now contract.Time) episode {
	since := e.told
	if len(causes) > 0 {
		if e.open() && !e.calm.IsZero() {
			e.causes = []reason.Code{relapse}
		}
		e.calm = contract.Time{}
	} else {
		if e.calm.IsZero() {
			e.calm = now
		}
		since = e.calm
	}
	if !within(e.damping(), since, now) {
		e.causes = slices.DeleteFunc(slices.Clone(e.causes), func(c reason.Code) bool { return !slices.Contains(causes, c) })
	}
	return e
}

// forgotten reports whether a subject has been calm for so long that its damping is reset.
func (e episode) forgotten(now contract.Time) bool {
	return !e.open() && !e.calm.IsZero() && !within(forgetAfter, e.calm, now)
}

// due reports whether a cause is to be told now.
func (e episode) due(cause reason.Code, now contract.Time) bool {
	return !slices.Contains(e.causes, cause) && !(e.open() && within(e.damping(), e.told, now))
}

// tell returns an episode after some causes were told.
func (e episode) tell(causes []reason.Code, now contract.Time) episode {
	return episode{told: now, times: e.times + 1, causes: slices.Concat(e.causes, causes)}
}
