package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
)

// AcceptBoxes lets boxes be trusted that say which keys they have, and of which kind they are. A person has to see the
// plan, unless the request has the fingerprint: nobody else knows whether there is such a box.
type AcceptBoxes struct {
	Labels []contract.Label // none: all that are new
	// Fingerprint is that of the keys of the only label, as the box itself has told it; nil: none is given.
	Fingerprint *string
}

// fingerprintForm is that of contract.BoxKeys.Fingerprint, in either case.
var fingerprintForm = regexp.MustCompile(`^[0-9a-fA-F]{32}$`)

// Check returns an error if the request contradicts itself.
func (a AcceptBoxes) Check() error {
	switch {
	case a.Fingerprint == nil:
	case len(a.Labels) != 1:
		return outcome.Usage("-fingerprint is that of one box: sluice trust accept LABEL -fingerprint KEY")
	case !fingerprintForm.MatchString(*a.Fingerprint):
		return outcome.Usage("-fingerprint must be all 32 digits of the key that 'sluice enroll' has printed on the box")
	}
	return nil
}

// An AcceptPlan has the boxes to accept.
type AcceptPlan struct {
	Boxes map[contract.Label]contract.AcceptedBox
	// ChangedKind has those that were accepted as another kind. They are only accepted by name: an attacker who has
	// compromised one would get the secrets of its new kind.
	ChangedKind map[contract.Label]contract.AcceptedBox
	// Already is the box of a fingerprint, if that is accepted with these keys.
	Already contract.Label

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
	if err := a.Check(); err != nil {
		return nil, err
	}
	candidates, err := NewBoxes(ctx, s)
	if err != nil {
		return nil, err
	}
	p := &AcceptPlan{Boxes: map[contract.Label]contract.AcceptedBox{},
		ChangedKind: map[contract.Label]contract.AcceptedBox{}, repo: s.Repo}
	if a.Fingerprint != nil {
		return p, p.byFingerprint(ctx, s, candidates, a.Labels[0], strings.ToLower(*a.Fingerprint))
	}
	for _, label := range a.Labels {
		box, there := candidates[label]
		if !there {
			return nil, outcome.About(outcome.InputName, outcome.Unknown("new box", label, Labels(candidates), "sluice status"))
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

// byFingerprint plans to accept a box if it has these keys. They don't vouch for a change of its kind: a script that
// runs again would give a compromised box the secrets of any kind.
func (p *AcceptPlan) byFingerprint(ctx context.Context, s *repo.Snapshot,
	candidates map[contract.Label]contract.AcceptedBox, label contract.Label, fingerprint string) error {
	roster, err := s.Roster(ctx)
	if err != nil {
		return err
	}
	listed, accepted := roster.Payload.Boxes[label]
	box, isCandidate := candidates[label]
	switch {
	case !accepted && !isCandidate:
		return outcome.Unknown("new box", label, Labels(candidates), "sluice status")
	case accepted && listed.Fingerprint() != fingerprint:
		return outcome.Config("%s is accepted with key %s, which is not the one given. Nothing was changed. If the box "+
			"was replaced, run 'sluice forget %[1]s', and enroll it again", label, listed.Fingerprint())
	case !accepted && box.Fingerprint() != fingerprint:
		return outcome.Config("%s is enrolled with key %s, which is not the one given. Nothing was changed. If yours is "+
			"from that box, another machine has taken its name: run 'sluice forget %[1]s', and enroll it again", label,
			box.Fingerprint())
	case !isCandidate:
		p.Already = label
	case listed.Kind != "":
		p.Already = label
		p.ChangedKind[label] = box
	default: // it is new, or had not said its kind when it was accepted
		p.Boxes[label] = box
	}
	return nil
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
	s.KeepCopies(ctx) // of the tokens of invited ones
	result.Accepted = Labels(same)
	s.Record(ctx, contract.Act{Kind: contract.ActBoxesAccepted, Names: result.Accepted})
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
	enrolled, err := s.NewEnrolments(ctx)
	if err != nil {
		return nil, err
	}
	invited, err := s.InvitedBy(ctx, enrolled)
	for label, keys := range enrolled { // the kind is that which the operator has signed, whatever the box says
		out[label] = contract.AcceptedBox{BoxKeys: keys, Kind: cmp.Or(invited[label].Kind, kinds[label])}
	}
	return out, err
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
