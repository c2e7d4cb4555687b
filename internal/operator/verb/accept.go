package verb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/parallel"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
)

// AcceptBoxes lets boxes be trusted that say which keys they have, and of which kind they are. A person has to see the
// plan: nobody else knows whether there is such a box.
type AcceptBoxes struct {
	Labels []contract.Label // none: all that are new
}

// An AcceptPlan has the boxes to accept.
type AcceptPlan struct {
	Boxes map[contract.Label]contract.AcceptedBox
	// ChangedKind has those that were accepted as another kind. They are only accepted by name: an attacker who has
	// compromised one would get the secrets of its new kind.
	ChangedKind map[contract.Label]contract.AcceptedBox

	repo *repo.Repo
}

// An AcceptResult says what has come of an AcceptPlan.
type AcceptResult struct {
	Accepted    []contract.Label
	Changed     []contract.Label   // not accepted: they say something else than in the plan
	NeedSecrets []contract.Channel // the kinds whose secrets have yet to be encrypted for them
}

// Plan finds the boxes.
func (a AcceptBoxes) Plan(ctx context.Context, s *repo.Snapshot) (*AcceptPlan, error) {
	candidates, err := NewBoxes(ctx, s)
	if err != nil {
		return nil, err
	}
	p := &AcceptPlan{Boxes: map[contract.Label]contract.AcceptedBox{},
		ChangedKind: map[contract.Label]contract.AcceptedBox{}, repo: s.Repo}
	for _, label := range a.Labels {
		box, there := candidates[label]
		if !there {
			return nil, outcome.Unknown("new box", label, Labels(candidates), "sluice status")
		}
		p.Boxes[label] = box
	}
	for label, box := range candidates {
		switch {
		case len(a.Labels) > 0:
		case box.At.IsZero():
			p.Boxes[label] = box
		default:
			p.ChangedKind[label] = box
		}
	}
	return p, nil
}

// Commit accepts the boxes that still say the same: a person may take long to check them. One that keeps changing stops
// no other.
func (p *AcceptPlan) Commit(ctx context.Context) (result AcceptResult, _ error) {
	s, err := p.repo.Snapshot(ctx)
	if err != nil {
		return result, err
	}
	now, err := NewBoxes(ctx, s)
	if err != nil {
		return result, err
	}
	same := map[contract.Label]contract.AcceptedBox{}
	for _, label := range Labels(p.Boxes) {
		if box := p.Boxes[label]; now[label].Equal(box.BoxKeys) && now[label].Kind == box.Kind {
			same[label] = box
		} else {
			result.Changed = append(result.Changed, label)
		}
	}
	if len(same) == 0 {
		return result, errors.New("no box was accepted")
	}
	if err := Accept(ctx, s, same); err != nil {
		return result, err
	}
	result.Accepted = Labels(same)
	for _, label := range result.Accepted {
		kind := same[label].Kind
		if kind == "" || slices.Contains(result.NeedSecrets, kind) {
			continue
		}
		secrets, err := setups.SecretsOf(ctx, s, kind, label)
		if err != nil {
			s.Notice(fmt.Sprintf("warning: can't tell whether they need secrets: %s", err))
			break
		}
		if len(secrets) > 0 {
			result.NeedSecrets = append(result.NeedSecrets, kind)
		}
	}
	return result, nil
}

// NewBoxes returns what boxes say about themselves that nobody has accepted yet as what they are: new ones,
// and those that are of another kind now. These have the time when they were accepted.
func NewBoxes(ctx context.Context, s *repo.Snapshot) (map[contract.Label]contract.AcceptedBox, error) {
	known, err := s.Roster(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := s.Rows(ctx)
	if err != nil {
		return nil, err
	}
	out := map[contract.Label]contract.AcceptedBox{}
	kinds := map[contract.Label]contract.Channel{}
	for _, r := range rows {
		if r.Component != layout.Box {
			continue
		}
		label := contract.Label(r.Label)
		kinds[label] = contract.Channel(r.Channel)
		if r.ChangedKind() {
			box := known.Payload.Boxes[label]
			box.Kind = kinds[label]
			out[label] = box
		}
	}
	keys, err := s.Store.List(ctx, contract.EnrolmentPrefix)
	if err != nil {
		return nil, err
	}
	var labels []contract.Label
	for _, key := range keys {
		label, ok := contract.ParseBoxKey(key, contract.EnrolmentPrefix)
		if _, there := known.Payload.Boxes[label]; ok && !there {
			labels = append(labels, label)
		}
	}
	boxes := make([]contract.BoxKeys, len(labels))
	errs := make([]error, len(labels))
	parallel.Each(len(labels), func(i int) { boxes[i], errs[i] = s.Reader().Keys(ctx, known, labels[i]) })
	for i, label := range labels {
		if errs[i] == nil {
			out[label] = contract.AcceptedBox{BoxKeys: boxes[i], Kind: kinds[label]}
		} else {
			s.Notice(fmt.Sprintf("%s: %s", label, errs[i]))
		}
	}
	return out, nil
}

// Accept adds boxes to the signed list.
func Accept(ctx context.Context, s *repo.Snapshot, boxes map[contract.Label]contract.AcceptedBox) error {
	return s.EditRoster(ctx, func(p *contract.BoxesPayload) error {
		list := p.Boxes
		for label, box := range boxes {
			if had, there := list[label]; there && !had.Equal(box.BoxKeys) {
				return outcome.Config("%s is accepted already, with other keys: if it was replaced, run 'sluice forget %[1]s' "+
					"first", label)
			}
			box.At = contract.At(s.Now())
			list[label] = box
		}
		return nil
	})
}

// Labels returns the names of boxes, sorted.
func Labels(boxes map[contract.Label]contract.AcceptedBox) []contract.Label {
	return slices.Sorted(maps.Keys(boxes))
}
