package program

import (
	"errors"
	"flag"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/config"
	"sluice/internal/outcome"
)

// unfit is the value that a flag can't have. The libraries put many words around that error, and of
// numbers they only say "parse error".
type unfit struct {
	of   *ffcli.Command
	name string
	err  error
}

// watch notes into u the first value that a flag of the tree can't have.
func (u *unfit) watch(c *ffcli.Command, typed typedFlags) {
	c.FlagSet.VisitAll(func(f *flag.Flag) {
		if v, is := f.Value.(*commandLineValue); is && !v.decide(f, typed) { // it ignores its variable, so Given must too
			return
		}
		f.Value = &watched{Value: f.Value, is: unfit{c, f.Name, nil}, first: u, typed: typed[f]}
	})
	for _, s := range c.Subcommands {
		u.watch(s, typed)
	}
}

// usage returns the error for a person, given that of the library. Only of the environment does the
// library keep the cause as an error.
func (u *unfit) usage(err error) error {
	name := "-" + u.name
	if errors.Is(err, u.err) {
		name = config.Key(u.name)
	}
	return pointed(outcome.Usage("%s: %w", name, u.err), u.of)
}

// watched is the value of a flag.
type watched struct {
	flag.Value
	is    unfit // if it can't have a value
	first *unfit
	given []string
	typed bool
}

func (w *watched) Set(text string) error {
	err := w.Value.Set(text)
	w.given = append(w.given, text)
	if err != nil {
		err = config.Unfit(w.Value, text, err)
	}
	if w.first.err == nil && err != nil {
		*w.first = unfit{w.is.of, w.is.name, err}
	}
	return err
}

// IsBoolFlag is how package flag asks whether a flag can stand alone.
func (w *watched) IsBoolFlag() bool { return isSwitch(w.Value) }

// Given returns each text that a flag was set to, from the command line or the environment. A value can't always tell.
func Given(f *flag.Flag) []string {
	if w, is := f.Value.(*watched); is {
		return w.given
	}
	return nil
}

// Typed reports whether a flag stands on the command line. Only such a flag can contradict another, or be given in
// vain: a variable may be exported for other verbs.
func Typed(set *flag.FlagSet, name string) bool {
	w, is := set.Lookup(name).Value.(*watched)
	return is && w.typed
}
