package fleet

import (
	"cmp"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/status"
	"sluice/internal/waves"
)

// A Wave is a part of the boxes of a promote.
type Wave struct {
	Number   int       `json:"wave"`
	State    WaveState `json:"state"`
	Progress Progress  `json:"progress"`
	Boxes    []Member  `json:"boxes"` // the first few: those that have failed, then witnesses
	More     int       `json:"more"`  // that it has beside them
}

// A WaveState says whether the boxes of a wave may begin, and what has come of that.
type WaveState string

// The states.
const (
	WaveClosed WaveState = "closed" // the one before has not passed
	WaveOpen   WaveState = "open"
	WavePassed WaveState = "passed"
	WaveFailed WaveState = "failed"
)

// A Member is a box of a wave.
type Member struct {
	Label   contract.Label `json:"label"`
	Health  Health         `json:"health"`
	Says    string         `json:"says"` // in a word or two
	Witness bool           `json:"witness"`
}

// maxMembers is how many boxes of a wave are named.
const maxMembers = 24

// A waveCounter sorts the boxes of a promote into its waves.
type waveCounter struct {
	pointer contract.Pointer
	waves   []Wave
}

func newWaves(p contract.Pointer) waveCounter {
	all := make([]Wave, max(1, len(p.Rollout().Waves)))
	for i := range all {
		all[i] = Wave{Number: i + 1, Boxes: []Member{}}
	}
	return waveCounter{p, all}
}

func (w waveCounter) add(row *status.Row, verdict status.Verdict) {
	member := Member{Label: contract.Label(row.Label), Health: healths[verdict.Health], Says: string(row.State)}
	wave := &w.waves[0]
	if signed := w.pointer.Rollout().Waves; len(signed) > 0 {
		number := waves.PlaceOf(w.pointer, member.Label).Wave
		wave = &w.waves[number]
		_, member.Witness = signed[number].Witnesses[member.Label]
	}
	if verdict.Progress == status.Done {
		member.Says = "healthy"
	}
	wave.Progress.count(verdict.Progress)
	wave.Boxes = append(wave.Boxes, member)
}

// judged returns the waves with their states. rollout is nil if nothing holds boxes back.
func (w waveCounter) judged(rollout *status.Rollout) []Wave {
	weight := func(m Member) int {
		switch {
		case m.Health == Trouble:
			return -2
		case m.Witness:
			return -1
		}
		return m.Health.rank()
	}
	for i := range w.waves {
		wave := &w.waves[i]
		wave.State = wave.stateIn(rollout)
		slices.SortStableFunc(wave.Boxes, func(a, b Member) int { return cmp.Compare(weight(a), weight(b)) })
		wave.More = max(0, len(wave.Boxes)-maxMembers)
		wave.Boxes = slices.Clone(wave.Boxes[:len(wave.Boxes)-wave.More])
	}
	return w.waves
}

func (w Wave) stateIn(rollout *status.Rollout) WaveState {
	switch {
	case rollout == nil:
	case w.Number > rollout.Wave:
		return WaveClosed
	case w.Number < rollout.Wave:
		return WavePassed
	case rollout.State == status.RolloutStopped:
		return WaveFailed
	case w.Number < rollout.Waves: // its boxes may all be healthy, and not yet for long enough
		return WaveOpen
	}
	switch {
	case w.Progress.Failed > 0:
		return WaveFailed
	case w.Progress.Waiting > 0:
		return WaveOpen
	}
	return WavePassed
}
