// Package outcome has the ways in which things end: the outcomes of a promote on
// a box, and the exit statuses of all programs. It does no I/O.
package outcome

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"sluice/internal/reason"
)

// Stopped is the error of a command that somebody stopped (SIGINT, SIGTERM).
var Stopped error = stopped{}

type stopped struct{}

func (stopped) Error() string        { return "stopped" }
func (stopped) Is(target error) bool { return target == context.Canceled }

// An Outcome says how a promote ended on a box.
type Outcome string

// The outcomes.
const (
	Applied        Outcome = "applied"         // the box runs the new build
	Noted          Outcome = "noted"           // the box already ran this build; nothing was restarted
	Deferred       Outcome = "deferred"        // not now; the box tries again by itself
	Refused        Outcome = "refused"         // never, for this promote
	RolledBack     Outcome = "rolled-back"     // tried; the good build is back
	RollbackFailed Outcome = "rollback-failed" // tried; the good build is back and does not pass its gate either
	Removed        Outcome = "removed"         // nobody wants the component here any more, and it is gone
)

// Terminal reports whether a box must not try a promote again after this outcome.
// foreign-file is terminal only until the component's configuration changes. The
// caller must check that.
func Terminal(o Outcome, code reason.Code, attempt int) bool {
	return o == Refused || o == RollbackFailed || o == RolledBack && !code.TriedAgain(attempt)
}

// Exit statuses of all programs.
const (
	ExitDone     = 0  // done, or nothing to do
	ExitFailed   = 1  // failed, refused or rolled back
	ExitUsage    = 2  // the command line is wrong
	ExitDeferred = 69 // it may work later
	ExitConfig   = 78 // the configuration is wrong; waiting will not help
)

// An Error is an error with an outcome and a reason.
type Error struct {
	Outcome Outcome
	Code    reason.Code
	Err     error // what happened, to what, and what the reader can do
}

func (e *Error) Error() string { return string(e.Code) + ": " + e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Reason returns the reason that is recorded for the error.
func (e *Error) Reason() reason.Reason { return reason.Reason{Code: e.Code, Detail: e.Err.Error()} }

// CodeOf returns the code of the Error in err; "" if there is none.
func CodeOf(err error) reason.Code {
	var known *Error
	if errors.As(err, &known) {
		return known.Code
	}
	return ""
}

// ReasonOf returns the reason for any error. otherwise is the code for one that has none, and is neither the
// configuration's nor the disk's.
func ReasonOf(err error, otherwise reason.Code) reason.Reason {
	var known *Error
	var config *ConfigError
	switch {
	case errors.As(err, &known): // what wraps it belongs to the detail
		return reason.Reason{Code: known.Code, Detail: strings.Replace(err.Error(), known.Error(), known.Err.Error(), 1)}
	case errors.As(err, &config):
		return reason.Reason{Code: reason.Configuration, Detail: err.Error()}
	}
	return reason.Reason{Code: reason.OfDisk(err, otherwise), Detail: err.Error()}
}

// Defer returns an Error that says: not now.
func Defer(code reason.Code, format string, args ...any) error {
	return &Error{Deferred, code, fmt.Errorf(format, args...)}
}

// Refuse returns an Error that says: never, for this promote.
func Refuse(code reason.Code, format string, args ...any) error {
	return &Error{Refused, code, fmt.Errorf(format, args...)}
}

// Rollback returns an Error that says: tried, and it failed.
func Rollback(code reason.Code, format string, args ...any) error {
	return &Error{RolledBack, code, fmt.Errorf(format, args...)}
}

// A ConfigError is a wrong configuration. Waiting does not help.
type ConfigError struct{ Err error }

func (e *ConfigError) Error() string { return e.Err.Error() }
func (e *ConfigError) Unwrap() error { return e.Err }

// Config returns a ConfigError.
func Config(format string, args ...any) error { return &ConfigError{fmt.Errorf(format, args...)} }

// A UsageError is a wrong command line.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }
func (e *UsageError) Unwrap() error { return e.Err }

// Usage returns a UsageError.
func Usage(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

// A Guidance is the cause of a UsageError that names the command to run or to read next.
type Guidance struct{ Err error }

func (g *Guidance) Error() string { return g.Err.Error() }
func (g *Guidance) Unwrap() error { return g.Err }

// Guide returns a UsageError that names the command to run or to read next. Any other is shown with a pointer to
// the help.
func Guide(format string, args ...any) error {
	return &UsageError{&Guidance{fmt.Errorf(format, args...)}}
}

// A StatusError ends a program with an exit status of its own. Without a text, all is said already.
type StatusError struct {
	Status int
	Text   string
}

func (e *StatusError) Error() string { return e.Text }

// Exit returns the exit status of a program that ends with err.
func Exit(err error) int {
	var s *StatusError
	var e *Error
	var c *ConfigError
	var u *UsageError
	switch {
	case err == nil:
		return ExitDone
	case errors.As(err, &s):
		return s.Status
	case errors.As(err, &u):
		return ExitUsage
	case errors.As(err, &c):
		return ExitConfig
	case errors.As(err, &e):
		switch e.Outcome {
		case Applied, Noted:
			return ExitDone
		case Deferred:
			return ExitDeferred
		}
	}
	return ExitFailed
}
