package node

import (
	"context"
	"slices"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
)

// Failed returns the services of the good build that are to be up and are not, by the checks that keep it. What the
// owner of the box has stopped is not among them.
func (k Maker) Failed(ctx context.Context, good Build, applied contract.Applied) []string {
	told := k.State.Kept(applied)
	var failed []string
	for _, n := range k.Kept(ctx, good, applied).Nodes() {
		name, isService := Service(string(n.Ref))
		if !isService || n.Batch == nil { // a job has its own turn
			continue
		}
		switch n.Check(ctx).Answer {
		case graph.Failed, graph.Looping, graph.Starting:
		case graph.Hopeless:
			// One that went down with a unit that it requires would start that, which somebody may have stopped.
			if u, err := k.Manager.Unit(ctx, name); err != nil || !u.Wanted() && u.ActiveState != "failed" &&
				!u.Misconfigured() {
				continue
			}
		case graph.Success:
			if told[n.Ref].State != contract.NodeLooping { // otherwise it is up between two deaths
				continue
			}
		default:
			continue
		}
		failed = append(failed, name)
	}
	return failed
}

// withRevived adds to some services those of Revive that a build keeps up.
func (k Maker) withRevived(b Build, services []string) []string {
	for _, name := range k.Revive {
		if _, keptUp := b.Manifest.RestartOf(name); keptUp && !slices.Contains(services, name) {
			services = append(services, name)
		}
	}
	return services
}
