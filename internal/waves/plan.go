package waves

import (
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
)

// DefaultPolicy is that of a new deployment.
func DefaultPolicy() contract.WavePolicy {
	return contract.WavePolicy{Waves: startingWith(1), Bake: contract.Duration(time.Minute)}
}

// DefaultFrom is how many boxes a channel has at least to which the default policy applies.
const DefaultFrom = 3

// IsDefault reports whether a policy is the one that nobody had to choose.
func IsDefault(p contract.WavePolicy) bool {
	return slices.Equal(p.Waves, DefaultPolicy().Waves) && p.Bake == DefaultPolicy().Bake
}

// HaltPolicy is what -halt-after implies.
func HaltPolicy(haltAfter int) contract.WavePolicy {
	return contract.WavePolicy{Waves: startingWith(haltAfter), Bake: contract.Duration(10 * time.Second)}
}

func startingWith(boxes int) contract.WaveSizes {
	return contract.WaveSizes{{Number: boxes}, {Number: 10, Percent: true}, {Number: 50, Percent: true}}
}

// A Candidate is an accepted box that could be a witness.
type Candidate struct {
	Label    contract.Label
	Key      []byte
	Platform contract.Platform
	Reserve  bool // it may not answer, so it is chosen only if no other can be
}

func isReserve(c Candidate) bool { return c.Reserve }

// A Request asks for the waves of one promote.
type Request struct {
	Sizes      contract.WaveSizes
	Boxes      int         // on which the promote changes something
	Candidates []Candidate // among them, the best first
	StopAfter  int         // failures in one wave; 0: one
	Least      int         // boxes that a wave has
	Spread     time.Duration
}

// Plan returns the waves, and how many boxes each is meant to have. A size that adds too few boxes to the one before,
// or leaves none for later, makes no wave. Without any, or without a candidate, it returns nothing.
func (r Request) Plan() (all []contract.Wave, sizes []int) {
	candidates := slices.DeleteFunc(slices.Clone(r.Candidates), isReserve)
	if len(candidates) == 0 {
		candidates = slices.Clone(r.Candidates)
	}
	unnamed := r.Boxes
	reached := 0
	for _, size := range r.Sizes {
		boxes := size.Of(r.Boxes) - reached
		if boxes < max(1, r.Least) || reached+boxes >= r.Boxes || len(candidates) == 0 {
			continue
		}
		wave := contract.Wave{Witnesses: map[contract.Label][]byte{}}
		candidates = choose(wave.Witnesses, min(boxes, contract.MaxWitnesses), candidates)
		wave.StopAfter = min(max(1, r.StopAfter), len(wave.Witnesses))
		// Half of them, so that one that is switched off stalls nothing. Fewer failures than stop it must not, either.
		wave.Need = min((len(wave.Witnesses)+1)/2, len(wave.Witnesses)-wave.StopAfter+1)
		all = append(all, wave)
		sizes = append(sizes, boxes)
		reached += boxes
		unnamed -= len(wave.Witnesses)
	}
	if len(all) == 0 {
		return nil, nil
	}
	all = append(all, contract.Wave{})
	sizes = append(sizes, r.Boxes-reached)
	byPosition := 0
	for i := range all {
		byPosition += sizes[i] - len(all[i].Witnesses)
		all[i].Share = int(int64(byPosition) * contract.WholeShare / int64(unnamed))
		all[i].Spread = contract.Duration(part(contract.Duration(r.Spread), sizes[i], r.Boxes).Round(time.Millisecond))
	}
	return all, sizes
}

// choose adds so many witnesses: the best of each platform, and then the best of all. It returns the other candidates.
func choose(witnesses map[contract.Label][]byte, count int, candidates []Candidate) []Candidate {
	want := len(witnesses) + count
	platforms := map[contract.Platform]bool{}
	for _, onlyNewPlatforms := range []bool{true, false} {
		for _, c := range candidates {
			if len(witnesses) == want {
				break
			}
			if !onlyNewPlatforms || !platforms[c.Platform] {
				witnesses[c.Label] = c.Key
				platforms[c.Platform] = true
			}
		}
	}
	return slices.DeleteFunc(candidates, func(c Candidate) bool { return witnesses[c.Label] != nil })
}

// Replace returns waves without some witnesses. A wave that has passed stays so. Another one gets candidates in their
// place, as far as there are any that are no witnesses yet. It never needs less than one.
func Replace(all []contract.Wave, gone []contract.Label, evidence Evidence, candidates []Candidate) []contract.Wave {
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(c Candidate) bool {
		return c.Reserve || slices.Contains(gone, c.Label) ||
			slices.ContainsFunc(all, func(wave contract.Wave) bool { return wave.Witnesses[c.Label] != nil })
	})
	all = slices.Clone(all)
	for i, before := range all {
		wave := &all[i]
		wave.Witnesses = maps.Clone(before.Witnesses)
		for _, label := range gone {
			delete(wave.Witnesses, label)
		}
		lost := len(before.Witnesses) - len(wave.Witnesses)
		lost = max(lost, wave.Need-len(wave.Witnesses)) // an earlier one may have found nobody to take its place
		switch {
		case lost == 0:
		case evidence.Passed(before):
			wave.Need = 0
		default:
			candidates = choose(wave.Witnesses, lost, candidates)
			wave.Need = max(1, min(wave.Need, len(wave.Witnesses)))
			wave.StopAfter = max(1, min(wave.StopAfter, len(wave.Witnesses)))
		}
	}
	return all
}
