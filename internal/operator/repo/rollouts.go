package repo

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/parallel"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/internal/waves"
)

// Rollout reads the receipts of a promote's witnesses, as boxes do, and judges its rollout. rows are those of all
// boxes.
func (s *Snapshot) Rollout(ctx context.Context, p contract.Pointer, rows []status.Row) (status.Rollout, error) {
	var labels []contract.Label
	var keys [][]byte
	for _, wave := range p.Rollout().Waves {
		for label, key := range wave.Witnesses {
			labels = append(labels, label)
			keys = append(keys, key)
		}
	}
	receipts := make([]contract.Receipt, len(labels))
	errs := make([]error, len(labels))
	parallel.Each(len(labels), func(i int) {
		object, err := s.Store.Get(ctx, contract.ReceiptKey(labels[i]), contract.MaxReport, "")
		if err == nil {
			receipts[i], _ = trust.Receipt(object.Data, p.Deployment, labels[i], keys[i]) // a forged one says nothing
		} else if !store.IsNotExist(err) && !errors.Is(err, store.ErrTooLarge) {
			errs[i] = err
		}
	})
	evidence := waves.Evidence{}
	for i, label := range labels {
		if errs[i] != nil {
			return status.Rollout{}, fmt.Errorf("can't tell how far the rollout of %s is: %w", p.Target(), errs[i])
		}
		evidence[label] = receipts[i].About(p)
	}
	return status.RolloutOf(p, evidence, rows, s.Now()), nil
}

// Rollouts judges those of the promotes that some rows follow. all are the rows of all boxes. With an error it still
// returns those that it could read.
func (s *Snapshot) Rollouts(ctx context.Context, some, all []status.Row) (rollouts []status.Rollout, err error) {
	for _, p := range (status.Survey{Rows: some}).Pointers() {
		if !status.HasRollout(*p) {
			continue
		}
		if rollout, unread := s.Rollout(ctx, *p, all); unread != nil {
			err = errors.Join(err, unread)
		} else {
			rollouts = append(rollouts, rollout)
		}
	}
	return rollouts, err
}

// A Revision is a new signature on the same promote, with another rollout.
type Revision struct {
	// Pause pauses the rollout, or continues it; nil: as before. Only this gets a new time. So a revision that nobody has
	// decided on can't undo a pause that the store has hidden from its signer.
	Pause  *bool
	Failed contract.Label  // of a pause: see contract.Pause
	Waves  []contract.Wave // in the place of those that it has; nil: the same
	Open   bool            // it has no waves any more
	Now    bool            // nor a spread, and boxes don't wait for their windows

	Strand bool // also if boxes of the channel can't read it
}

// Revise signs a promote again. The promote time stays, so no box rolls again.
func (r *Repo) Revise(ctx context.Context, head Head, n Revision) (Head, error) {
	edit := func(s *Snapshot, p *contract.Pointer, now time.Time) (string, error) {
		if !p.PromotedAt.Equal(head.PromotedAt.Time) {
			plain := fmt.Sprintf("%s on %s is now %s, by another promote, which stays as it is", p.Component, p.Channel,
				p.Payload.Current.Version)
			return "", outcome.Explain(fmt.Errorf("%s: see 'sluice status'", plain), outcome.NoInput, "%s", plain)
		}
		rollout := p.Rollout()
		if n.Pause != nil {
			if last := rollout.Pause; last != nil && !now.After(last.At.Time) { // of a clock that was ahead
				now = last.At.Add(time.Nanosecond)
			}
			rollout.Pause = &contract.Pause{On: *n.Pause, At: contract.At(now), By: s.Actor, Failed: n.Failed}
		}
		if n.Waves != nil {
			rollout.Waves = n.Waves
		}
		if n.Open {
			rollout.Waves = nil
		}
		if n.Now {
			p.Payload.Spread = 0
			p.Payload.Urgent = true
		}
		p.Payload.Rollout = &rollout
		return "", nil
	}
	return r.swap(ctx, head, change{op: rand.Text(), manifest: contract.One, strand: n.Strand, decided: n.Pause != nil,
		edit: edit})
}
