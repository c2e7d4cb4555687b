package enroll

import (
	"context"
	"slices"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/graph"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// A NodeView is one thing that a good build wants true on this box, and how it is now.
type NodeView struct {
	Component contract.Component `json:"component"`
	contract.DriftRef
	Waits []string `json:"waits,omitzero"` // what it needs, and is not there
}

// Nodes looks at every node of every component's good build.
func Nodes(ctx context.Context, root layout.Root, manager systemd.Manager) ([]NodeView, error) {
	names, err := config.Components(root)
	if err != nil {
		return nil, err
	}
	out := []NodeView{}
	for _, name := range names {
		state := record.State{Root: root, Name: name}
		applied := record.Optional[contract.Applied](state, layout.Applied)
		if applied == nil {
			continue
		}
		m, _, err := record.Manifest(state.Set(applied.Version))
		if err != nil {
			out = append(out, NodeView{Component: name, DriftRef: contract.DriftRef{Ref: "set:" + string(applied.Version),
				State: contract.NodeDamaged, Text: err.Error()}})
			continue
		}
		good, _ := node.New(state, m, applied.Build) // a node tells of values that are lost
		kept := node.Maker{State: state, Manager: manager, Components: names}.Kept(ctx, good, *applied)
		refs, _ := kept.Keep(ctx, graph.Keeping{Now: contract.At(time.Now()), Pause: decide.Backoff, All: true},
			state.Kept(*applied))
		nodes, lost := kept.Nodes(), []string{}
		for i, r := range refs {
			v := NodeView{Component: name, DriftRef: r}
			for _, need := range nodes[i].Needs {
				if slices.Contains(lost, string(need)) {
					v.Waits = append(v.Waits, string(need))
				}
			}
			if r.State != contract.NodeUp {
				lost = append(lost, r.Ref)
			}
			if unit, runs := node.Service(r.Ref); runs && r.Since.IsZero() {
				if u, err := manager.Unit(ctx, unit); err == nil && u.Active() {
					v.Since = contract.At(time.UnixMicro(int64(u.Began)))
				}
			}
			out = append(out, v)
		}
	}
	return out, nil
}
