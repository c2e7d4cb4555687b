package status

import (
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// Parts are the components that boxes install, remove, or restart because of a new setup, and what of each changes.
type Parts map[contract.Component]Part

// A Part is what a setup says of a component.
type Part int

// The parts. If both change, the channel takes precedence.
const (
	ItsValues  Part = iota + 1
	SameValues      // which are set again, so an earlier failure of them is reported, too
	ItsChannel
)

// Rolls returns the components that boxes install, remove, or restart because of a new setup.
func Rolls(before, after contract.Setup) Parts {
	rolls := Parts{}
	for _, label := range slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after))) {
		was := before.For(label)
		is := after.For(label)
		for _, c := range slices.Concat(slices.Collect(maps.Keys(was.Components())),
			slices.Collect(maps.Keys(is.Components()))) {
			switch {
			case was.Components()[c] != is.Components()[c]:
				rolls[c] = ItsChannel
			case !maps.Equal(was.Values(c), is.Values(c)):
				rolls[c] = max(rolls[c], ItsValues)
			}
		}
	}
	return rolls
}

// PartsOf returns what the lines of a `sluice set` are about that changes nothing.
func PartsOf(lines []string) Parts {
	parts := Parts{}
	for _, line := range lines {
		key, _, _ := strings.Cut(line, "=")
		name, _, valued := strings.Cut(key, ".")
		switch c := contract.Component(name); {
		case contract.IsComponent(key):
			parts[c] = ItsChannel
		case valued:
			parts[c] = max(parts[c], SameValues)
		}
	}
	return parts
}
