package outcome

import (
	"errors"
	"fmt"
)

// An Input is a part of an operator's request, whichever flag, operand or field of a form it came from.
type Input string

// The inputs that an error can be about.
const (
	NoInput        Input = ""
	InputComponent Input = "component"
	InputChannel   Input = "channel"
	InputFrom      Input = "from"
	InputTo        Input = "to"
	InputWithData  Input = "with_data"
	InputNow       Input = "now"
	InputBundles   Input = "uploads"
	InputWaves     Input = "waves"
	InputBake      Input = "bake"
	InputBox       Input = "box"
	InputName      Input = "name"
	InputValue     Input = "value"
)

// An Explained is an error with what somebody needs to know who has no command line. It reads as its cause does.
type Explained struct {
	Err   error
	Input Input  // that is wrong; NoInput: the request is right, and the deployment is in no state for it
	Plain string // says the same as Err, and names neither flags nor commands
}

func (e *Explained) Error() string { return e.Err.Error() }
func (e *Explained) Unwrap() error { return e.Err }

// Explain returns an Explained.
func Explain(err error, input Input, format string, args ...any) error {
	return &Explained{Err: err, Input: input, Plain: fmt.Sprintf(format, args...)}
}

// About returns an error that says which input is wrong; nil for nil.
func About(input Input, err error) error {
	if err == nil {
		return nil
	}
	plain := ReasonOf(err, "").Detail
	var inner *Explained
	if errors.As(err, &inner) {
		plain = inner.Plain
	}
	return &Explained{Err: err, Input: input, Plain: plain}
}
