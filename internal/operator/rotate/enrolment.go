package rotate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/trust"
)

// ReplaceEnrolment returns the change that names a new enrolment key in the place of the old one. The home keeps its
// seed.
func ReplaceEnrolment(ctx context.Context, h *profile.Home) func(*contract.TrustPayload) error {
	return func(p *contract.TrustPayload) error {
		release, err := h.Lock(ctx) // two at once must not each make a seed
		if err != nil {
			return err
		}
		defer release()
		seed, err := h.DraftSeed(p.Number)
		if err != nil {
			return err
		}
		delete(p.Families, contract.EnrolmentLadder)
		return AddKey(trust.EnrolmentPublic(seed), []contract.Ladder{contract.EnrolmentLadder})(p)
	}
}

// ReplacesEnrolment reports whether the document names another enrolment key than the one before it.
func (p *Publication) ReplacesEnrolment() bool {
	keys := func(set trust.Set) []string { return set.Document.Payload.Families[contract.EnrolmentLadder].Keys }
	return !slices.Equal(keys(p.before), keys(p.Set))
}

// planEnrolments finds the new enrolment key, and the enrolments that it must sign.
func (p *Publication) planEnrolments(ctx context.Context) (err error) {
	if !p.ReplacesEnrolment() {
		return nil
	}
	p.seed, err = p.Home.EnrolmentSeed(p.Set)
	if errors.Is(err, profile.ErrEnrolmentReplaced) {
		if p.published { // the pointers may have to be signed again, wherever that key is
			p.Skipped = append(p.Skipped, "the enrolments of new boxes: another machine has the new enrolment key")
			return nil
		}
		return outcome.Config("the document replaces the enrolment key, and this machine does not have the new one: " +
			"publish it where 'sluice trust rekey' was run, or run that here")
	}
	if err == nil {
		p.NewBoxes, err = p.staleEnrolments(ctx)
	}
	return err
}

// staleEnrolments returns the boxes that nobody has accepted, and whose enrolments only the previous key has signed.
func (p *Publication) staleEnrolments(ctx context.Context) (map[contract.Label]contract.BoxKeys, error) {
	before := p.WithNotice(func(string) {}).Under(p.before)
	stale, err := before.NewEnrolments(ctx)
	if err != nil {
		return nil, err
	}
	invited, err := before.InvitedBy(ctx, stale)
	if err != nil {
		return nil, err
	}
	// Once the list is signed again, the previous document may know no accepted box.
	list, err := repo.NewRepo(&profile.Home{}, p.Store).Under(p.Set).Roster(ctx)
	maps.DeleteFunc(stale, func(label contract.Label, _ contract.BoxKeys) bool {
		_, accepted := list.Payload.Boxes[label]
		_, byInvitation := invited[label]
		return accepted || byInvitation
	})
	return stale, err
}

// mostNamed is how many boxes a notice names.
const mostNamed = 5

// moveEnrolments writes the new key into the deployment file, and signs with it the enrolments that still are what the
// operator saw in the list.
func (p *Publication) moveEnrolments(ctx context.Context) error {
	if p.seed == nil {
		return nil
	}
	if p.Home.Dir != "" { // else the command was given the new file
		if err := p.Home.TakeEnrolment(p.seed); err != nil {
			return err
		}
	}
	stale, err := p.staleEnrolments(ctx)
	if err != nil {
		return err
	}
	var unseen []contract.Label
	for _, label := range slices.Sorted(maps.Keys(stale)) {
		if !stale[label].Equal(p.NewBoxes[label]) {
			unseen = append(unseen, label)
			delete(stale, label)
		}
	}
	if len(unseen) > 0 { // no error: a thief could make each run fail
		p.Notice(fmt.Sprintf("Enrolled with the old file meanwhile, and not heard any more: %s. If that was you, run this "+
			"again. Otherwise run 'sluice forget' for each", phrase.Some(unseen, mostNamed)))
	}
	return p.Under(p.Set).SignEnrolments(ctx, stale)
}
