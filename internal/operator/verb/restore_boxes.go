package verb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/profile"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// ownRoster returns the home's list of accepted boxes, and its signed form.
func (p *RestorePlan) ownRoster() (contract.Boxes, []byte, error) {
	kept, err := durable.ReadFile(p.request.Home.Path(profile.RosterFile), contract.MaxBoxes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return contract.Boxes{}, nil, err
	}
	own, err := p.snapshot.Trust.Boxes(kept)
	if err != nil { // there is none, or a key that signed it was removed
		return contract.Boxes{}, nil, nil
	}
	return own, kept, nil
}

// planBoxes plans the list of accepted boxes, and the enrolments.
func (p *RestorePlan) planBoxes(ctx context.Context) error {
	own, kept, err := p.ownRoster()
	if err != nil {
		return err
	}
	there, err := p.stored(ctx, contract.BoxesKey, contract.MaxBoxes)
	if err != nil {
		return err
	}
	theirs, err := p.snapshot.Trust.Boxes(there.Data)
	switch {
	case contract.IsUpgrade(err) || outcome.CodeOf(err) == reason.WrongDeployment:
		return fmt.Errorf("%q of %s: %w", contract.BoxesKey, p.request.Store, err)
	case theirs.PromotedAt.After(own.PromotedAt.Time):
		return p.errNewer(contract.BoxesKey)
	case own.PromotedAt.After(theirs.PromotedAt.Time):
		p.objects = append(p.objects, restoredObject{contract.BoxesKey, kept, there.ETag})
	}
	p.Boxes = len(own.Payload.Boxes)
	return p.planEnrolments(ctx, own)
}

// planEnrolments signs again what boxes have said when they were enrolled, since no box says it twice. Without that, a
// box that nobody has accepted is not heard, and another machine could be enrolled under its name.
func (p *RestorePlan) planEnrolments(ctx context.Context, accepted contract.Boxes) error {
	home := p.request.Home
	boxes, err := home.NewBoxes()
	if err != nil {
		return err
	}
	for label, box := range accepted.Payload.Boxes {
		boxes[label] = box.BoxKeys
	}
	forgotten, err := home.Forgotten(accepted)
	if err != nil {
		return err
	}
	stored, err := p.request.Store.List(ctx, contract.EnrolmentPrefix)
	if err != nil {
		return err
	}
	seed, err := home.EnrolmentSeed(p.snapshot.Trust)
	replaced := errors.Is(err, profile.ErrEnrolmentReplaced)
	if replaced {
		seed = home.Deployment.Enrolment // good enough to keep the name of an accepted box taken
	} else if err != nil {
		return err
	}
	for label, keys := range boxes {
		_, gone := forgotten[keys.Digest()]
		if _, there := slices.BinarySearch(stored, contract.EnrolmentKey(label)); there || gone {
			continue
		}
		if _, isAccepted := accepted.Payload.Boxes[label]; replaced && !isAccepted {
			p.LostBoxes = append(p.LostBoxes, label)
			continue
		}
		p.enrolments = append(p.enrolments, restoredObject{key: contract.EnrolmentKey(label),
			data: trust.SignEnrolment(seed, p.snapshot.Trust.Document.Deployment, label, keys, contract.At(p.snapshot.Now()))})
	}
	slices.Sort(p.LostBoxes)
	return nil
}

// planInvitations plans their list, if the store has an older one than the home.
func (p *RestorePlan) planInvitations(ctx context.Context) error {
	kept, err := p.request.Home.Copy(contract.InvitationsKey)
	own, untrusted := p.snapshot.Trust.Invitations(kept)
	if err != nil || untrusted != nil {
		return err
	}
	there, err := p.stored(ctx, contract.InvitationsKey, contract.MaxInvitationsSize)
	if theirs, _ := p.snapshot.Trust.Invitations(there.Data); err == nil && own.PromotedAt.After(theirs.PromotedAt.Time) {
		p.objects = append(p.objects, restoredObject{contract.InvitationsKey, kept, there.ETag})
	}
	return err
}

// planActs plans their list, if the home has all acts of the store's and more. If each lacks some, it takes a key to
// merge them, as the next act does.
func (p *RestorePlan) planActs(ctx context.Context) error {
	kept, err := p.request.Home.Copy(contract.ActsKey)
	own, untrusted := p.snapshot.Trust.Acts(kept)
	if err != nil || untrusted != nil {
		return err
	}
	there, err := p.stored(ctx, contract.ActsKey, contract.MaxActsSize)
	theirs, untrusted := p.snapshot.Trust.Acts(there.Data)
	if err == nil && !contract.IsUpgrade(untrusted) && own.Covers(theirs) && !theirs.Covers(own) {
		p.objects = append(p.objects, restoredObject{contract.ActsKey, kept, there.ETag})
	}
	return err
}

// planTokens plans the tokens of the door.
func (p *RestorePlan) planTokens(ctx context.Context, storeIsDamaged bool) error {
	home := p.request.Home
	if !slices.ContainsFunc(token.Objects, home.HasCopy) {
		served, err := token.Served(ctx, p.request.Store)
		if errors.Is(err, store.ErrDenied) { // see repo.KeepCopies
			return nil
		}
		p.LostTokens = !served && strings.HasPrefix(home.Deployment.Store, "https://")
		return err
	}
	for _, key := range token.Objects {
		if err := p.planTokensIn(ctx, key, storeIsDamaged); err != nil {
			return err
		}
	}
	return nil
}

// planTokensIn leaves the object of a store alone that lacks nothing else: a token that is not in it was revoked.
func (p *RestorePlan) planTokensIn(ctx context.Context, key string, storeIsDamaged bool) error {
	kept, err := p.request.Home.Copy(key)
	if kept == nil || err != nil {
		return err
	}
	theirs, etag, err := token.ReadObject(ctx, p.request.Store, key, "")
	if err != nil || etag != "" && !storeIsDamaged {
		return err
	}
	own, err := token.DecodeCopy(kept)
	if err != nil {
		return fmt.Errorf("this machine's copy of %q: %w", key, err)
	}
	if merged := token.Merge(theirs, own).Encode(); !bytes.Equal(merged, theirs.Encode()) {
		p.objects = append(p.objects, restoredObject{key, merged, etag})
	}
	return nil
}
