package config

import (
	"cmp"
	"errors"
	"io/fs"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// CheckBox returns the first mistake in box.conf that would stop a program of the box. It names the file.
func CheckBox(root layout.Root) error {
	box, err := readBox(root)
	if err != nil {
		return err
	}
	if err := cmp.Or(box.checkNames(), box.checkNumbers()); err != nil {
		return outcome.Config("%q: %w", root.Path(layout.BoxConf, ""), err)
	}
	return nil
}

// Salvage returns what it takes to report a mistake in box.conf: the store, the label and the fleet, from given or
// else from the lines that can be read. All other keys have their defaults.
//
// The label has no default here. The mistake may be in its key, and then the box would report under another name.
func Salvage(root layout.Root, given Box) (Box, error) {
	data, err := readLimited(root.Path(layout.BoxConf, ""), maxConf)
	if errors.Is(err, fs.ErrPermission) {
		return Box{}, err
	}
	box := Box{Store: given.Store, Label: given.Label, Fleet: given.Fleet, Poll: DefaultPoll}
	keys := map[string]*string{Key("store"): &box.Store, Key("label"): &box.Label, Key("fleet"): &box.Fleet}
	for s, err := range settings(data) {
		if field, wanted := keys[s.key]; wanted && err == nil {
			*field = cmp.Or(*field, s.value)
		}
	}
	if _, err := contract.Parse[contract.Label](box.Fleet); err != nil {
		box.Fleet = ""
	}
	if box.Store == "" || box.Label == "" {
		return Box{}, outcome.Config("it takes %s and %s to report that", Key("store"), Key("label"))
	}
	return box, box.checkNames()
}
