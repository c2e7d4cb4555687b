package verb

import (
	"bytes"
	"context"
	"crypto/ed25519"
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
	enrolmentKey := ed25519.NewKeyFromSeed(home.Deployment.Enrolment)
	for label, keys := range boxes {
		_, gone := forgotten[keys.Digest()]
		if _, there := slices.BinarySearch(stored, contract.EnrolmentKey(label)); there || gone {
			continue
		}
		enrolment := contract.Enrolment{Envelope: contract.One, Deployment: p.snapshot.Trust.Document.Deployment,
			PromotedAt: contract.At(p.snapshot.Now()),
			Payload:    contract.EnrolmentPayload{Schema: contract.One, Label: label, BoxKeys: keys}}
		p.enrolments = append(p.enrolments, restoredObject{key: contract.EnrolmentKey(label),
			data: trust.Sign(contract.EnrolmentLadder, enrolment.Encode(), enrolmentKey).Encode()})
	}
	return nil
}

// planTokens plans the tokens of the door. The list of a store that lacks nothing else stays as it is: a token that is
// not in it was revoked.
func (p *RestorePlan) planTokens(ctx context.Context, storeIsDamaged bool) error {
	theirs, etag, err := token.Read(ctx, p.request.Store, "")
	if errors.Is(err, store.ErrDenied) && !p.request.Home.HasCopy(token.Key) { // see repo.KeepCopies
		return nil
	}
	if err != nil || etag != "" && !storeIsDamaged {
		return err
	}
	kept, err := p.request.Home.Copy(token.Key)
	if kept == nil || err != nil {
		p.LostTokens = etag == "" && strings.HasPrefix(p.request.Home.Deployment.Store, "https://")
		return err
	}
	own, err := token.DecodeCopy(kept)
	if err != nil {
		return fmt.Errorf("this machine's copy of %q: %w", token.Key, err)
	}
	if merged := token.Merge(theirs, own).Encode(); !bytes.Equal(merged, theirs.Encode()) {
		p.objects = append(p.objects, restoredObject{token.Key, merged, etag})
	}
	return nil
}
