package stage

import (
	"context"

	"sluice/internal/box/graph"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// Changes lists the nodes that applying a build would change on this box: what
// would come down, then what would come up. The service manager is not asked,
// since stage has no way to it: units are told by their files alone.
func Changes(state record.State, m contract.Manifest) ([]string, error) {
	var good node.Build
	applied, ok, err := record.Load[contract.Applied](state, layout.Applied)
	if err != nil {
		return nil, err
	}
	if ok {
		m, _, err := record.Manifest(state.Set(applied.Version))
		if err != nil {
			return nil, err
		}
		good, _ = node.New(state, m, applied.Build) // a node tells of values that are lost
	}
	names, err := config.Components(state.Root)
	if err != nil {
		return nil, err
	}
	k := node.Maker{State: state, Manager: &systemd.Offline{Root: state.Root}, Components: names}
	conf, err := config.LoadComponent(state.Root, state.Name)
	if err != nil {
		return nil, err
	}
	_, values, err := m.Environment(conf.Values)
	if err != nil {
		return nil, err
	}
	target, err := node.New(state, m, contract.Build{Tuple: contract.Tuple{Version: m.Version}, Values: values})
	if err != nil {
		return nil, err
	}
	move := k.Graph(target, good)
	var down, up []string
	for _, n := range move.Nodes() {
		switch {
		case !move.Wanted(n.Ref):
			down = append([]string{"- " + string(n.Ref)}, down...)
		case n.Check == nil:
			up = append(up, "+ "+string(n.Ref))
		default:
			// What is done again in every roll, because asking costs as much, is no change.
			if is := n.Check(context.Background()); !is.There() && is.Answer != graph.Immaterial {
				up = append(up, "+ "+string(n.Ref))
			}
		}
	}
	return append(down, up...), nil
}
