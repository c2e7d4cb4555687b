package status

import (
	"errors"
	"time"

	"sluice/internal/contract"
)

// A Heartbeat is a heartbeat from the store, or the reason why it can't be read.
type Heartbeat struct {
	Box contract.Label
	contract.Heartbeat
	Accepted contract.AcceptedBox // the zero value: no operator has accepted it
	Written  time.Time            // by this machine's clock; zero if the store does not tell
	Err      error

	SetupDue time.Time // when it is to begin with a new setup at the latest; zero if there is none
}

// Age returns how old a heartbeat is, and how far the clock of its box is ahead. The box's own time is used only if the
// store tells none: a clock that is wrong must not make a silent box look alive, nor the other way round.
func (b Heartbeat) Age(now time.Time) (age, ahead time.Duration) {
	if b.Written.IsZero() {
		age = now.Sub(b.At.Time)
		return max(age, 0), max(-age, 0)
	}
	return max(now.Sub(b.Written), 0), b.At.Sub(b.Written)
}

// ErrSilent is the error of an accepted box without a heartbeat.
var ErrSilent = errors.New("it was accepted, and has no heartbeat in the store")
