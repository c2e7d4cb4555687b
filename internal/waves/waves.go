// Package waves has the rules by which a rollout advances on evidence, with no process that watches it: a box begins
// only when the witnesses of the waves before its own have signed that the promote is healthy on them.
//
// It does no I/O, and reads no clock. The operator's command plans waves (plan.go), a witness keeps its account
// (ledger.go), and every box waits for its turn (turn.go, group.go). Root knows nothing of all this: a compromised
// fetch can skip its own wait.
package waves

import (
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
)

// A Place is where a box stands in a rollout.
type Place struct {
	Wave    int           // from 0 on
	Offset  time.Duration // from the opening of its wave until it begins
	Witness bool
}

// PlaceOf returns the place of a box. Without waves, all boxes are in one, which has the spread of the pointer.
func PlaceOf(p contract.Pointer, label contract.Label) Place {
	all := p.Rollout().Waves
	if len(all) == 0 {
		return Place{Offset: contract.SpreadOffset(time.Duration(p.Payload.Spread), label, p.Component, p.PromotedAt)}
	}
	for number, wave := range all {
		if _, named := wave.Witnesses[label]; named {
			rank := slices.Index(Witnesses(wave), label)
			return Place{Wave: number, Offset: part(wave.Spread, rank, len(wave.Witnesses)), Witness: true}
		}
	}
	position := int(contract.Position(contract.WholeShare, label, p.Component, p.PromotedAt))
	number := slices.IndexFunc(all, func(wave contract.Wave) bool { return position < wave.Share })
	from := 0
	if number > 0 {
		from = all[number-1].Share
	}
	return Place{Wave: number, Offset: part(all[number].Spread, position-from, all[number].Share-from)}
}

func part(whole contract.Duration, numerator, denominator int) time.Duration {
	return time.Duration(float64(whole) * float64(numerator) / float64(denominator))
}

// Witnesses returns those of a wave, sorted.
func Witnesses(wave contract.Wave) []contract.Label { return slices.Sorted(maps.Keys(wave.Witnesses)) }

// Length returns how long a rollout takes at least, beside the rolls themselves.
func Length(p contract.Pointer) time.Duration {
	rollout := p.Rollout()
	bakes := max(0, len(rollout.Waves)-1)
	return time.Duration(p.Payload.Spread) + time.Duration(bakes)*time.Duration(rollout.Bake)
}

// Evidence is what witnesses have signed about one promote.
type Evidence map[contract.Label]contract.ReceiptEntry

// With returns the witnesses of a wave that have a standing, sorted.
func (e Evidence) With(wave contract.Wave, standing contract.Standing) []contract.Label {
	return slices.DeleteFunc(Witnesses(wave), func(label contract.Label) bool { return e[label].Standing != standing })
}

func (e Evidence) count(wave contract.Wave, standing contract.Standing) (n int) {
	for label, entry := range e {
		if entry.Standing == standing && wave.Witnesses[label] != nil {
			n++
		}
	}
	return n
}

// Passed reports whether enough witnesses of a wave have passed.
func (e Evidence) Passed(wave contract.Wave) bool {
	return e.count(wave, contract.StandingPassed) >= wave.Need
}

// StoppedBy returns the first wave in which so many witnesses have failed that no more boxes begin, in any wave.
func (e Evidence) StoppedBy(all []contract.Wave) (number int, stopped bool) {
	number = slices.IndexFunc(all, func(wave contract.Wave) bool {
		return wave.StopAfter > 0 && e.count(wave, contract.StandingFailed) >= wave.StopAfter
	})
	return number, number >= 0
}

// Open returns the last wave that may begin, unless the rollout is stopped or paused.
func (e Evidence) Open(all []contract.Wave) int {
	number := 0
	for number < len(all)-1 && e.Passed(all[number]) {
		number++
	}
	return number
}
