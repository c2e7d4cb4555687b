package enroll

import (
	"context"

	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// walkTrust follows the store's trust documents from that of the deployment file, as trust.Set.Walk does.
func (e *Enroller) walkTrust(ctx context.Context, s store.Store,
	step func(trust.Set, []byte) error) (trust.Set, error) {
	return e.first.Walk(func(n int) ([]byte, error) {
		data, err := store.TrustDocument(ctx, s, n)
		if err != nil && !store.IsNotExist(err) {
			err = outcome.Defer(reason.Store, "%w", err)
		}
		return data, err
	}, step)
}

// checkEnrolmentKey returns an error if the key of the deployment file was replaced. No operator would hear a box that
// it vouches for.
func (e *Enroller) checkEnrolmentKey(ctx context.Context, s store.Store) error {
	newest, err := e.walkTrust(ctx, s, nil)
	if err == nil && !newest.Enrols(e.Deployment.Enrolment) {
		return outcome.Config("this deployment file enrolls no box any more: its enrolment key was replaced. Ask the " +
			"operator for the new file. Nothing was changed")
	}
	return err
}
