package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/ui/screen"
)

// tokenFlags are those of `sluice token`.
type tokenFlags struct {
	*access
	output
	request verb.Token
	expires life
}

func tokenVerb() *ffcli.Command {
	f := &tokenFlags{access: newRecording("token")}
	f.set.Var(name{&f.request.Fleet}, "fleet", "`name` of the box's fleet, if the store has it below fleets/NAME")
	f.set.BoolVar(&f.request.Deny, "deny", false,
		"turn the box away instead: a door accepts neither its token nor its client certificates")
	f.set.BoolVar(&f.request.Allow, "allow", false,
		"accept the client certificates of a box again that was forgotten or turned away")
	f.set.Var(name{&f.request.Role}, "role", "`role` of a person or build server at a console: viewer, build or owner")
	f.set.Func("only", "what a build server may promote, and nothing else: `COMPONENT@CHANNEL`; repeat it for more",
		appendParsed(&f.request.Only))
	f.set.Var(&f.expires, "expires", "`time` after which the token of a person or build server ends; default: 30d")
	program.IgnoreVariable(f.set, "expires")
	program.YieldVariable(f.set, "role", "deny", "allow")
	f.planFlag(f.set)
	f.jsonFlag(f.set)
	return &ffcli.Command{Name: "token", ShortHelp: "make the token of a box or a person",
		ShortUsage: "sluice token LABEL > FILE\n  sluice token NAME -role owner|viewer|build [-only hello@canary]\n" +
			"    [-expires 90d]\n  sluice token",
		FlagSet: f.set,
		LongHelp: "Prints the token once. The store keeps only its hash. The new token replaces the box's old one. On the " +
			"box, run: sluice enroll DEPLOYMENT -token-file FILE\n\n" +
			"Without a name it shows which people and build servers may use the console. A token that you make " +
			"for yourself through a console leaves your old one valid until its end.\n\n" +
			"For a box that is gone or stolen, use 'sluice forget'. -deny is for whoever runs a door, but not the fleet.",
		Exec: func(ctx context.Context, operands []string) error {
			if len(operands) == 0 {
				return f.showUsers(ctx)
			}
			return program.Operand("give one box: sluice token LABEL", f.run)(ctx, operands)
		}}
}

func (f *tokenFlags) run(ctx context.Context, operand string) (err error) {
	request := f.request
	request.Life = f.expires.Duration
	if request.Label, err = labelOperand(operand); err != nil {
		return err
	}
	if err := request.Check(); err != nil {
		return err
	}
	user, _ := caller()
	request.Caller = user.Label
	plan, home, err := f.planOf(ctx, request)
	if err != nil {
		return err
	}
	if !f.plan {
		plan.History = f.recorder(ctx, home)
		if d := dialogOf(ctx); d != nil {
			return tokenDialog(ctx, d, plan, home)
		}
		return commitToken(ctx, f.output, plan, home)
	}
	what := map[verb.TokenAction]string{
		verb.TokenForBox:  "To make: a token for box %s, in the place of any that it has\n",
		verb.TokenForUser: "To make: a token of the console for %s, in the place of any that they have\n",
		verb.DenyBox:      "To turn away at the door: box %s\n",
		verb.AllowBox:     "To accept at the door again: the client certificates of box %s\n",
	}[plan.Action]
	if plan.Renews {
		what = "To make: another token of the console for %s, beside those that you have\n"
	}
	f.say(what, plan.Label)
	return f.result(tokenDocument{Schema: contract.One, Action: plan.Action, Label: plan.Label, Role: plan.Role})
}

// planOf plans a request. There is no home if only -store says where the tokens of boxes are.
func (f *tokenFlags) planOf(ctx context.Context, request verb.Token) (*verb.TokenPlan, *profile.Home, error) {
	if request.Role == "" {
		home, s, err := f.tokenStore(ctx)
		if err != nil {
			return nil, nil, err
		}
		plan, err := request.PlanForBox(ctx, home, s)
		return plan, home, err
	}
	warnUnused(f.set, "with -role", "fleet")
	home, err := f.home(ctx)
	if err != nil {
		return nil, nil, err
	}
	plan, err := request.PlanForUser(ctx, home)
	return plan, home, err
}

