package repo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/parallel"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// NewEnrolments returns the keys of the boxes that are enrolled, and that nobody has accepted. An enrolment that is not
// valid gets a notice.
func (s *Snapshot) NewEnrolments(ctx context.Context) (map[contract.Label]contract.BoxKeys, error) {
	known, err := s.Roster(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := s.Store.List(ctx, contract.EnrolmentPrefix)
	if err != nil {
		return nil, err
	}
	var labels []contract.Label
	for _, key := range listed {
		label, ok := contract.ParseBoxKey(key, contract.EnrolmentPrefix)
		if _, accepted := known.Payload.Boxes[label]; ok && !accepted {
			labels = append(labels, label)
		}
	}
	keys := make([]contract.BoxKeys, len(labels))
	errs := make([]error, len(labels))
	parallel.Each(len(labels), func(i int) { keys[i], errs[i] = s.Reader().Keys(ctx, known, labels[i]) })
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	boxes := map[contract.Label]contract.BoxKeys{}
	for i, label := range labels {
		switch {
		case errs[i] == nil:
			boxes[label] = keys[i]
		case errors.Is(errs[i], store.ErrTransient): // which says nothing about the box
			return nil, errs[i]
		default:
			s.Notice(fmt.Sprintf("%s: %s", label, errs[i]))
		}
	}
	return boxes, nil
}

// SignEnrolments writes the enrolments of boxes, signed with this machine's enrolment key, over those that the store
// has. If the trust document does not name that key, it writes none.
func (s *Snapshot) SignEnrolments(ctx context.Context, boxes map[contract.Label]contract.BoxKeys) error {
	seed, err := s.Home.EnrolmentSeed(s.Trust)
	if err != nil {
		return err
	}
	labels := slices.Collect(maps.Keys(boxes))
	now := contract.At(s.Now())
	errs := make([]error, len(labels))
	parallel.Each(len(labels), func(i int) {
		label := labels[i]
		signed := trust.SignEnrolment(seed, s.Trust.Document.Deployment, label, boxes[label], now)
		if _, err := store.PutBytes(ctx, s.Store, contract.EnrolmentKey(label), signed, store.Condition{}); err != nil {
			errs[i] = fmt.Errorf("writing the enrolment of %s: %w", label, err)
		}
	})
	return cmp.Or(errs...)
}

// InvitedBy returns for those of some boxes whose enrolments name one of the open invitations which one that is.
func (s *Snapshot) InvitedBy(ctx context.Context,
	boxes map[contract.Label]contract.BoxKeys) (map[contract.Label]contract.Terms, error) {
	list, err := s.Invitations(ctx)
	if err != nil || len(list.Invitations) == 0 {
		return nil, err
	}
	labels := slices.Collect(maps.Keys(boxes))
	ids := make([]contract.Digest, len(labels))
	errs := make([]error, len(labels))
	parallel.Each(len(labels), func(i int) {
		var object store.Object
		object, errs[i] = s.Store.Get(ctx, contract.EnrolmentKey(labels[i]), contract.MaxEnvelope, "")
		ids[i] = trust.InvitationOf(object.Data)
	})
	invited := map[contract.Label]contract.Terms{}
	for i, label := range labels {
		if invitation, listed := list.Invitations[ids[i]]; listed && invitation.Ended == "" {
			invited[label] = invitation.Terms
		}
	}
	return invited, cmp.Or(slices.DeleteFunc(errs, store.IsNotExist)...)
}
