package config

import (
	"flag"

	"sluice/internal/phrase"
)

// Portable returns the value of a key of box.conf as boxes of all releases read it, which is the only spelling that
// a setup may have. A value that they read stays as it is, and so does one that is wrong.
func Portable(key, value string) string {
	set := flag.NewFlagSet(key, flag.ContinueOnError)
	new(Box).Flags(set)
	f := set.Lookup(flagOf(key))
	if f == nil || Key(f.Name) != key || f.Value.Set(value) != nil {
		return value
	}
	switch parsed := f.Value.(type) {
	case *Window:
		return parsed.String()
	case *Duration:
		return phrase.PortableDuration(value)
	}
	return value
}
