package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/internal/waves"
	"sluice/test/bucket"
	"sluice/test/signed"
	"sluice/test/simulation"
)

const wavesMethod = `
For the first rows only fetch runs, and has waited for 10 to 15 s. The time ends when it has a bundle of a few bytes,
and asks root. A box that polls asks again after a quarter of the time that it has waited, so S3's figure grows with the
bake. Then one box takes promotes without waves from a stand-in for S3, which counts its requests for receipts.

**The dollars are computed**: from the requests of one simulated rollout with the default waves, by the rules that boxes
follow, at $0.0004 for 1,000 reads and $0.005 for 1,000 writes. A tenth of its boxes are off, and a fifth slow. The
bench fails if a door takes over 2 s, if waves cost over $1, or if a box outside a rollout asks for a receipt.`

// Targets.
const (
	mostDoorDelay = 2 * time.Second
	mostDollars   = 1.0
)

// rollouts measures what waves cost in time and in requests.
func rollouts(ctx context.Context, b bench, t *table) error {
	t.title = "Waves"
	t.head = []string{"", ""}
	err := b.ways(ctx, func(all []way) error {
		for _, w := range all[1:] {
			took, err := b.nextWave(ctx, w)
			if err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
			t.add("from the evidence until the next wave begins, "+w.name+": ms", took.Milliseconds())
			if w.door != nil && took > mostDoorDelay {
				return fmt.Errorf("behind a door, the next wave began after %s", took)
			}
		}
		return nil
	})
	return errors.Join(err, b.outsideARollout(ctx, t), dollarsOnS3(t))
}

// nextWave returns how long a box takes to begin once its witness has passed.
func (b bench) nextWave(ctx context.Context, w way) (time.Duration, error) {
	witness, receipts := label(1), w.store
	if w.door != nil {
		receipts = w.door
	}
	key := signed.Key(witness)
	rollout := &contract.Rollout{Waves: []contract.Wave{
		{Witnesses: map[contract.Label][]byte{witness: key.Public().(ed25519.PublicKey)}, Need: 1, StopAfter: 1},
		{Share: contract.WholeShare}}}
	var took []time.Duration
	for round := range b.rounds {
		p, err := promote(ctx, w.store, fmt.Sprint("waves.", round), rollout)
		if err == nil {
			err = rest(ctx, 10*time.Second+rand.N(5*time.Second))
		}
		if err == nil && len(w.box.asked) > 0 {
			err = errors.New("the box has not waited for its witness")
		}
		if err != nil {
			return 0, err
		}
		receipt := contract.Receipt{Schema: contract.One, Deployment: p.Deployment, Label: witness,
			Promotes: map[contract.Target]contract.ReceiptEntry{p.Target(): {Version: p.Payload.Current.Version,
				PromotedAt: p.PromotedAt, Standing: contract.StandingPassed, Since: p.PromotedAt}}}
		began := time.Now()
		_, err = store.PutBytes(ctx, receipts, contract.ReceiptKey(witness),
			trust.Sign(contract.ReceiptLadder, receipt.Encode(), key).Encode(), store.Condition{})
		if err == nil {
			_, err = w.box.brings(ctx, p)
		}
		if err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	return median(took), nil
}

// outsideARollout counts what a box asks for because there are waves, where no promote has any.
func (b bench) outsideARollout(ctx context.Context, t *table) (err error) {
	var requests atomic.Int64
	standIn := &bucket.Bucket{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, contract.ReceiptsPrefix) {
			requests.Add(1)
		}
		standIn.ServeHTTP(w, r)
	}))
	defer server.Close()
	s3, err := store.Open("s3://fleet?region=us-east-1&endpoint=" + server.URL) // ways has set the credentials
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "sluice-waves-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	g := &gate{dir: dir}
	if err := g.certify(); err != nil {
		return err
	}
	cert, err := os.ReadFile(g.at("crt"))
	if err != nil {
		return err
	}
	box, err := follow(ctx, b, filepath.Join(dir, "box"), s3.String(), "unused", cert)
	if err != nil {
		return err
	}
	defer box.stop()
	atStart := int64(0)
	for round := range b.rounds + 1 {
		p, err := promote(ctx, s3, fmt.Sprint(round), nil)
		if err == nil {
			_, err = box.brings(ctx, p)
		}
		if err := errors.Join(err, rest(ctx, 2*config.DefaultPoll)); err != nil {
			return err
		}
		if round == 0 {
			atStart = requests.Load()
		}
	}
	later := requests.Load() - atStart
	t.add("more requests of a box, when fetch starts", atStart)
	t.add("and after that, outside a rollout", later)
	if later > 0 {
		return fmt.Errorf("a box outside a rollout has asked for %d receipts", later)
	}
	return nil
}

// dollarsOnS3 computes what the receipts of a rollout to a large fleet cost on S3.
func dollarsOnS3(t *table) error {
	for _, bake := range []time.Duration{time.Minute, 10 * time.Minute, time.Hour} {
		policy := waves.DefaultPolicy()
		policy.Bake = contract.Duration(bake)
		result := simulation.Scenario{Seed: 1, Boxes: 10_000, Policy: policy, Spread: 5 * time.Minute, Off: 0.1, Slow: 0.2,
			Tick: config.DefaultPoll, Looks: 100, Limit: 6 * time.Hour}.Play()
		t.add(fmt.Sprintf("10,000 boxes on S3, a bake of %.0f min: $ more, computed", bake.Minutes()),
			fmt.Sprintf("%.2f", result.Dollars()))
		if result.Dollars() > mostDollars || result.Began[len(result.Began)-1] == 0 {
			return fmt.Errorf("with a bake of %s, it reached %v boxes for $%.2f", bake, result.Began, result.Dollars())
		}
	}
	return nil
}
