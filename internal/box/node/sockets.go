package node

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
	"sluice/internal/impact"
	"sluice/internal/systemd"
)

// A service gets its sockets when it starts, and the manager refuses to start a socket whose service runs. So sockets
// come before services, and whatever starts a socket does it by restartSocket.

func isSocket(name string) bool { return path.Ext(name) == ".socket" }

// EnabledSockets returns those of a build, except what the owner of the box has turned off.
func (k Maker) EnabledSockets(b Build) []string {
	return slices.DeleteFunc(k.Enable(b.Manifest), func(name string) bool {
		return !isSocket(name) || slices.Contains(k.Off, name)
	})
}

// socketsByService returns the enabled sockets of a build by the service that they start.
func (k Maker) socketsByService(b Build) map[string][]string {
	sockets := map[string][]string{}
	for _, name := range k.EnabledSockets(b) {
		service := b.forImpact().ServiceOf(name)
		sockets[service] = append(sockets[service], name)
	}
	return sockets
}

// sockets are those that are new, whose own file changed, or that are down. Any other is left alone, so that clients
// queue and lose nothing.
func (m *move) sockets(b, other Build) []graph.Node {
	restarts := m.Restarts(b, other)
	var nodes []graph.Node
	for _, name := range m.EnabledSockets(b) {
		service := b.forImpact().ServiceOf(name)
		comesNext := slices.Contains(restarts, service)
		had := other.Manifest.Ships(name)
		wasActive := slices.Contains(m.WasActive, name)
		renewed := impact.Differs(contract.UnitsFolder+contract.UnitFile(name), b.Manifest, other.Manifest)
		if !had && !comesNext && !wasActive { // it is armed after the gate
			continue
		}
		n := graph.Node{Ref: graph.Ref("socket:" + name), Step: stepSockets,
			Needs: []graph.Ref{"reload", Data, barrierLifted},
			Up: func(ctx context.Context) error {
				err := m.restartSocket(ctx, name, service, !comesNext)
				if renewed && !m.Back {
					return err
				}
				return m.unlessDownBefore(name, err)
			}}
		if !renewed {
			// The owner may have stopped it, and the manager gives up on one whose service ends at once, again and again.
			n.Check = func(ctx context.Context) graph.Check {
				if m.socketIsDown(ctx, name) {
					return graph.Check{Answer: graph.Failed}
				}
				return graph.Check{Answer: graph.Success}
			}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// socketIsDown reports whether a socket does not listen although it could: no condition of its own keeps it down.
func (k Maker) socketIsDown(ctx context.Context, name string) bool {
	u, err := k.Manager.Unit(ctx, name)
	return err == nil && !u.Wanted() && !u.Unmet
}

// unlessDownBefore returns why a unit has not started, unless it was down before the roll too. Then no build is to
// blame, and no recovery could mend it. Upkeep tells of it.
func (k Maker) unlessDownBefore(name string, err error) error {
	if slices.Contains(k.WasActive, name) || errors.Is(err, systemd.ErrAway) {
		return err
	}
	return nil
}

// restartSocket stops the service first. With resume, a service that ran starts again, also if the socket does not.
func (k Maker) restartSocket(ctx context.Context, socket, service string, resume bool) error {
	var ran bool
	if !strings.Contains(service, "@.") { // with Accept=yes, an instance has only its connection
		u, err := k.Manager.Unit(ctx, service)
		if err == nil {
			err = k.stop(ctx, service)
		}
		if err != nil {
			return err
		}
		ran = u.Wanted()
	}
	k.resetFailed(ctx, socket)
	err := k.within(ctx, startTimeout, func(ctx context.Context) error {
		jobs, err := k.Manager.Restart(ctx, []string{socket})
		return systemd.Done("restarting", socket, jobs[socket], err)
	})
	if ran && resume {
		k.resetFailed(ctx, service)
		err = errors.Join(err, k.queue(ctx, service))
	}
	return err
}
