package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/ui/change"
	"sluice/internal/ui/screen"
)

// inviteFlags are those of `sluice invite`.
type inviteFlags struct {
	*access
	output
	request verb.Invite
	expires life
	wait    bool
	timeout time.Duration
}

func invite() *ffcli.Command {
	f := &inviteFlags{access: newSigning("invite")}
	f.set.Var(name{&f.request.Kind}, "channel", "`name` of the channel of component box: the kind of the box; default: "+
		"stable")
	f.set.IntVar(&f.request.Uses, "uses", 0, "let this `number` of machines in, each under the name of its host")
	f.set.Var(&f.expires, "expires", "`time` after which it lets nobody in; default: 7d")
	f.set.BoolVar(&f.wait, "wait", false, "wait until the box has come, accept it, and give it its secrets")
	config.DurationFlag(f.set, &f.timeout, "timeout", 0, "how long -wait waits; default: until the invitation expires")
	for _, shared := range []string{"channel", "expires", "wait", "timeout"} { // the variables are meant for promotes
		program.IgnoreVariable(f.set, shared)
	}
	f.planFlag(f.set)
	f.jsonFlag(f.set)
	return &ffcli.Command{Name: "invite", ShortHelp: "make the one string with which a machine becomes a box",
		ShortUsage: "sluice invite LABEL [-channel stable] [-expires 7d] [-wait]\n  sluice invite NAME -uses 50\n" +
			"  sluice invite", FlagSet: f.set,
		LongHelp: "Prints the invitation once. On the machine, run 'sluice enroll' and paste it. The box is accepted, and " +
			"gets\n" +
			"its secrets, with -wait, by the next command that promotes, or by a console. Boxes that come by -uses stay new\n" +
			"until 'sluice trust accept'. 'sluice forget' withdraws an invitation.\n\n" +
			"Without a name it accepts the boxes that have come, and lists the invitations.",
		Exec: func(ctx context.Context, operands []string) error {
			if len(operands) == 0 {
				return f.list(ctx)
			}
			return program.Operand("give one box: sluice invite LABEL", f.run)(ctx, operands)
		}}
}

// An invitationDocument is what `sluice invite LABEL -json` prints.
type invitationDocument struct {
	Schema     contract.Step    `json:"schema"`
	Name       contract.Label   `json:"name"`
	Kind       contract.Channel `json:"kind"`
	Uses       int              `json:"uses"`
	ExpiresAt  contract.Time    `json:"expires_at"`
	Invitation string           `json:"invitation,omitempty"`
}

func (f *inviteFlags) run(ctx context.Context, operand string) (err error) {
	request := f.request
	request.Life = f.expires.Duration
	if request.Name, err = labelOperand(operand); err != nil {
		return err
	}
	switch {
	case program.Typed(f.set, "uses") && request.Uses == 0:
		return outcome.Usage("-uses must be from 1 to %d", contract.MaxUses)
	case f.wait && request.Uses > 0:
		return outcome.Usage("-wait is for one box. Those of -uses stay new until 'sluice trust accept': leave out -wait")
	case !f.wait:
		warnUnused(f.set, "without -wait", "timeout")
	}
	if err := request.Check(); err != nil {
		return err
	}
	s, err := f.openToSign(ctx) // it accepts nobody: the operator may be replacing an invitation that has leaked
	if err != nil {
		return err
	}
	plan, err := request.Plan(ctx, s)
	if err != nil {
		return err
	}
	terms := plan.Terms
	document := invitationDocument{Schema: contract.One, Name: terms.Name, Kind: terms.Kind, Uses: max(terms.Uses, 1),
		ExpiresAt: terms.ExpiresAt}
	if f.plan {
		f.say("To make: an invitation for %s\n", describeInvitation(plan))
		return f.result(document)
	}
	if err := dialogOf(ctx).agree(ctx, inviteCard(plan)); err != nil {
		return err
	}
	ticket, err := plan.Commit(ctx)
	if err != nil {
		return err
	}
	if d := dialogOf(ctx); d != nil { // what is printed stays in the console for longer
		d.done(change.Result{Text: "This invites " + describeInvitation(plan) + ".", Notes: []string{nextStep(plan)},
			Secret: ticket.Text()})
		return nil
	}
	if document.Invitation = ticket.Text(); !f.json {
		program.Printf("%s\n", document.Invitation)
	}
	program.Eprintf("This invites %s. It is a secret, and is not stored anywhere.\n%s\n", describeInvitation(plan),
		nextStep(plan))
	if err := f.result(document); err != nil || !f.wait {
		return err
	}
	return f.await(ctx, s.Repo, plan.Terms)
}

