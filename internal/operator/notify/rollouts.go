package notify

import (
	"fmt"

	"sluice/internal/contract"
	"sluice/internal/status"
)

// rollouts tells once of each rollout that has stopped, and of each wave that has stalled.
func (n *news) rollouts() {
	for _, r := range n.Rollouts {
		target := r.Target().String()
		switch {
		case r.State == status.RolloutStopped && n.fresh(mark{markStopped, target}, r.PromotedAt):
			n.rollout(EventStopped, r, r.Failed)
		case r.State == status.RolloutStalled && n.fresh(mark{markStalled, target}, r.Since):
			n.rollout(EventStalled, r, r.Mute)
		}
	}
}

func (n *news) rollout(kind Kind, r status.Rollout, boxes []contract.Label) {
	var names []string
	for _, label := range boxes {
		names = append(names, string(label))
	}
	n.alarm(Event{
		Event: kind, Component: string(r.Component), Channel: string(r.Channel), Version: string(r.Version),
		Reason: string(r.Reason), Do: r.Remedy(),
		Text: fmt.Sprintf("The rollout of %s has %s", status.PromoteName(r.Target(), string(r.Version)),
			defang(r.Describe(n.At))),
	}, names)
}
