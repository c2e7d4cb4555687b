package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/ui/screen"
)

func tokenVerb() *ffcli.Command {
	a := newAccess("token")
	var below contract.Label
	a.set.Var(name{&below}, "fleet", "`name` of the box's fleet, if the store has it below fleets/NAME")
	deny := a.set.Bool("deny", false, "turn the box away instead: its token and its client certificates count no more")
	allow := a.set.Bool("allow", false, "accept the client certificates of a box again that was forgotten or turned away")
	var role contract.Role
	a.set.Var(name{&role}, "role", "`role` of a person or build server at a console: viewer, build or owner")
	var only []contract.Target
	a.set.Func("only", "what a build server may promote, and nothing else: `COMPONENT@CHANNEL`; repeat it for more",
		func(s string) error {
			t, err := contract.Parse[contract.Target](s)
			only = append(only, t)
			return err
		})
	return &ffcli.Command{Name: "token", ShortHelp: "make the token of a box or a person",
		ShortUsage: "sluice token LABEL > FILE\n  sluice token NAME -role owner|viewer|build [-only hello@canary]\n" +
			"  sluice token",
		FlagSet: a.set,
		LongHelp: "Prints the token once. The store keeps only its hash. The new token replaces the box's old one. On the " +
			"box, run: sluice enroll DEPLOYMENT -token-file FILE\n\n" +
			"Without a name it shows which people and build servers may use the console.\n\n" +
			"For a box that is gone or stolen, use 'sluice forget'. -deny is for whoever runs a door, but not the fleet.",
		Exec: unless(a.people, program.Operand("give one box: sluice token LABEL", func(ctx context.Context,
			name string) error {
			if *deny && *allow {
				return outcome.Usage("give either -deny or -allow")
			}
			label, err := contract.Parse[contract.Label](name)
			if err != nil {
				return &outcome.UsageError{Err: err}
			}
			if len(only) > 0 && role != contract.RoleBuild {
				return outcome.Usage("-only is for a build server: add -role build")
			}
			if role != "" {
				return a.letIn(ctx, contract.Token{Label: label, Role: role, Only: only})
			}
			s, err := a.tokenStore(ctx)
			if err != nil {
				return err
			}
			switch {
			case *deny:
				return token.Deny(ctx, s, label, string(below), time.Now())
			case *allow:
				denied, err := token.Allow(ctx, s, label, string(below))
				if err == nil && !denied {
					err = fmt.Errorf("the client certificates of box %s count already", label)
				}
				return err
			}
			return printBoxToken(ctx, s, label, string(below))
		}))}
}

// tokenStore opens the store that has the tokens of boxes. They are not signed, so it can do without its deployment.
func (a *access) tokenStore(ctx context.Context) (store.Store, error) {
	if a.store == "" {
		if _, err := a.home(ctx); err != nil {
			return nil, err
		}
	}
	return openStore(a.store)
}

// printBoxToken replaces the token of a box, and prints the new one.
func printBoxToken(ctx context.Context, s store.Store, label contract.Label, fleet string) error {
	made, err := token.Make(ctx, s, label, fleet, time.Now())
	if err != nil {
		return err
	}
	program.Printf("%s\n", made)
	program.Eprintf("This is now the only token of box %s. Keep it: it is not stored anywhere.\n", label)
	return nil
}

// unless returns what a verb does that shows something if it has no operand.
func unless(show func(context.Context) error, do func(context.Context, []string) error) func(context.Context,
	[]string) error {
	return func(ctx context.Context, operands []string) error {
		if len(operands) == 0 {
			return show(ctx)
		}
		return do(ctx, operands)
	}
}

// people shows who may use the console, and who granted that.
func (a *access) people(ctx context.Context) error {
	h, err := a.home(ctx)
	if err != nil {
		return err
	}
	all, err := known(ctx, h)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		tell("Nobody has a token of the console. 'sluice token NAME -role owner' makes one.")
		return nil
	}
	p, now := screen.On(os.Stdout), time.Now()
	p.Heading("Who may use the console")
	t := screen.Table{Columns: []screen.Column{{Title: "NAME", Gives: true}, {Title: "ROLE"}, {Title: "ONLY", Gives: true},
		{Title: "ENDS"}, {Title: "LET IN BY", Gives: true}}}
	for _, who := range all {
		t.Rows = append(t.Rows, screen.Row{Cells: []string{string(who.Label), string(who.Role),
			some(texts(who.Only), maxNamed), screen.When(who.Until.Time, now), string(who.By)}})
	}
	p.Table(t)
	return p.Print(os.Stdout)
}

func texts[T fmt.Stringer](all []T) (out []string) {
	for _, one := range all {
		out = append(out, one.String())
	}
	return out
}

// known returns the tokens of people and build servers, by name.
func known(ctx context.Context, h *fleet.Home) ([]contract.Token, error) {
	people, err := h.People()
	if err != nil {
		return nil, err
	}
	tokens, _, err := token.Read(ctx, people, "")
	return slices.SortedFunc(maps.Values(tokens.Tokens), func(a, b contract.Token) int {
		return cmp.Compare(a.Label, b.Label)
	}), err
}

// personLife is how long a person's token counts.
const personLife = 30 * 24 * time.Hour

// letIn makes the token of a person or a build server for the console of this machine.
func (a *access) letIn(ctx context.Context, who contract.Token) error {
	if err := another(who.Label); err != nil {
		return err
	}
	caller, _, _, err := consoleapi.Served()
	if err != nil {
		return err
	}
	h, err := a.home(ctx)
	if err != nil {
		return err
	}
	people, err := h.People()
	if err != nil {
		return err
	}
	now := time.Now()
	who.By = caller.Label
	who.At, who.Until = contract.At(now), contract.At(now.Add(personLife))
	made, err := token.MakeFor(ctx, people, who)
	if err != nil {
		return err
	}
	program.Printf("%s\n", made)
	program.Eprintf("This is now the only token of %s, who is %s until %s. Keep it: it is not stored anywhere. "+
		"With it, run 'sluice join %s'\n", who.Label, who.Role, who.Until.Format(time.DateOnly),
		cmp.Or(consoleapi.Address(), "https://CONSOLE:8444/"+filepath.Base(h.Dir)))
	return nil
}

// another returns an error if somebody at a console would lock himself out.
func another(who contract.Label) error {
	caller, served, _, err := consoleapi.Served()
	if err == nil && served && caller.Label == who {
		err = fmt.Errorf("your own token would end at once, and you could not go on: another owner must do this, or you on " +
			"the console's machine")
	}
	return err
}

// person returns the token of a person or build server who is to be forgotten, if there is one.
func person(ctx context.Context, h *fleet.Home, label contract.Label) (contract.Token, error) {
	if h.Dir == "" { // a deployment file lets nobody in
		return contract.Token{}, nil
	}
	all, err := known(ctx, h)
	at := slices.IndexFunc(all, func(t contract.Token) bool { return t.Label == label })
	if err != nil || at < 0 {
		return contract.Token{}, err
	}
	return all[at], another(label)
}

// letOut takes back somebody's token, and names whom he has let in.
func letOut(ctx context.Context, h *fleet.Home, gone contract.Label) error {
	people, err := h.People()
	if err != nil {
		return err
	}
	if _, err := token.Revoke(ctx, people, gone); err != nil {
		return err
	}
	program.Printf("%s can't use the console any more.\n", gone)
	all, err := known(ctx, h)
	for _, who := range all {
		if who.By == gone {
			program.Printf("%s has let in %s, who is %s. To take that back: sluice forget %[2]s\n", gone, who.Label, who.Role)
		}
	}
	return err
}
