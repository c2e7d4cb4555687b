// Package simulation plays a rollout on a large fleet, with the rules of package waves, on a simulated clock. The boxes
// poll as those do that read a bucket.
package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/internal/waves"
)

// A Scenario is a fleet and a promote to it. Shares are from 0 to 1.
type Scenario struct {
	Seed   uint64
	Boxes  int
	Policy contract.WavePolicy
	Spread time.Duration
	Tick   time.Duration // between two looks of a box
	Limit  time.Duration // after which the play ends
	Looks  int           // a box that waits for a wave looks again after this part of the time that it has waited

	Off      float64 // are switched off at the promote, although the operator has heard them, for up to half of Limit
	Slow     float64 // take up to half an hour to roll, and not a minute
	Windowed float64 // roll only in one hour of every six. The operator does not know it

	// Fails says after how long the release fails on a box of a wave; negative: never. At 0 it fails its gate.
	Fails func(wave int) time.Duration
}

// A Result is what has come of a scenario.
type Result struct {
	Pointer contract.Pointer
	Began   []int           // boxes of each wave that have tried the release
	First   []time.Duration // when the first of each did
	Stopped time.Duration   // when the receipts first showed a stop; 0: never
	Last    time.Duration   // when the last box began
	Reads   int             // of receipts
	Writes  int
}

type box struct {
	label  contract.Label
	place  waves.Place
	turn   *waves.Turn
	ledger *waves.Ledger
	said   contract.Standing

	back        time.Duration // until then it is off, or has nothing to look at
	roll, opens time.Duration
	windowed    bool
	began       time.Duration // 0: it has not
	opened      time.Duration // when its window last did
}

const (
	windowPeriod = 6 * time.Hour
	windowLength = time.Hour
)

// A bucket has the receipts.
type bucket struct {
	*Result
	receipts map[contract.Label]contract.Receipt
	evidence waves.Evidence
}

func (b bucket) Read(label contract.Label, _ []byte) (contract.Receipt, error) {
	b.Reads++
	return b.receipts[label], nil
}

func (bucket) Claim() error { return nil }
func (bucket) Release()     {}

var start = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// Play runs until every box has begun, or the limit is reached.
func (s Scenario) Play() Result {
	result, boxes := s.promote()
	store := bucket{&result, map[contract.Label]contract.Receipt{}, waves.Evidence{}}
	waiting := len(boxes)
	for now := s.Tick; now < s.Limit && waiting > 0; now += s.Tick {
		for _, b := range boxes {
			switch {
			case now < b.back:
			case b.began == 0 && s.begins(b, store, now):
				b.began = now
				waiting--
				if result.Began[b.place.Wave]++; result.First[b.place.Wave] == 0 {
					result.First[b.place.Wave] = now
				}
				result.Last = now
			case b.began > 0 && b.place.Witness:
				s.testify(b, store, now)
			}
		}
		if _, stopped := store.evidence.StoppedBy(result.Pointer.Rollout().Waves); stopped && result.Stopped == 0 {
			result.Stopped = now
		}
	}
	return result
}

func (s Scenario) promote() (Result, []*box) {
	random := rand.New(rand.NewPCG(s.Seed, 0))
	within := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	boxes := make([]*box, s.Boxes)
	candidates := make([]waves.Candidate, s.Boxes)
	for i := range boxes {
		b := &box{label: contract.Label(fmt.Sprintf("box-%d", i)), roll: time.Minute, ledger: waves.NewLedger(nil)}
		if random.Float64() < s.Off {
			b.back = within(s.Limit / 2)
		}
		if random.Float64() < s.Slow {
			b.roll += within(30 * time.Minute)
		}
		b.windowed = random.Float64() < s.Windowed
		b.opens = within(windowPeriod)
		boxes[i] = b
		candidates[i] = waves.Candidate{Label: b.label, Key: []byte{1}}
	}
	all, _ := waves.Request{Sizes: s.Policy.Waves, Boxes: s.Boxes, Candidates: candidates, Spread: s.Spread}.Plan()
	p := contract.Pointer{Component: "app", Channel: "stable", PromotedAt: contract.At(start),
		Payload: contract.PointerPayload{Current: contract.Release{Version: "2"}, Spread: contract.Duration(s.Spread),
			Rollout: &contract.Rollout{Waves: all, Bake: s.Policy.Bake}}}
	for _, b := range boxes {
		b.place = waves.PlaceOf(p, b.label)
		b.turn = waves.NewTurn(p.Tuple(), nil)
	}
	count := max(1, len(all))
	return Result{Pointer: p, Began: make([]int, count), First: make([]time.Duration, count)}, boxes
}

func (s Scenario) begins(b *box, store bucket, now time.Duration) bool {
	situation := waves.Situation{Pointer: store.Pointer, Label: b.label, Poll: 2 * time.Second}
	intoWindow := (now + b.opens) % windowPeriod
	if b.windowed {
		situation.Window = windowLength
		if intoWindow >= windowLength {
			situation.Closed = reason.Reason{Code: reason.Window}
		}
	}
	at := start.Add(now)
	wait := b.turn.Wait(situation, store, at)
	if wait.Code == "" {
		wait = b.turn.Begin(situation, store, at)
	}
	// A real box looks all the time. These leave out the looks that change nothing, to save the test's time.
	switch wait.Code {
	case reason.Stopped:
		b.back = s.Limit
	case reason.Window:
		b.back = now + windowPeriod - intoWindow
		b.opened = b.back
	case reason.Wave:
		b.back = now + (now-b.opened)/time.Duration(s.Looks)
	}
	return wait.Code == ""
}

func (s Scenario) testify(b *box, store bucket, now time.Duration) {
	runs := now - b.began - b.roll
	standing := contract.StandingBaking
	if s.Fails != nil {
		if after := s.Fails(b.place.Wave); after >= 0 && runs >= after {
			standing = contract.StandingFailed
		}
	}
	if runs < 0 {
		return
	}
	p := store.Pointer
	b.ledger.Observe(p, waves.Observation{Standing: standing, Now: start.Add(now), Uptime: now, Probed: now})
	if entry := b.ledger.Bakes[p.Target()].ReceiptEntry; entry.Standing != b.said {
		b.said = entry.Standing
		store.Writes++
		store.receipts[b.label] = contract.Receipt{Promotes: b.ledger.Entries(false)}
		store.evidence[b.label] = entry
	}
}

// Prices of S3 Standard in us-east-1, in dollars for each request.
const (
	readPrice  = 0.0004 / 1000
	writePrice = 0.005 / 1000
)

// Dollars returns what the receipts have cost.
func (r Result) Dollars() float64 { return float64(r.Reads)*readPrice + float64(r.Writes)*writePrice }
