package rotate

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// A signedAgain is an object that replaces the one with an ETag.
type signedAgain struct {
	data []byte
	etag string
}

// signInvitations plans what becomes of the invitations. Nothing says which key has made one, and a thief's would get a
// box accepted long after the key is gone. So those for one box end with any key that could sign them. Those for many
// stay: they get nobody accepted, and an image may hold one.
func (p *Publication) signInvitations(ctx context.Context) error {
	object, err := p.Store.Get(ctx, contract.InvitationsKey, contract.MaxInvitationsSize, "")
	if err != nil && !store.IsNotExist(err) {
		return err
	}
	// A thief may hide the store's list now. Later verbs would go by this machine's copy, and find all still open.
	kept, _ := p.Home.Copy(contract.InvitationsKey)
	list, staysTrusted := p.newestInvitations(object.Data, kept)
	if list.PromotedAt.IsZero() {
		return nil
	}
	if p.removesSigner() {
		p.withdrawInvitations(list.Payload.Invitations)
	}
	if staysTrusted && len(p.Withdrawn) == 0 {
		return nil
	}
	list.PromotedAt = contract.At(list.PromotedAt.Add(1))
	p.invitations = signedAgain{trust.Sign(contract.InvitationsLadder, list.Encode(), p.Keys...).Encode(), object.ETag}
	if _, err := p.Set.Invitations(p.invitations.data); err != nil {
		return outcome.Config("the list of invitations must be signed again: %w. Use -key to give the keys for that", err)
	}
	return nil
}

// newestInvitations returns the newest of some signed lists that is trusted before or after the publication.
func (p *Publication) newestInvitations(signed ...[]byte) (newest contract.Invitations, staysTrusted bool) {
	for _, data := range signed {
		list, err := p.Set.Invitations(data)
		stays := err == nil
		if !stays {
			list, err = p.before.Invitations(data)
		}
		if err == nil && list.PromotedAt.After(newest.PromotedAt.Time) {
			newest = list
			staysTrusted = stays
		}
	}
	return newest, staysTrusted
}

func (p *Publication) removesSigner() bool {
	signers := func(set trust.Set) []string { return set.Document.Payload.Families[contract.PointerLadder].Keys }
	return slices.ContainsFunc(signers(p.before), func(id string) bool { return !slices.Contains(signers(p.Set), id) })
}

func (p *Publication) withdrawInvitations(all map[contract.Digest]contract.Invitation) {
	for _, i := range slices.SortedFunc(maps.Values(all), func(one, other contract.Invitation) int {
		return cmp.Compare(one.Terms.Name, other.Terms.Name)
	}) {
		switch {
		case i.Ended != "":
		case i.Terms.ForMany():
			p.Staying = append(p.Staying, i.Terms)
		default:
			p.Withdrawn = append(p.Withdrawn, i.Terms)
			all[i.Terms.ID()] = contract.Invitation{Terms: i.Terms, Ended: contract.InvitationWithdrawn,
				EndedAt: contract.At(p.Now())}
		}
	}
}

func (p *Publication) writeInvitations(ctx context.Context) error {
	if p.invitations.data == nil {
		return nil
	}
	_, err := store.PutBytes(ctx, p.Store, contract.InvitationsKey, p.invitations.data,
		store.Condition{IfMatch: p.invitations.etag, IfNone: p.invitations.etag == ""})
	if err == nil {
		_, err = p.Under(p.Set).Invitations(ctx) // which this machine then remembers
	}
	return err
}