func describeInvitation(plan *verb.InvitePlan) string {
	terms := plan.Terms
	whom := "box " + string(terms.Name)
	if terms.ForMany() {
		whom = "up to " + howMany(terms.Uses)
	}
	text := fmt.Sprintf("%s of channel %s, until %s", whom, terms.Kind,
		terms.ExpiresAt.Local().Format("2006-01-02 15:04 MST"))
	if plan.Replaces {
		text += ", in the place of the last invitation"
	}
	return text
}

func inviteCard(plan *verb.InvitePlan) change.Card {
	title := "Invite " + string(plan.Terms.Name)
	then := "the machine that has the invitation is accepted, and gets its secrets"
	if plan.Terms.ForMany() {
		title = "Invite up to " + howMany(plan.Terms.Uses)
		then = "each machine comes under the name of its host, and is new until an owner accepts it"
	}
	var all facts
	all.add("invites", "%s", describeInvitation(plan))
	all.add("afterwards", "%s", then)
	return change.Card{Title: title, Button: title, Danger: plan.Replaces, Facts: all}
}

func nextStep(plan *verb.InvitePlan) string {
	const paste = "On the machine, run 'sluice enroll' as root, and paste it."
	switch scheme, _, _ := strings.Cut(plan.Store, ":"); scheme {
	case "file":
		return paste + " The machine must have the folder " + strings.TrimPrefix(plan.Store, "file://") + "."
	case "s3":
		return paste + " Add -s3-credentials FILE there, unless the machine has a role."
	}
	return paste
}

// admitEvery is how often -wait looks for the box.
const admitEvery = time.Second

// await admits boxes until that of an invitation has all that it needs.
func (f *inviteFlags) await(ctx context.Context, r *repo.Repo, terms contract.Terms) error {
	began := time.Now()
	program.Status("waiting for %s", terms.Name)
	const stays = "The invitation stays as it is: 'sluice invite' accepts the box once it has come"
	for {
		ended, err := verb.Await(ctx, r, terms)
		switch {
		case ended == contract.InvitationUsed:
			return nil
		case ended == contract.InvitationWithdrawn:
			return fmt.Errorf("the invitation of %s was withdrawn", terms.Name)
		case ctx.Err() != nil:
			return fmt.Errorf("stopped. %s", stays)
		case err != nil && !errors.Is(err, store.ErrTransient):
			return err
		case time.Now().After(terms.ExpiresAt.Time):
			return fmt.Errorf("the invitation of %s has expired", terms.Name)
		case f.timeout > 0 && time.Since(began) > f.timeout:
			return errors.Join(fmt.Errorf("%s is not ready after %s. %s", terms.Name, phrase.Exact(f.timeout), stays), err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(admitEvery):
		}
	}
}

func (f *inviteFlags) list(ctx context.Context) error {
	if f.wait || program.Typed(f.set, "uses") { // the variable of a script may be empty
		return outcome.Guide("give a name: sluice invite LABEL")
	}
	warnUnused(f.set, "without a name", "channel", "expires", "timeout")
	s, err := f.openToSign(ctx)
	if err != nil {
		return err
	}
	var unadmitted error
	if !f.plan {
		s, unadmitted = verb.Admitted(ctx, s)
	}
	rows, err := verb.Invitations(ctx, s)
	switch {
	case err != nil:
	case f.json:
		err = f.result(map[string]any{"schema": contract.One, "invitations": rows})
	case len(rows) == 0:
		tell("There is no invitation. 'sluice invite LABEL' makes one.")
	default:
		page := screen.On(os.Stdout)
		page.Table(invitationTable(rows, time.Now()))
		err = page.Print(os.Stdout)
	}
	return errors.Join(unadmitted, err)
}

func invitationTable(rows []verb.InvitationRow, now time.Time) screen.Table {
	table := screen.Table{Columns: []screen.Column{{Title: "NAME", Gives: true}, {Title: "CHANNEL", Gives: true},
		{Title: "STATE"}, {Title: "USED"}, {Title: "EXPIRES"}}}
	for _, r := range rows {
		row := screen.Row{Cells: []string{string(r.Name), string(r.Kind), string(r.State),
			fmt.Sprintf("%d of %d", r.Used, r.Uses), phrase.When(r.ExpiresAt.Time, now)}}
		if r.State != verb.InvitationOpen && r.State != verb.InvitationExpired && r.State != verb.InvitationArrived {
			row.Cells[4] = ""
		}
		if try := r.Refused; try != nil {
			row.Notes = []string{fmt.Sprintf("one more machine was refused %s: %s, with key %s", phrase.When(try.At.Time, now),
				try.Label, try.Fingerprint)}
		}
		table.Rows = append(table.Rows, row)
	}
	return table
}
