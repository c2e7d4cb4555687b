package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/token"
)

// Forget removes all that the store knows of a box, and lets no door accept it any more. A machine that takes its place
// can be enrolled, with new keys. It also withdraws an invitation of that name, and takes back the access of a user of
// the console who has it.
type Forget struct {
	Label  contract.Label
	Caller contract.Label // who asks through a console; "" on its own machine
}

// A ForgetPlan says who has the name.
type ForgetPlan struct {
	Label   contract.Label
	Box     bool
	Invited bool             // there is an open invitation
	Kind    contract.Channel // of the box
	Secrets []string         // that it can read
	Stopped []status.Rollout // that it has stopped as a witness. They are paused instead
	User    *contract.Token  // nil if there is none
	Granted []contract.Token // the users whom that one has let in
	// OpenInvitations are those of other names, if the user could have made them. They would outlast the user's access.
	OpenInvitations []contract.Label

	home     *profile.Home
	snapshot *repo.Snapshot // nil if the plan is only for a user
}

// PlanForUser finds out whether a user of the console has the name. It needs no store: access must be revocable while
// that is away.
func (f Forget) PlanForUser(ctx context.Context, home *profile.Home) (*ForgetPlan, error) {
	p := &ForgetPlan{Label: f.Label, home: home}
	var err error
	if p.User, err = findUser(ctx, home, f.Label); err != nil {
		return nil, err
	}
	if p.User != nil {
		users, err := Users(ctx, home)
		if err := cmp.Or(err, checkNotSelf(f.Caller, f.Label)); err != nil {
			return nil, err
		}
		p.Granted = slices.DeleteFunc(users, func(u contract.Token) bool { return u.By != f.Label })
		p.Granted = slices.CompactFunc(p.Granted, func(a, b contract.Token) bool { return a.Label == b.Label })
	}
	return p, nil
}

// Plan finds out who has the name.
func (f Forget) Plan(ctx context.Context, s *repo.Snapshot) (*ForgetPlan, error) {
	p, err := f.PlanForUser(ctx, s.Home)
	if err != nil {
		return nil, err
	}
	p.snapshot = s
	invitations, err := s.Invitations(ctx)
	if err != nil {
		return nil, err
	}
	p.Invited = len(openNamed(invitations, f.Label)) > 0
	if p.User != nil && p.User.Role == contract.RoleOwner {
		for _, i := range invitations.Invitations {
			if i.Ended == "" && i.Terms.Name != f.Label && s.Now().Before(i.Terms.ExpiresAt.Time) {
				p.OpenInvitations = append(p.OpenInvitations, i.Terms.Name)
			}
		}
		slices.Sort(p.OpenInvitations)
	}
	unknown := checkKnown(ctx, s, f.Label)
	if unknown != nil && p.User == nil && !p.Invited {
		return nil, unknown
	}
	p.Box = unknown == nil
	if !p.Box {
		return p, nil
	}
	rows, err := s.Rows(ctx)
	p.Stopped = stoppedBy(ctx, s, f.Label, rows)
	p.Kind = status.KindOf(rows, f.Label)
	if p.Kind != "" {
		p.Secrets, err = setups.SecretsOf(ctx, s, p.Kind, f.Label)
	}
	if err != nil {
		s.Notice(fmt.Sprintf("warning: can't tell which secrets it could read: %s", err))
	}
	return p, nil
}

