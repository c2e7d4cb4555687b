package node

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
	"sluice/internal/systemd"
)

// From the switch until the node of the data has run, a service that starts would be one build's program on the data of
// the other, with no copy to go back to. So a barrier stands for that time. What runs goes on running.
const (
	barrierRaised graph.Ref = "barrier:up"
	barrierLifted graph.Ref = "barrier:down"
)

// barrierLimit ends a barrier that no recovery has lifted. It is longer than copying a folder may take.
const barrierLimit = 3 * time.Hour

func (k Maker) barrierName() string { return "sluice-barrier-" + string(k.State.Name) + ".service" }

// dataNodes are the node of the data and its barrier.
func (m *move) dataNodes() []graph.Node {
	if m.Still {
		return nil
	}
	var nodes []graph.Node
	if m.Data != nil && !m.Boot { // at boot all services wait for recovery
		nodes = append(nodes, graph.Node{Ref: barrierRaised, Step: stepBarrier, Up: m.raiseBarrier})
	}
	if m.Data != nil { // also on the way back from a first install, which may have found data
		nodes = append(nodes, m.data())
	}
	if m.Data != nil || m.Back { // the way forward may have raised it, and then found no data
		nodes = append(nodes, m.liftBarrier())
	}
	return nodes
}

// raiseBarrier bars all services that may use the data. Those that are starting already are stopped: their next command
// would be the other build's.
func (m *move) raiseBarrier(ctx context.Context) error {
	var services []string
	for _, name := range owners(m.live, m.retiring) {
		units := []string{name}
		if before, after, template := strings.Cut(name, "@."); template {
			var err error
			if units, err = m.Manager.Units(ctx, before+"@*."+after, systemd.AnyState...); err != nil {
				return err
			}
		}
		services = append(services, units...)
	}
	slices.Sort(services)
	barrier := systemd.Barrier{Name: m.barrierName(), Services: slices.Compact(services), Limit: barrierLimit}
	err := call(ctx, callTimeout, func(ctx context.Context) error { return m.Manager.Raise(ctx, barrier) })
	if err != nil {
		return err
	}
	for _, name := range barrier.Services {
		u, err := m.Manager.Unit(ctx, name)
		if err == nil && u.ActiveState == "activating" {
			err = m.stop(ctx, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// liftBarrier lets services start, once program and data are of one build.
func (k Maker) liftBarrier() graph.Node {
	name := k.barrierName()
	return graph.Node{Ref: barrierLifted, Step: stepBarrierLifted, Needs: []graph.Ref{Link, Data},
		Check: func(ctx context.Context) graph.Check {
			if u, err := k.Manager.Unit(ctx, name); err != nil || u.Wanted() {
				return graph.Check{Answer: graph.Failed}
			}
			return graph.Check{Answer: graph.Success}
		},
		Up: func(ctx context.Context) error {
			return call(ctx, callTimeout, func(ctx context.Context) error { return k.Manager.Stop(ctx, name) })
		}}
}

// data is after all that the build's services run from, and before whatever starts them: who comes up in between is of
// the build that the data is for.
func (m *move) data() graph.Node {
	return graph.Node{Ref: Data, Step: stepData, Needs: []graph.Ref{Link, "reload"},
		Up: func(ctx context.Context) error {
			if m.Boot {
				return m.Data(ctx, m.Back, nil, 0)
			}
			var services []string
			var stop time.Duration
			for _, name := range owners(m.live, m.retiring) {
				units, err := m.alive(ctx, name)
				if err != nil {
					return err
				}
				for _, u := range units {
					if got, err := m.Manager.Unit(ctx, u); err != nil || got.LoadState != "not-found" {
						services, stop = append(services, u), max(stop, m.stopTime(ctx, u))
					}
				}
			}
			return m.Data(ctx, m.Back, services, stop)
		}}
}

// owners are the services of both builds, which may use the data.
func owners(a, b Build) []string {
	var out []string
	for _, m := range []contract.Manifest{a.Manifest, b.Manifest} {
		out = append(out, m.UnitFiles()...)
		for _, r := range m.Units.Restart { // of what was here before Sluice, the file may be elsewhere
			out = append(out, r.Unit)
		}
	}
	slices.Sort(out)
	return slices.DeleteFunc(slices.Compact(out), func(u string) bool { return path.Ext(u) != ".service" })
}
