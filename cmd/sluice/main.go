// Sluice is the command of the operator and of a box's owner.
//
// The operator's verbs read and write a store. The owner's verbs work on the box
// itself: `box` reads files that everybody may read; enroll, sync, hold, resume and leave need root.
package main

import (
	"context"
	"flag"
	"os"
	"runtime/debug"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/program"
)

func main() {
	debug.SetGCPercent(usualGarbage)
	// `sluice router update` is `sluice update router`. A component may have the name of a verb that is not reserved:
	// then this spelling wins, so `sluice migrate update` is about a component.
	if a := os.Args; len(a) > 2 && takesComponent[a[2]] {
		if _, err := contract.Parse[contract.Component](a[1]); err == nil {
			a[1], a[2] = a[2], a[1]
		}
	}
	program.Main(root())
}

func root() *ffcli.Command {
	c := program.Grouped("sluice", "keeps Linux boxes at the build their operator promoted", groups()...)
	c.Subcommands = append(c.Subcommands, formerVerbs()...)
	wrapVerbs(c, "")
	return c
}

// A verbFunc is the Exec of a verb.
type verbFunc = func(ctx context.Context, operands []string) error

// A command is a verb as the command line names it, such as "trust show".
type command struct {
	path string
	set  *flag.FlagSet
}

// wrapVerbs adds to each verb below parent what all have in common, from the outside in.
func wrapVerbs(parent *ffcli.Command, path string) {
	for _, sub := range parent.Subcommands {
		c := command{path: strings.TrimSpace(path + " " + sub.Name), set: sub.FlagSet}
		wrapVerbs(sub, c.path)
		if sub.Exec != nil {
			sub.Exec = c.permitted(c.warnOfIgnored(c.everywhere(c.forwarded(c.explainFirstFormat(sub.Exec)))))
		}
	}
}

var takesComponent = map[string]bool{"update": true, "rollback": true, "refresh": true, "history": true}

// groups are all verbs. Whoever needs another one first looks which of these it is; one that is added takes
// the place of one.
func groups() []program.Group {
	return []program.Group{
		{Name: "start", Verbs: []*ffcli.Command{initialize(), join(), invite(), enrollBox()}},
		{Name: "release", Verbs: []*ffcli.Command{pack(), update(), rollback(), setVerb(), pause(), continueVerb(),
			refresh()}},
		{Name: "look", Verbs: []*ffcli.Command{statusVerb(), why(), history()}},
		{Name: "on a box", Verbs: []*ffcli.Command{box(), syncBox(), hold(), resume(), leave()}},
		{Name: "access", Verbs: []*ffcli.Command{trustVerb(), tokenVerb(), forget()}},
		{Name: "rare", Verbs: []*ffcli.Command{keygen(), delta(), migrateVerb()}},
	}
}
