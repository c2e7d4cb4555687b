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

// YieldVariable lets the variable of a flag count only if none of some other flags is on the command line. A variable
// that is exported for another purpose then does not contradict what somebody types.
func YieldVariable(set *flag.FlagSet, name string, to ...string) {
	f := set.Lookup(name)
	value := &commandLineValue{Value: f.Value}
	for _, other := range to {
		value.yieldsTo = append(value.yieldsTo, set.Lookup(other))
	}
	f.Value = value
}

// typedFlags are the flags on a command line.
type typedFlags map[*flag.Flag]bool

// A commandLineValue is the value of a flag that may ignore its variable.
type commandLineValue struct {
	flag.Value
	hidden   bool
	yieldsTo []*flag.Flag // none: it always ignores it
	accepts  bool         // decided for each command line
}

// decide says whether the flag f, which has this value, accepts what it is given.
func (v *commandLineValue) decide(f *flag.Flag, typed typedFlags) bool {
	yields := len(v.yieldsTo) == 0 || slices.ContainsFunc(v.yieldsTo, func(other *flag.Flag) bool { return typed[other] })
	v.accepts = typed[f] || !yields
	return v.accepts
}

func (v *commandLineValue) Set(text string) error {
	if !v.accepts {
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
