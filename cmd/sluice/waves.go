package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
	"sluice/internal/waves"
)

// This file has the flags for waves, and shows them.

func (f *promoteFlags) waveFlags() {
	f.set.Func("waves", "boxes begin in waves of these `sizes`, such as 1,10%,50%, each once the one before is healthy; "+
		"later promotes inherit them; none: no waves", func(text string) error {
		sizes, err := contract.ParseWaveSizes(text)
		f.rollout.Waves = &sizes
		if err != nil && !strings.ContainsAny(text, "123456789") {
			return fmt.Errorf("%w. For no waves, give -waves %s", err, contract.NoWaves)
		}
		return err
	})
	f.set.Var(&f.bake, "bake", "how long a wave must be healthy before the next begins; default: the `time` before, or 1m")
	program.IgnoreVariable(f.set, "waves")
	program.IgnoreVariable(f.set, "bake")
}

// addWaves says in which waves boxes would take a promote.
func (f *facts) addWaves(p forecast.Proposal) {
	for _, wave := range p.Waves() {
		name, size := fmt.Sprintf("wave %d", wave.Number), howMany(wave.Boxes)
		switch {
		case len(wave.Witnesses) == 0:
			f.add(name, "all others")
		case wave.Need < len(wave.Witnesses) || wave.Boxes > len(wave.Witnesses):
			f.add(name, "%s; %d of these must be healthy for %s: %s", size, wave.Need,
				phrase.Exact(time.Duration(p.Rollout.Bake)), phrase.Some(wave.Witnesses, contract.MaxWitnesses))
		default:
			f.add(name, "%s, which must be healthy for %s", phrase.Some(wave.Witnesses, contract.MaxWitnesses),
				phrase.Exact(time.Duration(p.Rollout.Bake)))
		}
	}
}

// addGroups says which boxes take a promote one at a time.
func (f *facts) addGroups(p forecast.Proposal) {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(p.Groups)) {
		if members := slices.Sorted(slices.Values(p.Groups[name])); len(members) > 1 {
			lines = append(lines, fmt.Sprintf("%s (%s)", name, status.Some(members)))
		}
	}
	if len(lines) > 0 {
		f.add("groups", "one box at a time in %s", phrase.Some(lines, maxGroups))
	}
}

// wavesPromoted says how a promote with waves goes on.
func wavesPromoted(p contract.Pointer) string {
	all := p.Rollout().Waves
	return fmt.Sprintf("Boxes take it in %d waves, first %s. If a wave fails, it stops by itself.", len(all),
		status.Some(waves.Witnesses(all[0])))
}

var rolloutTones = map[status.RolloutState]screen.Tone{status.RolloutStopped: screen.Bad,
	status.RolloutStalled: screen.Bad, status.RolloutPaused: screen.Busy, status.RolloutRunning: screen.Busy}

// showRollouts says what each rollout waits for, or who has stopped it.
func showRollouts(page *screen.Page, rollouts []status.Rollout, now time.Time) {
	for _, r := range rollouts {
		if r.State == status.RolloutOpen {
			continue
		}
		page.Line(rolloutTones[r.State], "%s: %s", rolloutName(r), r.Describe(now))
		if remedy := r.Remedy(); remedy != "" {
			page.Line(screen.Plain, "  What to do: %s", remedy)
		}
	}
}
