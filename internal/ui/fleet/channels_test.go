package fleet

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/status"
	"sluice/test/signed"
)

// A rollout in which box-1 is the first wave, and the others are the second.
func TestARolloutOffersOnlyWhatCanWork(t *testing.T) {
	now := time.Now()
	type offers struct{ pause, goOn, skip bool }
	done := status.Row{Running: "2", State: status.Current}
	waits := status.Row{Running: "1", State: status.Waiting, Reason: "wave"}
	failed := status.Row{Running: "1", State: status.RolledBack, Reason: "gate"}
	for name, c := range map[string]struct {
		state         status.RolloutState
		wave          int
		first, others status.Row
		health        Health
		waves         []WaveState
		offers        offers
	}{
		"it bakes": {status.RolloutRunning, 1, done, waits, Updating, []WaveState{WaveOpen, WaveClosed},
			offers{pause: true, skip: true}},
		"paused": {status.RolloutPaused, 1, done, waits, Waiting, []WaveState{WaveOpen, WaveClosed},
			offers{goOn: true, skip: true}},
		"stopped": {status.RolloutStopped, 1, failed, waits, Trouble, []WaveState{WaveFailed, WaveClosed},
			offers{skip: true}},
		"stalled": {status.RolloutStalled, 1, waits, waits, Trouble, []WaveState{WaveOpen, WaveClosed},
			offers{true, true, true}},
		"the last wave fails": {status.RolloutOpen, 2, done, failed, Trouble, []WaveState{WavePassed, WaveFailed}, offers{}},
		"complete":            {status.RolloutOpen, 2, done, done, Well, []WaveState{WavePassed, WavePassed}, offers{}},
	} {
		t.Run(name, func(t *testing.T) {
			p := signed.Pointer("hello", "stable", contract.At(now), contract.Release{Version: "2"})
			p.Payload.Rollout = &contract.Rollout{Waves: []contract.Wave{
				{Witnesses: map[contract.Label][]byte{"box-1": {1}}, Need: 1, StopAfter: 1}, {Share: contract.WholeShare}}}
			rows := append([]status.Row{c.first}, slices.Repeat([]status.Row{c.others}, maxMembers+2)...)
			for i := range rows {
				rows[i].Label = fmt.Sprint("box-", i+1)
				rows[i].Component = "hello"
				rows[i].Channel = "stable"
				rows[i].Target = "2"
			}
			got := channelOf(p, rows, &status.Rollout{State: c.state, Wave: c.wave, Waves: 2})
			first, last := got.Waves[0], got.Waves[1]
			if got.Health != c.health || !slices.Equal([]WaveState{first.State, last.State}, c.waves) ||
				(offers{got.CanPause, got.CanGoOn, got.CanSkip}) != c.offers || got.BackTo != "" {
				t.Errorf("%+v", got)
			}
			if first.Progress.All() != 1 || !first.Boxes[0].Witness || last.Progress.All() != maxMembers+2 || last.More != 2 {
				t.Errorf("%+v", got.Waves)
			}
		})
	}
}
