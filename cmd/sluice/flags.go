package main

import (
	"encoding"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
)

// A list is a flag that may be given more than once.
type list []string

func (l *list) String() string { return strings.Join(*l, ",") }

func (l *list) Set(s string) error { *l = append(*l, s); return nil }

// A name is a flag that contract reads.
type name struct{ encoding.TextUnmarshaler }

func (name) String() string       { return "" } // the usage text tells the default
func (n name) Set(s string) error { return n.UnmarshalText([]byte(s)) }

// appendParsed returns the function of a flag that may be repeated, and whose values contract reads.
func appendParsed[T any, P interface {
	*T
	encoding.TextUnmarshaler
}](to *[]T) func(string) error {
	return func(text string) error {
		var value T
		err := P(&value).UnmarshalText([]byte(text))
		*to = append(*to, value)
		return err
	}
}

// A life is a flag with a duration. It is nil if it is not given.
type life struct{ *time.Duration }

func (l *life) String() string { return "" }

func (l *life) Set(s string) error {
	d, err := phrase.ParseDuration(s)
	if err != nil {
		return err
	}
	if d < 0 || d > maxLife {
		return fmt.Errorf("%q must be a time from 0s to %dd", s, maxLife/phrase.Day)
	}
	l.Duration = &d
	return nil
}

// maxLife is the longest lifetime of a signed document.
const maxLife = 20 * 365 * phrase.Day

// given reports whether somebody has set a flag.
func given(set *flag.FlagSet, name string) (is bool) {
	set.Visit(func(f *flag.Flag) { is = is || f.Name == name })
	return is
}

// warnUnused tells of the flags that somebody has typed in vain. when ends the sentence "-flag has no effect".
func warnUnused(set *flag.FlagSet, when string, names ...string) {
	for _, name := range names {
		if program.Typed(set, name) {
			program.Eprintf("warning: -%s has no effect %s\n", name, when)
		}
	}
}

// isRepeatable reports whether each value of a flag counts.
func (c command) isRepeatable(name string) bool {
	return slices.Contains([]string{"file", "key", "platform"}, name) || name == "only" && c.path == "token"
}

// warnOverridden tells of flags that are typed with different values. That is no error: a script may append a flag to
// override its own default. Through a console, the user's own command has said it.
func (c command) warnOverridden() {
	c.set.Visit(func(f *flag.Flag) {
		values := slices.Compact(slices.Clone(program.Given(f)))
		if len(values) > 1 && program.Typed(c.set, f.Name) && !c.isRepeatable(f.Name) && consoleJob() == nil {
			program.Eprintf("warning: -%s is given more than once, and only the last one counts\n", f.Name)
		}
	})
}

// component returns the component of the operands, "" if there is none.
func component(args []string) (contract.Component, error) {
	if len(args) == 0 {
		return "", nil
	}
	if len(args) > 1 {
		return "", outcome.Usage("unexpected argument %q", args[1])
	}
	if strings.HasSuffix(args[0], bundle.Suffix) {
		return "", outcome.Usage("%q is a bundle: name it with -file", args[0])
	}
	c, err := contract.Parse[contract.Component](args[0])
	if err != nil {
		return c, &outcome.UsageError{Err: err}
	}
	return c, nil
}

// labelOperand reads the name of a box or a user.
func labelOperand(operand string) (contract.Label, error) {
	label, err := contract.Parse[contract.Label](operand)
	if err != nil {
		return "", &outcome.UsageError{Err: err}
	}
	return label, nil
}
