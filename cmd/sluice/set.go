package main

import (
	"context"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

// setFlags are those of `sluice set`.
type setFlags struct {
	*promoteFlags
	scope         verb.SetupScope
	secret, again bool
}

func setVerb() *ffcli.Command {
	f := &setFlags{promoteFlags: newPromoteFlags("set")}
	f.newReleaseFlags()
	f.set.Lookup("channel").Usage = "`name` of the channel of component box: a kind of boxes; default: stable"
	f.set.Var(name{&f.scope.Box}, "box", "`name` of the one box that this is for")
	f.set.BoolVar(&f.secret, "secret", false, "read a secret from standard input; the operand is COMPONENT.NAME alone")
	f.set.BoolVar(&f.again, "again", false, "encrypt the secrets again, for the boxes that are accepted now")
	f.set.BoolVar(&f.rollout.Urgent, "now", false, "values and secrets don't wait for a box's window (SLUICE_WINDOW), "+
		"nor do those that wait already; a box that is held still does nothing")
	program.IgnoreVariable(f.set, "now")
	f.set.BoolVar(&f.scope.New, "new", false, "begin a new kind of boxes: nothing is promoted on this channel yet")
	f.set.BoolVar(&f.scope.Replace, "replace", false,
		"recreate the setup, if somebody has removed or damaged it: name all that boxes run")
	return &ffcli.Command{Name: "set", ShortHelp: "say what boxes run, and with which values",
		ShortUsage: "sluice set [hello=stable] [hello.PORT=8081] [SLUICE_RATE=100000] [-channel stable] [-box NAME]\n" +
			"  sluice set hello.PASSWORD -secret [-channel stable] [-box NAME] [-now]",
		FlagSet: f.set,
		LongHelp: "COMPONENT=CHANNEL lets boxes follow a component, and COMPONENT= takes it away. COMPONENT.NAME=VALUE is\n" +
			"a value of it, and SLUICE_KEY=VALUE a key of box.conf. An empty value removes a line. Without\n" +
			"operands it prints what is promoted now.\n\n" +
			"With -secret, a terminal asks for the secret. Anything else is read to its end, byte for byte, and needs\n" +
			"-yes. Only accepted boxes that the line is for can read it, and operators.",
		Exec: f.run}
}

func (f *setFlags) run(ctx context.Context, operands []string) error {
	request := verb.Set{Scope: f.scope, Lines: operands, Again: f.again, Rollout: f.wantedRollout(), Brief: f.brief()}
	request.Scope.Channel = f.channel
	if err := request.Check(); err != nil {
		return err
	}
	if len(operands) == 0 && !f.secret && !f.again {
		return f.show(ctx, request.Scope)
	}
	if f.secret {
		if len(operands) != 1 || strings.Contains(operands[0], "=") {
			return outcome.Guide("give the name of one secret, and not the secret: sluice set hello.PASSWORD -secret")
		}
		read := func() ([]byte, error) { return readSecret(ctx, operands[0], contract.MaxSecret) }
		request.Lines = nil
		request.Secret = &verb.Secret{Name: operands[0], Read: read}
	}
	s, err := f.openToPromote(ctx, f.plan)
	if err != nil {
		return err
	}
	plan, err := request.Plan(ctx, s)
	if err != nil {
		return err
	}
	return f.carryOut(ctx, plan, promoteWording(s.Store))
}

// show prints what is promoted, for all boxes of a channel or for one.
func (f *setFlags) show(ctx context.Context, scope verb.SetupScope) error {
	s, err := f.open(ctx)
	if err != nil {
		return err
	}
	promoted, err := scope.Read(ctx, s)
	if err != nil {
		return err
	}
	if f.rollout.Urgent {
		tell("warning: -now alone changes nothing. For values that wait, give one of them again with it")
	}
	warnUnused(f.set, "without a line to set", "at", "bake", "expires", "halt-after", "spread", "strand", "wait",
		"wait-json", "waves")
	channel, setup := promoted.Head.Channel, promoted.Shown(scope.Box)
	if f.json {
		sections := map[string]map[string]string{}
		for label, section := range setup {
			sections[string(label)] = section
		}
		return f.result(map[string]any{"schema": contract.One, "channel": channel, "setup": sections})
	}
	switch text := strings.TrimSpace(string(setup.Lines())); {
	case text != "":
		program.PrintLines(strings.Split(text, "\n"))
	case scope.Box != "":
		program.Eprintf("%s runs nothing but Sluice, if it follows channel %s of component box.\n", scope.Box, channel)
	default:
		program.Eprintf("Boxes that follow channel %s of component box run nothing but Sluice.\n", channel)
	}
	return nil
}
