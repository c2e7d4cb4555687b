package config

import (
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// Group returns the group of a box, as its setup has it; the zero value if it is in none.
func Group(root layout.Root, label contract.Label) (contract.Group, error) {
	own, err := setup(root, string(label))
	name := contract.GroupName(own[contract.GroupKey])
	if err != nil || name == "" { // most boxes never decode the sections of others
		return contract.Group{}, err
	}
	data, err := setupText(root)
	if err != nil {
		return contract.Group{}, err
	}
	all, err := contract.DecodeSetup(data)
	if err != nil {
		return contract.Group{}, err
	}
	return contract.Group{Name: name, Members: all.Groups()[name].Members}, nil
}