// Commit forgets the user and the box. If it is interrupted, the request can be made again.
func (p *ForgetPlan) Commit(ctx context.Context) error {
	names := []contract.Label{p.Label}
	var acts []contract.Act
	if p.snapshot != nil {
		defer func() { p.snapshot.Record(ctx, acts...) }() // last: a thief's box must not stay trusted while this waits
	}
	if p.User != nil {
		users, err := p.home.ConsoleTokens()
		if err == nil {
			_, err = token.Revoke(ctx, users, p.Label)
		}
		if err != nil {
			return err
		}
		acts = append(acts, contract.Act{Kind: contract.ActUserRevoked, Names: names, Role: p.User.Role})
	}
	if !p.Box && !p.Invited {
		return nil
	}
	s, err := p.snapshot.Again(ctx) // the keys to revoke are those that have the name now
	if err != nil {
		return err
	}
	if err := withdraw(ctx, s, p.Label); err != nil {
		return err
	}
	if p.Invited {
		acts = append(acts, contract.Act{Kind: contract.ActInvitationWithdrawn, Names: names})
	}
	// A machine may have used the invitation while the operator was asked.
	if p.Box = p.Box || checkKnown(ctx, s, p.Label) == nil; !p.Box {
		return nil
	}
	if err := revokeKeys(ctx, s, p.Label); err != nil { // first: from now on they are not trusted
		return err
	}
	acts = append(acts, contract.Act{Kind: contract.ActBoxForgotten, Names: names})
	return removeBox(ctx, s, p.Label)
}

func revokeKeys(ctx context.Context, s *repo.Snapshot, label contract.Label) error {
	roster, err := s.Roster(ctx)
	if err != nil {
		return err
	}
	keys, _ := s.Reader().Keys(ctx, roster, label) // its enrolment may be damaged, or gone
	return s.EditRoster(ctx, func(p *contract.BoxesPayload) error {
		delete(p.Boxes, label)
		p.Forgotten[keys.Digest()] = contract.At(s.Now())
		return nil
	})
}

// removeBox shuts the doors for a box, and removes what it has written.
func removeBox(ctx context.Context, s *repo.Snapshot, label contract.Label) error {
	if err := token.Deny(ctx, s.Store, label, "", s.Now()); err != nil {
		return err
	}
	s.KeepCopies(ctx)
	if err := denyShared(ctx, s, label); err != nil {
		return err
	}
	dismissed, err := dismissWitness(ctx, s, label)
	if dismissed { // otherwise boxes may still need it
		err = s.Store.Delete(ctx, contract.ReceiptKey(label))
	}
	if err != nil {
		return err
	}
	if err := dropTries(ctx, s, label); err != nil {
		return err
	}
	// Last: without the last two, a second run would find no such box.
	return errors.Join(s.Store.Delete(ctx, contract.LogsKey(label)), s.Store.Delete(ctx, contract.StatusKey(label)),
		s.Store.Delete(ctx, contract.EnrolmentKey(label)))
}

// denyShared does the same at the door of a shared bucket, whose tokens stand above those of the
// fleets. Who operates a fleet may have no access to them.
func denyShared(ctx context.Context, s *repo.Snapshot, label contract.Label) error {
	above, fleet, shared := strings.Cut(s.Store.String(), "/"+contract.FleetsPrefix)
	if !shared {
		return nil
	}
	fleet, query, hasQuery := strings.Cut(fleet, "?")
	if hasQuery {
		above += "?" + query
	}
	bucket, err := store.Open(above)
	if err != nil {
		return err
	}
	served, err := token.Served(ctx, bucket)
	if served { // otherwise no door serves the whole bucket
		err = token.Deny(ctx, bucket, label, strings.Trim(fleet, "/"), s.Now())
	}
	if errors.Is(err, store.ErrDenied) {
		s.Notice(fmt.Sprintf("The token of %s may still work at a door: its administrator must run "+
			"'sluice token %[1]s -deny -fleet %s -store %s'", label, strings.Trim(fleet, "/"), above))
		return nil
	}
	return err
}

// checkKnown returns an error if there is nothing in the store of a box, and nobody has accepted it.
func checkKnown(ctx context.Context, s *repo.Snapshot, label contract.Label) error {
	known, err := s.Roster(ctx)
	if err != nil {
		return err
	}
	if _, there := known.Payload.Boxes[label]; there || slices.Contains(known.Returned, label) {
		return nil
	}
	for _, key := range []string{contract.EnrolmentKey(label), contract.StatusKey(label)} {
		if _, err := s.Store.Get(ctx, key, contract.MaxReport, ""); !store.IsNotExist(err) {
			return nil
		}
	}
	rows, _ := s.Rows(ctx)
	return outcome.About(outcome.InputName, status.UnknownBox(string(label), rows))
}
