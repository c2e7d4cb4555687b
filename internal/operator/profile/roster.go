package profile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
)

// RosterFile is the home's copy of the accepted boxes.
const RosterFile = "boxes.json"

// confirmedFile is the list as this machine has last written it. What differs from it, others
// have changed since.
const confirmedFile = "confirmed.json"

// forgottenFile has the forgotten keys of all lists that this machine has seen.
const forgottenFile = "forgotten.json"

// Forgotten returns the keys that are never trusted again: those of some lists, and of all that this machine has seen
// before.
func (h *Home) Forgotten(lists ...contract.Boxes) (map[contract.Digest]contract.Time, error) {
	all := contract.Boxes{Envelope: contract.One, Payload: contract.BoxesPayload{Schema: contract.One,
		Boxes: map[contract.Label]contract.AcceptedBox{}, Forgotten: map[contract.Digest]contract.Time{}}}
	known := all.Payload.Forgotten
	if h.Dir != "" {
		data, err := durable.ReadFile(h.Path(forgottenFile), contract.MaxBoxes)
		if err == nil {
			var before contract.Boxes
			before, err = contract.Spoken.DecodeBoxes(data) // this machine wrote it
			maps.Copy(known, before.Payload.Forgotten)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%q: %w", h.Path(forgottenFile), err)
		}
	}
	before := len(known)
	for _, list := range lists {
		maps.Copy(known, list.Payload.Forgotten)
		all.Deployment = cmp.Or(list.Deployment, all.Deployment)
	}
	if h.Dir == "" || len(known) == before {
		return known, nil
	}
	return known, userfile.Disk.WriteFile(h.Path(forgottenFile), all.Encode(), 0o600)
}

// KeepRoster remembers the newest list of accepted boxes.
func (h *Home) KeepRoster(data []byte) error {
	if h.Dir == "" {
		return nil
	}
	return userfile.Disk.WriteFile(h.Path(RosterFile), data, 0o600)
}

// ConfirmRoster remembers a list of accepted boxes that this machine has written.
func (h *Home) ConfirmRoster(data []byte) error {
	if h.Dir == "" {
		return nil
	}
	return errors.Join(h.KeepRoster(data), userfile.Disk.WriteFile(h.Path(confirmedFile), data, 0o600))
}

// Unconfirmed returns the boxes of a list that this machine has not accepted itself, or whose
// keys have changed since. A stolen key can change the list, too.
func (h *Home) Unconfirmed(list contract.Boxes) []contract.Label {
	var own contract.Boxes
	if data, err := durable.ReadFile(h.Path(confirmedFile), contract.MaxBoxes); err == nil && h.Dir != "" {
		if e, err := contract.Spoken.DecodeEnvelopeUpTo(contract.MaxBoxes, data); err == nil {
			own, _ = contract.Spoken.DecodeBoxes(e.Payload) // this machine wrote it
		}
	}
	var out []contract.Label
	for _, label := range slices.Sorted(maps.Keys(list.Payload.Boxes)) {
		if had, there := own.Payload.Boxes[label]; !there || !had.Equal(list.Payload.Boxes[label].BoxKeys) {
			out = append(out, label)
		}
	}
	return out
}
