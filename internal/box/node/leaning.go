package node

import (
	"slices"

	"sluice/internal/box/graph"
)

// Leaning returns the services of other components that ran when the roll began and need this component. Nobody has
// seen them run with the other build of it, so they start again, or read it anew, and are judged with it.
func (k Maker) Leaning() (units []string) {
	for _, d := range k.Dependants {
		units = append(units, k.Running(d)...)
	}
	return units
}

// Running returns the services of a build, of those that a release restarts, that were active when the roll began.
func (k Maker) Running(b Build) []string {
	var units []string
	for _, r := range b.Manifest.Units.Restart {
		units = append(units, r.Unit)
	}
	return slices.DeleteFunc(k.instances(units), func(u string) bool { return !slices.Contains(k.WasActive, u) })
}

// leaning are a node each of them. Both builds of a move have them. Without another build nothing changes for them.
func (m *move) leaning(other Build) []graph.Node {
	if other.None() {
		return nil
	}
	var nodes []graph.Node
	for _, u := range m.Leaning() {
		nodes = append(nodes, graph.Node{Ref: graph.Ref("service:" + u), Step: stepServices, Batch: m.services,
			Needs: []graph.Ref{Link, Environment, "reload"}})
	}
	return nodes
}
