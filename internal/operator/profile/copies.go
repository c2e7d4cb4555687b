package profile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
)

// copiesFolder has what it takes to restore the store, beside trust/ and boxes.json. Only a restore reads it, and
// checks it as if it came from the store. Earlier releases neither read nor renew it, so a copy may be out of date.
const copiesFolder = "copies"

// newBoxesCopy has the keys of the boxes that are enrolled, and that nobody has accepted.
const newBoxesCopy = "new-boxes.json"

// maxCopy is the most bytes of a copy.
const maxCopy = max(contract.MaxBoxes, contract.MaxSetupRelease)

// Copy returns a copy; nil if there is none. The name of an object's copy is its key in the store.
func (h *Home) Copy(name string) ([]byte, error) {
	if h.Dir == "" {
		return nil, nil
	}
	data, err := durable.ReadFile(h.Path(copiesFolder, name), maxCopy)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// HasCopy reports whether there is a copy of that name.
func (h *Home) HasCopy(name string) bool {
	return h.Dir != "" && userfile.Exists(h.Path(copiesFolder, name))
}

// KeepCopy writes a copy, unless it is up to date.
func (h *Home) KeepCopy(name string, data []byte) error {
	if kept, _ := h.Copy(name); h.Dir == "" || bytes.Equal(kept, data) { // one that can't be read is replaced
		return nil
	}
	if err := h.mkdir(filepath.Join(copiesFolder, filepath.Dir(name))); err != nil {
		return err
	}
	return userfile.Disk.WriteFile(h.Path(copiesFolder, name), data, 0o600)
}

// SetupCopy is the name of the copy of a bundle of component box.
func SetupCopy(ch contract.Channel, bundle contract.Digest) string {
	return filepath.Join("setups", string(ch), string(bundle))
}

// DropOtherSetups removes the copies of a channel's earlier setups: they have secrets that were replaced.
func (h *Home) DropOtherSetups(ch contract.Channel, bundle contract.Digest) error {
	return userfile.Disk.Only(h.Path(copiesFolder, filepath.Dir(SetupCopy(ch, bundle))), string(bundle))
}

// KeepNewBoxes remembers the keys of the boxes that nobody has accepted. A box publishes them only when it is enrolled.
func (h *Home) KeepNewBoxes(of contract.Trust, boxes map[contract.Label]contract.BoxKeys) error {
	list := contract.Boxes{Envelope: contract.One, Deployment: of.Deployment, PromotedAt: of.PromotedAt,
		Payload: contract.BoxesPayload{Schema: contract.One, Boxes: map[contract.Label]contract.AcceptedBox{}}}
	for label, keys := range boxes {
		list.Payload.Boxes[label] = contract.AcceptedBox{BoxKeys: keys, At: of.PromotedAt}
	}
	return h.KeepCopy(newBoxesCopy, list.Encode())
}

// NewBoxes returns what KeepNewBoxes has remembered. Some may have been accepted or forgotten since.
func (h *Home) NewBoxes() (map[contract.Label]contract.BoxKeys, error) {
	boxes := map[contract.Label]contract.BoxKeys{}
	data, err := h.Copy(newBoxesCopy)
	if data == nil || err != nil {
		return boxes, err
	}
	list, err := contract.Spoken.DecodeBoxes(data)
	if err != nil {
		return nil, fmt.Errorf("%q: %w. Remove the file", h.Path(copiesFolder, newBoxesCopy), err)
	}
	for label, box := range list.Payload.Boxes {
		boxes[label] = box.BoxKeys
	}
	return boxes, nil
}
