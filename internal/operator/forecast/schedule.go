package forecast

import (
	"cmp"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/waves"
)

// A Slot is when a box acts on a promote.
type Slot struct {
	Label contract.Label `json:"label"`
	At    contract.Time  `json:"at"`            // with waves, the earliest: if each roll took no time
	Wave  int            `json:"wave,omitzero"` // from 1 on; 0: there are none
}

// Schedule returns when each box begins, if this is promoted at a given time. Every box computes the same for itself.
func (p Proposal) Schedule(at time.Time) []Slot {
	pointer := contract.Pointer{Component: p.Component, PromotedAt: contract.At(at),
		Payload: contract.PointerPayload{Spread: contract.Duration(p.Spread), Rollout: p.Rollout}}
	rollout := pointer.Rollout()
	slots := make([]Slot, 0, p.Follow())
	for r := range p.Boxes() {
		label := contract.Label(r.Label)
		place := waves.PlaceOf(pointer, label)
		opens := time.Duration(place.Wave) * time.Duration(rollout.Bake)
		slot := Slot{Label: label, At: contract.At(at.Add(opens + place.Offset))}
		if len(rollout.Waves) > 0 {
			slot.Wave = place.Wave + 1
		}
		slots = append(slots, slot)
	}
	slices.SortFunc(slots, func(a, b Slot) int {
		return cmp.Or(cmp.Compare(a.Wave, b.Wave), a.At.Compare(b.At.Time), cmp.Compare(a.Label, b.Label))
	})
	return slots
}

// A PlannedWave is a wave of a promote that is yet to be made.
type PlannedWave struct {
	Number    int              `json:"wave"`
	Boxes     int              `json:"boxes"` // about so many, if they are more than its witnesses
	Witnesses []contract.Label `json:"witnesses"`
	Need      int              `json:"need"`
	StopAfter int              `json:"stop_after"`
}

// Waves returns the waves of the promote; none if it has none.
func (p Proposal) Waves() (planned []PlannedWave) {
	for i, boxes := range p.WaveSizes {
		wave := p.Rollout.Waves[i]
		planned = append(planned, PlannedWave{Number: i + 1, Boxes: boxes, Need: wave.Need, StopAfter: wave.StopAfter,
			Witnesses: append([]contract.Label{}, waves.Witnesses(wave)...)})
	}
	return planned
}
