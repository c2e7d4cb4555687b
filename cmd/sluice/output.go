package main

import (
	"context"
	"flag"
	"os"
	"strconv"
	"sync"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/program"
)

// An output has the flags that say what a verb prints.
type output struct {
	json bool // standard output has nothing else
	plan bool // nothing is changed
}

// jsonFlag adds -json to a verb that was released without it.
func (o *output) jsonFlag(set *flag.FlagSet) {
	set.BoolVar(&o.json, "json", false, "print the result as JSON")
	program.IgnoreVariable(set, "json")
}

// planFlag adds -plan to a verb that was released without it.
func (o *output) planFlag(set *flag.FlagSet) {
	set.BoolVar(&o.plan, "plan", false, "only say what would change")
	program.IgnoreVariable(set, "plan")
}

// warnOfIgnored tells of flags that a later one overrides. And it tells whoever has exported SLUICE_PLAN that a verb is
// about to change something all the same.
func (c command) warnOfIgnored(run verbFunc) verbFunc {
	return func(ctx context.Context, operands []string) error {
		c.warnOverridden()
		exported, _ := strconv.ParseBool(os.Getenv(config.Key("plan")))
		if plan := c.set.Lookup("plan"); exported && plan != nil && len(program.Given(plan)) == 0 {
			program.Eprintf("warning: 'sluice %s' ignores SLUICE_PLAN: to change nothing, type -plan\n", c.path)
		}
		return run(ctx, operands)
	}
}

// say prints for a person: to standard output, unless that is for JSON.
func (o output) say(format string, args ...any) {
	if o.json {
		program.Eprintf(format, args...)
	} else {
		program.Printf(format, args...)
	}
}

// forPeople returns the stream that say prints to.
func (o output) forPeople() *os.File {
	if o.json {
		return os.Stderr
	}
	return os.Stdout
}

func (o output) sayLines(lines []string) {
	for _, line := range lines {
		o.say("%s\n", line)
	}
}

// result prints what a verb has done or would do, if JSON is wanted.
func (o output) result(document any) error {
	if !o.json {
		return nil
	}
	return program.PrintJSON(contract.EncodeJSON(document))
}

func tell(text string) { program.Eprintf("%s\n", text) }

// tellOnce returns a tell that does not repeat itself: a verb that loops meets the same things again.
func tellOnce() func(string) {
	var told sync.Map
	return func(text string) {
		if _, before := told.LoadOrStore(text, true); !before {
			tell(text)
		}
	}
}
