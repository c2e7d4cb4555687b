package setups

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"filippo.io/age"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/seal"
	"sluice/internal/secret"
	"sluice/internal/status"
)

// Encrypt encrypts the secrets of a setup again: for each box that an operator has accepted and that the line is for,
// and for the operators. had are those of the release before, and fresh has new ones in clear. readers are the boxes
// that can read a fresh one, or without fresh ones any of them: the operator must be able to spot an unknown box among
// them.
//
// A secret that the operator's keys can't read stays as it is, so that its boxes keep it: see Unreadable.
func Encrypt(ctx context.Context, s *repo.Snapshot, ch contract.Channel, setup contract.Setup,
	had, fresh repo.Secrets) (out repo.Secrets, readers []contract.Label, _ error) {
	ids := setup.Secrets()
	if len(ids) == 0 {
		return nil, nil, nil
	}
	target := contract.Target{Component: layout.Box, Channel: ch}
	operators, err := seal.For(s.Trust, target)
	if err != nil {
		return nil, nil, err
	}
	if len(s.Keys) == 0 { // or every secret would pass for one of an earlier key
		return nil, nil, outcome.Config("secrets can't be encrypted without your key: give it with -key")
	}
	own, err := seal.Keys(s.Keys...)
	if err != nil {
		return nil, nil, err
	}
	boxes, err := recipients(ctx, s, ch, setup)
	if err != nil {
		return nil, nil, err
	}
	size := 0
	out = repo.Secrets{}
	for _, id := range ids {
		text, there := fresh[id]
		if !there && had[id] == nil {
			return nil, nil, outcome.Usage("there is no secret %s: set it with -secret", id)
		}
		if !there {
			if text, err = secret.Open(had[id], own...); err != nil {
				out[id] = had[id]
			}
		}
		if out[id] == nil {
			all := slices.AppendSeq(slices.Clone(operators), maps.Values(boxes[id]))
			if out[id], err = secret.Share(text, all...); err != nil {
				return nil, nil, err
			}
			if there || len(fresh) == 0 {
				readers = slices.AppendSeq(readers, maps.Keys(boxes[id]))
			}
		}
		if size += len(out[id]); len(out[id]) > contract.MaxSealed || size > contract.MaxSetupRelease-contract.MaxSetup {
			return nil, nil, outcome.Usage("too many boxes may read too many secrets: give each kind of boxes its own")
		}
	}
	slices.Sort(readers)
	return out, slices.Compact(readers), nil
}

// recipients returns the boxes that may read each secret of a setup. Nothing that a box says of itself
// decides that.
func recipients(ctx context.Context, s *repo.Snapshot, ch contract.Channel, setup contract.Setup) (
	map[contract.SecretID]map[contract.Label]age.Recipient, error) {
	known, err := s.Roster(ctx)
	if err != nil {
		return nil, err
	}
	out := map[contract.SecretID]map[contract.Label]age.Recipient{}
	for _, id := range setup.Secrets() {
		out[id] = map[contract.Label]age.Recipient{}
	}
	for label, box := range known.Payload.Boxes {
		if box.Kind != ch {
			continue
		}
		reader, err := secret.For(box.Secrets)
		if err != nil {
			return nil, err
		}
		for _, id := range (contract.Setup{"": setup.For(label)}).Secrets() {
			out[id][label] = reader
		}
	}
	return out, nil
}

// SecretsOf returns the keys of the secrets that a channel of component box promotes for a box.
func SecretsOf(ctx context.Context, s *repo.Snapshot, ch contract.Channel, label contract.Label) ([]string, error) {
	setup, _, _, err := s.Setup(ctx, ch)
	section := setup.For(label)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(section)), func(key string) bool {
		return contract.SecretOf(section[key]) == ""
	}), err
}

// UnacceptedWarnings says which boxes of a channel of component box can't read the secrets of a setup, because nobody
// has accepted them there. rows are those of all boxes.
func UnacceptedWarnings(ch contract.Channel, setup contract.Setup, rows []status.Row) []string {
	var out []string
	for _, r := range rows {
		section := setup.For(contract.Label(r.Label))
		secrets := slices.DeleteFunc(slices.Sorted(maps.Keys(section)), func(key string) bool {
			return contract.SecretOf(section[key]) == ""
		})
		if r.Component == layout.Box && r.Channel == string(ch) && (r.New || r.ChangedKind()) && len(secrets) > 0 {
			out = append(out, fmt.Sprintf("%s is not accepted, so it can't read %s: run 'sluice trust accept %[1]s', "+
				"and then 'sluice set -again -channel %[3]s'", r.Label, strings.Join(secrets, ", "), ch))
		}
	}
	return out
}

// LaterReaderWarnings says which boxes were accepted after an earlier release of a setup was encrypted. Each keeps the
// secrets that it has, but can read none of that release.
func LaterReaderWarnings(ch contract.Channel, release contract.Release, setup contract.Setup,
	rows []status.Row) []string {
	var later []string
	for _, r := range rows {
		if r.Follows(contract.Target{Component: layout.Box, Channel: ch}) && r.AcceptedAt.After(release.ReleasedAt.Time) &&
			len(contract.Setup{"": setup.For(contract.Label(r.Label))}.Secrets()) > 0 {
			later = append(later, r.Label)
		}
	}
	if len(later) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("that setup is not encrypted for %s: run 'sluice set -again -channel %s' afterwards",
		status.Some(later), ch)}
}
