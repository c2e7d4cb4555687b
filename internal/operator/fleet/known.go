package fleet

import (
	"context"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// promoted lists what the store has a pointer for. It leaves out what never counted here: anybody who writes to the
// store can put that there, and must not stop a verb.
func (o *Operator) promoted(ctx context.Context) ([]contract.Target, error) {
	keys, err := o.Store.List(ctx, contract.PointersPrefix)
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
		last, err := o.last(t)
		if err != nil {
			return nil, err
		}
		if last.IsZero() {
			if _, err := o.pointer(ctx, t); refused(err) {
				o.Tell(fmt.Sprintf("passing over %s on %s, which never counted: %s. Find out who writes to %s", c, ch, err,
					o.Store))
				continue
			}
		}
		out = append(out, t)
	}
	return out, nil
}

// everPromoted is promoted, with what this machine has seen a promote of: nobody hides a pointer by removing it.
func (o *Operator) everPromoted(ctx context.Context) ([]contract.Target, error) {
	out, err := o.promoted(ctx)
	if err != nil {
		return nil, err
	}
	known, err := o.Home.targets()
	for _, t := range known {
		if !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	return out, err
}

// unpromoted returns the error for a target that has no pointer. It names the component or the channel
// that was probably meant.
func (o *Operator) unpromoted(ctx context.Context, t contract.Target) error {
	there, err := o.promoted(ctx)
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
		return outcome.Unknown("release of component", t.Component, components, "sluice status")
	}
	return outcome.Unknown("release of "+string(t.Component)+" on channel", t.Channel, channels, "sluice status")
}

// UnknownBox returns the error for the name of a box that is in no row.
func UnknownBox(name string, rows []Row) error {
	var labels []string
	for _, r := range rows {
		labels = append(labels, r.Label)
		if r.Fleet != "" {
			labels = append(labels, r.Fleet+"/"+r.Label)
		}
	}
	slices.Sort(labels)
	return outcome.Unknown("box", name, slices.Compact(labels), "sluice status")
}

// Known returns an error if there is nothing in the store of a box, and nobody has accepted it.
func (o *Operator) Known(ctx context.Context, label contract.Label) error {
	known, err := o.accepted(ctx)
	if err != nil {
		return err
	}
	if _, there := known.Payload.Boxes[label]; there || slices.Contains(known.back, label) {
		return nil
	}
	for _, key := range []string{contract.EnrolmentKey(label), contract.StatusKey(label)} {
		if _, err := o.Store.Get(ctx, key, contract.MaxReport, ""); !store.IsNotExist(err) {
			return nil
		}
	}
	rows, _ := o.Status(ctx)
	return UnknownBox(string(label), rows)
}
