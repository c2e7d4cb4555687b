package program

import (
	"flag"
	"slices"

	"github.com/peterbourgon/ff/v3/ffcli"
)

// A verb or flag that a release had keeps working. Once there is a better way to say it, it is hidden: help, completion
// and suggestions leave it out.

// HiddenVerb is the ShortHelp that hides a verb.
const HiddenVerb = "the spelling of an earlier release"

// Hide hides a flag. It then counts only on the command line: a release without the flag ignored its variable, which
// people may have exported for other verbs.
func Hide(set *flag.FlagSet, name string) {
	f := set.Lookup(name)
	f.Value = &hiddenValue{Value: f.Value}
}

// A hiddenValue is the value of a hidden flag.
type hiddenValue struct {
	flag.Value
	onCommandLine bool
}

func (h *hiddenValue) Set(text string) error {
	if !h.onCommandLine {
		return nil
	}
	return h.Value.Set(text)
}

// IsBoolFlag is how package flag asks whether a flag can stand alone.
func (h *hiddenValue) IsBoolFlag() bool { return isSwitch(h.Value) }

// isSwitch reports whether a flag takes no value.
func isSwitch(value flag.Value) bool {
	b, ok := value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

// visibleFlags returns the flags of a command that are not hidden.
func visibleFlags(c *ffcli.Command) []*flag.Flag {
	var visible []*flag.Flag
	c.FlagSet.VisitAll(func(f *flag.Flag) {
		if _, hidden := f.Value.(*hiddenValue); !hidden {
			visible = append(visible, f)
		}
	})
	return visible
}

// visibleVerbs returns the subcommands that are not hidden.
func visibleVerbs(c *ffcli.Command) []*ffcli.Command {
	hidden := func(verb *ffcli.Command) bool { return verb.ShortHelp == HiddenVerb }
	return slices.DeleteFunc(slices.Clone(c.Subcommands), hidden)
}