// tokenStore opens the store that has the tokens of boxes. They are not signed, so it can do without its deployment.
func (a *access) tokenStore(ctx context.Context) (*profile.Home, store.Store, error) {
	if a.store != "" {
		s, err := openStore(a.store)
		home, _ := profile.HomeWith(a.store, nil)
		return home, s, err
	}
	home, err := a.home(ctx)
	if err != nil {
		return nil, nil, err
	}
	s, err := openStore(home.Settings["store"])
	return home, s, err
}

// A tokenDocument is what `sluice token LABEL -json` prints.
type tokenDocument struct {
	Schema contract.Step    `json:"schema"`
	Action verb.TokenAction `json:"action"`
	Label  contract.Label   `json:"label"`
	Role   contract.Role    `json:"role,omitempty"`
	Token  string           `json:"token,omitempty"`
	Until  contract.Time    `json:"until,omitzero"`
}

// commitToken carries a plan out, and prints the token that it has made.
func commitToken(ctx context.Context, out output, plan *verb.TokenPlan, home *profile.Home) error {
	made, err := plan.Commit(ctx, time.Now())
	if err != nil {
		return err
	}
	if made.Secret != "" && !out.json {
		program.Printf("%s\n", made.Secret)
	}
	switch plan.Action {
	case verb.TokenForBox:
		program.Eprintf("This is now the only token of box %s. Keep it: it is not stored anywhere.\n", plan.Label)
	case verb.TokenForUser:
		address := "https://CONSOLE:8444/" + filepath.Base(home.Dir)
		if job := consoleJob(); job != nil {
			address = cmp.Or(job.URL, address)
		}
		until := made.Until.Format(time.DateOnly)
		what := fmt.Sprintf("This is now the only token of %s, who is %s until %s", plan.Label, plan.Role, until)
		if plan.Renews {
			what = fmt.Sprintf("This is your new token, until %s. The old one stays valid until its own end", until)
		}
		program.Eprintf("%s. Keep it: it is not stored anywhere. With it, run 'sluice join %s'\n", what, address)
	}
	return out.result(tokenDocument{Schema: contract.One, Action: plan.Action, Label: plan.Label, Role: plan.Role,
		Token: made.Secret, Until: made.Until})
}

// showUsers shows who may use the console, and who granted that.
func (f *tokenFlags) showUsers(ctx context.Context) error {
	if program.Typed(f.set, "deny") || program.Typed(f.set, "allow") { // the variable of a script may be empty
		return outcome.Guide("-deny and -allow are for one box: sluice token LABEL -deny")
	}
	warnUnused(f.set, "without a name", "expires", "fleet", "only", "role")
	h, err := f.home(ctx)
	if err != nil {
		return err
	}
	users, err := verb.Users(ctx, h)
	if err != nil {
		return err
	}
	if f.json {
		return f.result(map[string]any{"schema": contract.One, "users": append([]contract.Token{}, users...)})
	}
	if len(users) == 0 {
		tell("Nobody has a token of the console. 'sluice token NAME -role owner' makes one.")
		return nil
	}
	p, now := screen.On(os.Stdout), time.Now()
	p.Heading("Who may use the console")
	t := screen.Table{Columns: []screen.Column{{Title: "NAME", Gives: true}, {Title: "ROLE"}, {Title: "ONLY", Gives: true},
		{Title: "ENDS"}, {Title: "LET IN BY", Gives: true}}}
	for _, user := range users {
		t.Rows = append(t.Rows, screen.Row{Cells: []string{string(user.Label), string(user.Role),
			phrase.Some(texts(user.Only), maxNamed), phrase.When(user.Until.Time, now), string(user.By)}})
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
