package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/invitation"
	"sluice/internal/operator/repo"
	"sluice/internal/phrase"
	"sluice/internal/status"
	"sluice/internal/trust"
)

// An InvitationRow says what has become of an invitation.
type InvitationRow struct {
	Name      contract.Label   `json:"name"`
	Kind      contract.Channel `json:"kind"`
	State     InvitationState  `json:"state"`
	Uses      int              `json:"uses"`
	Used      int              `json:"used"`
	ExpiresAt contract.Time    `json:"expires_at"`
	Refused   *Try             `json:"refused,omitzero"` // the last machine that found it used
}

// An InvitationState says whether a machine can use an invitation.
type InvitationState string

// The states.
const (
	InvitationOpen      InvitationState = "open"
	InvitationArrived   InvitationState = "arrived" // its box is not accepted yet, or waits for its secrets
	InvitationUsed      InvitationState = "used"
	InvitationExpired   InvitationState = "expired"
	InvitationWithdrawn InvitationState = "withdrawn"
)

// A Try is a machine that had an invitation, and came too late.
type Try struct {
	Label       contract.Label `json:"label"`
	Fingerprint string         `json:"fingerprint"`
	At          contract.Time  `json:"at"`
}

// Invitations returns those that are open or have ended lately, the newest last.
func Invitations(ctx context.Context, s *repo.Snapshot) ([]InvitationRow, error) {
	list, err := s.Invitations(ctx)
	if err != nil {
		return nil, err
	}
	if list.Untrusted != nil {
		s.Notice(fmt.Sprintf("The invitations in %s are not trusted, so none of their boxes is: %s", s.Store, list.Untrusted))
	}
	arrivals, err := arrivalsOf(ctx, s, list)
	if err != nil {
		return nil, err
	}
	tries, err := triesOf(ctx, s, list)
	if err != nil {
		return nil, err
	}
	all := slices.SortedFunc(maps.Values(list.Invitations), func(one, other contract.Invitation) int {
		return cmp.Or(one.Terms.At.Compare(other.Terms.At.Time), cmp.Compare(one.Terms.Name, other.Terms.Name))
	})
	rows := []InvitationRow{}
	for _, i := range all {
		terms := i.Terms
		row := InvitationRow{Name: terms.Name, Kind: terms.Kind, Uses: max(terms.Uses, 1), ExpiresAt: terms.ExpiresAt,
			Refused: tries[terms.ID()]}
		arrived := slices.ContainsFunc(arrivals, func(box arrival) bool { return box.ID() == terms.ID() })
		if arrived || i.Ended == contract.InvitationUsed {
			row.Used = 1
		} else if row.Used, err = invitation.CountUses(ctx, s.Store, terms); err != nil {
			return nil, err
		}
		switch {
		case i.Ended == contract.InvitationWithdrawn:
			row.State = InvitationWithdrawn
		case arrived:
			row.State = InvitationArrived
		case row.Used == row.Uses:
			row.State = InvitationUsed
		case s.Now().After(terms.ExpiresAt.Time):
			row.State = InvitationExpired
		default:
			row.State = InvitationOpen
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// triesOf returns the last machine that each invitation has refused, if the invitation has signed for it.
func triesOf(ctx context.Context, s *repo.Snapshot, list repo.InvitationList) (map[contract.Digest]*Try, error) {
	tries := map[contract.Digest]*Try{}
	if len(list.Invitations) == 0 {
		return tries, nil
	}
	keys, err := s.Store.List(ctx, contract.TriesPrefix)
	for id, i := range list.Invitations {
		if _, there := slices.BinarySearch(keys, contract.TryKey(id)); !there {
			continue
		}
		object, _ := s.Store.Get(ctx, contract.TryKey(id), contract.MaxEnvelope, "") // the next look may read it
		if said, err := trust.Invited(object.Data, i.Terms); err == nil {
			tries[id] = &Try{Label: said.Payload.Label, Fingerprint: said.Payload.Fingerprint(), At: contract.At(object.At)}
		}
	}
	return tries, err
}

// dropTries ends the warnings about a box that is forgotten: they would seem to be about the next one of its name.
func dropTries(ctx context.Context, s *repo.Snapshot, label contract.Label) error {
	list, err := s.Invitations(ctx)
	for id, i := range list.Invitations {
		if i.Terms.Name == label {
			err = errors.Join(err, s.Store.Delete(ctx, contract.TryKey(id)))
		}
	}
	return err
}

// arrivalAdvice names the boxes that wait for a signer.
func arrivalAdvice(ctx context.Context, s *repo.Snapshot) []string {
	list, _ := s.Invitations(ctx) // the verbs that need it say why it can't be read
	arrivals, _ := arrivalsOf(ctx, s, list)
	var labels []contract.Label
	for _, box := range arrivals {
		labels = append(labels, box.Name)
	}
	if len(labels) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("Come by invitation, and not accepted or without secrets yet: %s. Run 'sluice invite'",
		status.Some(labels))}
}

// warnOfTry is how long the operator is warned of a machine that was refused.
const warnOfTry = 7 * phrase.Day

// TryWarnings tells of machines that have lately found their invitations used. The box that got in may be a thief's.
func TryWarnings(ctx context.Context, s *repo.Snapshot) (warnings []string) {
	list, _ := s.Invitations(ctx) // the verbs that need it say why it can't be read
	tries, _ := triesOf(ctx, s, list)
	for id, try := range tries {
		i := list.Invitations[id]
		if i.Ended != contract.InvitationWithdrawn && s.Now().Sub(try.At.Time) < warnOfTry {
			warnings = append(warnings, try.warning(i.Terms, s.Now()))
		}
	}
	slices.Sort(warnings)
	return warnings
}

func (t Try) warning(terms contract.Terms, now time.Time) string {
	when := phrase.When(t.At.Time, now)
	if terms.ForMany() {
		return fmt.Sprintf("%s was refused %s: all %d uses of invitation %s are taken.", t.Label, when, terms.Uses,
			terms.Name)
	}
	return fmt.Sprintf("A second machine, with key %s, has tried the invitation of %s %s, and was refused. If that one "+
		"is yours, a stranger got in: run 'sluice forget %[2]s'.", t.Fingerprint, terms.Name, when)
}
