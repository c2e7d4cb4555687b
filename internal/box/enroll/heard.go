package enroll

import (
	"context"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// How long enroll waits for the box's first heartbeat, and how often it looks. A box that is only slow gets more time
// than one whose fetch says what is wrong.
const (
	heardWithin         = 2 * time.Minute
	heardWithinTroubled = 30 * time.Second
	heardEvery          = 100 * time.Millisecond
)

// heard waits until the store has a heartbeat of this box, so that its operator sees it.
func (e *Enroller) heard(ctx context.Context, s store.Store, label contract.Label, began time.Time) error {
	if !e.Root.Live() {
		return nil
	}
	e.Status("waiting until this box has reported")
	for waiting := time.Now(); ; {
		if o, err := s.Get(ctx, contract.StatusKey(label), contract.MaxReport, ""); err == nil {
			envelope, _ := contract.Spoken.DecodeEnvelope(o.Data)
			if h, err := contract.Spoken.DecodeHeartbeat(envelope.Payload); err == nil && h.Boot == record.Boot() &&
				!h.At.Before(began) {
				return nil
			}
		}
		limit, why := heardWithin, "see journalctl -u sluice-fetch"
		contact := record.Optional[contract.Contact](record.State{Root: e.Root}, layout.Contact)
		if contact != nil && contact.Trouble != "" {
			limit, why = heardWithinTroubled, contact.Trouble
		}
		if contact == nil { // which fetch writes as soon as it runs
			if err := e.fetchCantStart(ctx); err != nil {
				return err
			}
		}
		if time.Since(waiting) > limit {
			return outcome.Defer(reason.Store, "%s has no heartbeat of this box: %s", s, why)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(heardEvery):
		}
	}
}
