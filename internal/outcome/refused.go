package outcome

import (
	"errors"
)

// IsRefused reports whether an error is a refusal, which another try does not change.
func IsRefused(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Outcome == Refused
}
