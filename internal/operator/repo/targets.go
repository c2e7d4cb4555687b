package repo

import (
	"context"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// Targets lists what the store has a pointer for. It leaves out what this machine has never trusted: write access to
// the store is enough to put that there, and it must not stop a verb.
func (s *Snapshot) Targets(ctx context.Context) ([]contract.Target, error) {
	keys, err := s.Store.List(ctx, contract.PointersPrefix)
	if err != nil {
		return nil, err
	}
	var out []contract.Target
	for _, key := range keys {
		c, ch, major, ok := contract.ParsePointerKey(key)
		if !ok || major != contract.WrittenMajor {
			continue
		}
		t := contract.Target{Component: c, Channel: ch}
		last, err := s.LastPromote(t)
		if err != nil {
			return nil, err
		}
		if last.IsZero() {
			if err := s.read(ctx, t)[0].err; outcome.IsRefused(err) {
				s.Notice(fmt.Sprintf("ignoring %s on %s, which was never trusted: %s. Find out who writes to %s", c, ch, err,
					s.Store))
				continue
			}
		}
		out = append(out, t)
	}
	return out, nil
}

// KnownTargets is promoted, with what this machine has seen a promote of: nobody hides a pointer by removing it.
func (s *Snapshot) KnownTargets(ctx context.Context) ([]contract.Target, error) {
	out, err := s.Targets(ctx)
	if err != nil {
		return nil, err
	}
	known, err := s.Home.Targets()
	for _, t := range known {
		if !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	return out, err
}

// NotPromoted returns the error for a target that has no pointer. It names the component or the channel
// that was probably meant.
func (s *Snapshot) NotPromoted(ctx context.Context, t contract.Target) error {
	there, err := s.Targets(ctx)
	if err != nil {
		return err
	}
	var components []contract.Component
	var channels []contract.Channel
	for _, other := range there {
		components = append(components, other.Component)
		if other.Component == t.Component {
			channels = append(channels, other.Channel)
		}
	}
	if len(channels) == 0 {
		return outcome.About(outcome.InputComponent,
			outcome.Unknown("release of component", t.Component, components, "sluice status"))
	}
	return outcome.About(outcome.InputChannel,
		outcome.Unknown("release of "+string(t.Component)+" on channel", t.Channel, channels, "sluice status"))
}
