package waves

import (
	"fmt"
	"testing"
	"time"

	"sluice/internal/contract"
)

var promotedAt = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func labelOf(number int) contract.Label { return contract.Label(fmt.Sprintf("box-%05d", number)) }

func candidates(count int) []Candidate {
	all := make([]Candidate, count)
	for i := range all {
		all[i] = Candidate{Label: labelOf(i), Key: make([]byte, 32), Platform: "linux-amd64"}
	}
	return all
}

func sizesOf(t testing.TB, text string) contract.WaveSizes {
	t.Helper()
	sizes, err := contract.ParseWaveSizes(text)
	if err != nil {
		t.Fatal(err)
	}
	return sizes
}

func pointerWith(all []contract.Wave, bake time.Duration) contract.Pointer {
	return contract.Pointer{Component: "app", Channel: "stable", PromotedAt: contract.At(promotedAt),
		Payload: contract.PointerPayload{Current: contract.Release{Version: "2"},
			Rollout: &contract.Rollout{Waves: all, Bake: contract.Duration(bake)}}}
}

// planned returns a promote to so many boxes, whose witnesses are the first of them.
func planned(t testing.TB, sizes string, boxes int, spread time.Duration) contract.Pointer {
	all, _ := Request{Sizes: sizesOf(t, sizes), Boxes: boxes, Candidates: candidates(boxes), Spread: spread}.Plan()
	p := pointerWith(all, time.Minute)
	p.Payload.Spread = contract.Duration(spread)
	return p
}

func entryOf(p contract.Pointer, standing contract.Standing) contract.ReceiptEntry {
	return contract.ReceiptEntry{Version: p.Payload.Current.Version, PromotedAt: p.PromotedAt, Standing: standing}
}

// A shelf has receipts whose signatures are good.
type shelf struct {
	receipts map[contract.Label]contract.Receipt
	reads    int
	err      error
	claimed  bool
	onClaim  func() // happens while the claim is written
}

func newShelf() *shelf { return &shelf{receipts: map[contract.Label]contract.Receipt{}} }

func (s *shelf) put(label contract.Label, p contract.Pointer, standing contract.Standing) {
	s.receipts[label] = contract.Receipt{Label: label,
		Promotes: map[contract.Target]contract.ReceiptEntry{p.Target(): entryOf(p, standing)}}
}

func (s *shelf) Read(label contract.Label, _ []byte) (contract.Receipt, error) {
	s.reads++
	return s.receipts[label], s.err
}

func (s *shelf) Claim() error {
	if s.claimed = true; s.onClaim != nil {
		s.onClaim()
	}
	return nil
}

func (s *shelf) Release() { s.claimed = false }
