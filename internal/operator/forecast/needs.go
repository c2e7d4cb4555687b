package forecast

import (
	"context"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// withUnblocked adds to the effects on a box those of other components that have waited for them. An effect that waits
// only for another one of the list is not treated as waiting.
func (f *forecaster) withUnblocked(ctx context.Context, b boxView, effects []Effect) []Effect {
	var waiting []Effect
	for _, r := range b.rows {
		planned := slices.ContainsFunc(effects, func(e Effect) bool { return string(e.Component) == r.Component })
		if !planned && r.Reason.List().Has(reason.Needs, reason.ForeignFile, reason.Replacing) {
			if e, pending := f.pending(ctx, b, r); pending && e.blocked() {
				waiting = append(waiting, e)
			}
		}
	}
	if len(waiting) == 0 && !slices.ContainsFunc(effects, Effect.blocked) {
		return effects
	}
	// Each round lets one more effect take place, and asks again those that are blocked.
	done := map[contract.Component]bool{}
	for {
		i := slices.IndexFunc(effects, func(e Effect) bool { return !done[e.Component] && len(e.Waits)+len(e.Refused) == 0 })
		if i < 0 {
			return effects
		}
		done[effects[i].Component] = true
		b = b.after(effects[i])
		for i, e := range effects {
			if e.again != nil && e.blocked() {
				effects[i] = e.again(b)
			}
		}
		waiting = slices.DeleteFunc(waiting, func(e Effect) bool {
			if e = e.again(b); !e.blocked() {
				effects = append(effects, e)
			}
			return !e.blocked()
		})
	}
}

// pending returns the effect of what was promoted for a component before, if the box has not taken that yet.
func (f *forecaster) pending(ctx context.Context, b boxView, r *status.Row) (_ Effect, pending bool) {
	switch {
	case leaving(r):
		return f.remove(ctx, b, r), true
	case r.Pointer != nil && r.Running != r.Target:
		return f.roll(ctx, b, r, r.Pointer.Payload.Current, r.Pointer.Payload.Urgent), true
	}
	return Effect{}, false
}

// after returns a box as it is once an effect has taken place.
func (b boxView) after(e Effect) boxView {
	before, _ := b.row(e.Component)
	next := *before
	next.Running = string(e.To)
	next.Pointer = &contract.Pointer{Payload: contract.PointerPayload{Current: e.release}}
	next.Nodes = nil
	b.rows = append(slices.DeleteFunc(slices.Clone(b.rows), func(r *status.Row) bool { return r == before }), &next)
	return b
}
