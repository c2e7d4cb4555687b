package config

import (
	"flag"
	"time"

	"sluice/internal/phrase"
)

// A Duration is the value of a flag, a variable or a key of box.conf, as phrase.ParseDuration reads it.
type Duration time.Duration

// DurationFlag defines a flag with a Duration, in the place of that of package flag.
func DurationFlag(set *flag.FlagSet, d *time.Duration, name string, value time.Duration, usage string) {
	*d = value
	set.Var((*Duration)(d), name, usage)
}

func (d *Duration) String() string { return time.Duration(*d).String() }

// Set reads a duration.
func (d *Duration) Set(text string) error {
	parsed, err := phrase.ParseDuration(text)
	if err == nil {
		*d = Duration(parsed)
	}
	return err
}
