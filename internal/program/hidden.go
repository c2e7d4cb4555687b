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

// Hide hides a flag. It ignores its variable, too.
func Hide(set *flag.FlagSet, name string) {
	f := set.Lookup(name)
	f.Value = &commandLineValue{Value: f.Value, hidden: true}
}

// IgnoreVariable lets a flag count only on the command line. It is for one that a released verb has gained: that
// release ignored its variable, which people may have exported for other verbs.
func IgnoreVariable(set *flag.FlagSet, name string) {
	f := set.Lookup(name)
	f.Value = &commandLineValue{Value: f.Value}
}

// A commandLineValue is the value of a flag that ignores its variable.
type commandLineValue struct {
	flag.Value
	hidden        bool
	onCommandLine bool
}

func (v *commandLineValue) Set(text string) error {
	if !v.onCommandLine {
		return nil
	}
	return v.Value.Set(text)
}

// IsBoolFlag is how package flag asks whether a flag can stand alone.
func (v *commandLineValue) IsBoolFlag() bool { return isSwitch(v.Value) }

// isSwitch reports whether a flag takes no value.
func isSwitch(value flag.Value) bool {
	b, ok := value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

// visibleFlags returns the flags of a command that are not hidden.
func visibleFlags(c *ffcli.Command) []*flag.Flag {
	var visible []*flag.Flag
	c.FlagSet.VisitAll(func(f *flag.Flag) {
		if v, is := f.Value.(*commandLineValue); !is || !v.hidden {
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
