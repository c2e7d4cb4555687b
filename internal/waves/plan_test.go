package waves

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"sluice/internal/contract"
)

func TestPlan(t *testing.T) {
	type wave struct{ boxes, witnesses, need, stopAfter int }
	for name, c := range map[string]struct {
		sizes            string
		boxes, stopAfter int
		want             []wave
	}{
		"one box":            {"1,10%,50%", 1, 0, nil},
		"three":              {"1,10%,50%", 3, 0, []wave{{1, 1, 1, 1}, {1, 1, 1, 1}, {1, 0, 0, 0}}},
		"a hundred":          {"1,10%,50%", 100, 0, []wave{{1, 1, 1, 1}, {9, 9, 5, 1}, {40, 16, 8, 1}, {50, 0, 0, 0}}},
		"one may be off":     {"2", 5, 0, []wave{{2, 2, 1, 1}, {3, 0, 0, 0}}},
		"all is no wave":     {"2,100%", 5, 0, []wave{{2, 2, 1, 1}, {3, 0, 0, 0}}},
		"more than there is": {"9", 5, 0, nil},
		"two may fail":       {"3", 9, 3, []wave{{3, 3, 1, 3}, {6, 0, 0, 0}}},
		"fewer than halt":    {"1,50%", 8, 3, []wave{{1, 1, 1, 1}, {3, 3, 1, 3}, {4, 0, 0, 0}}},
	} {
		t.Run(name, func(t *testing.T) {
			all, sizes := Request{Sizes: sizesOf(t, c.sizes), Boxes: c.boxes, Candidates: candidates(c.boxes),
				StopAfter: c.stopAfter}.Plan()
			var got []wave
			for i, w := range all {
				got = append(got, wave{sizes[i], len(w.Witnesses), w.Need, w.StopAfter})
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%v, want %v", got, c.want)
			}
		})
	}
}

func TestWitnessesOfEachPlatform(t *testing.T) {
	boxes := candidates(20)
	boxes[19].Platform = "linux-arm64"
	boxes[0].Reserve = true
	all, _ := Request{Sizes: sizesOf(t, "3"), Boxes: len(boxes), Candidates: boxes}.Plan()
	if got, want := Witnesses(all[0]), []contract.Label{labelOf(1), labelOf(2), labelOf(19)}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// If all boxes are away, the rollout waits for some of them. It does not do without waves.
func TestOnlyReserves(t *testing.T) {
	boxes := candidates(4)
	for i := range boxes {
		boxes[i].Reserve = true
	}
	if all, _ := (Request{Sizes: sizesOf(t, "1"), Boxes: 4, Candidates: boxes}).Plan(); len(all) != 2 {
		t.Errorf("%d waves", len(all))
	}
}

// Every plan can be signed, a small wave has exactly its boxes, and none begins outside the spread of its wave.
func TestPlansAddUp(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		boxes := rapid.IntRange(2, 400).Draw(rt, "boxes")
		sizes := contract.WaveSizes{{Number: rapid.IntRange(1, 40).Draw(rt, "first")},
			{Number: rapid.IntRange(1, 99).Draw(rt, "share"), Percent: true}}
		all, meant := Request{Sizes: sizes, Boxes: boxes, Candidates: candidates(rapid.IntRange(1, boxes).Draw(rt, "able")),
			StopAfter: rapid.IntRange(0, 20).Draw(rt, "stop"), Spread: time.Hour}.Plan()
		if all == nil {
			return
		}
		p := pointerWith(all, time.Minute)
		p.Envelope = contract.One
		p.Deployment = contract.NewDeploymentID()
		if _, err := contract.Spoken.DecodePointer(p.Encode()); err != nil {
			rt.Fatal(err)
		}
		count := make([]int, len(all))
		for number := range boxes {
			place := PlaceOf(p, labelOf(number))
			count[place.Wave]++
			if place.Offset < 0 || place.Offset > time.Duration(all[place.Wave].Spread) {
				rt.Fatalf("%+v", place)
			}
		}
		for i, wave := range all[:len(all)-1] {
			if wave.Need < 1 || wave.Need+wave.StopAfter > len(wave.Witnesses)+1 ||
				meant[i] == len(wave.Witnesses) && count[i] != meant[i] {
				rt.Fatalf("wave %d has %d boxes, and is meant to have %d: %+v", i, count[i], meant[i], wave)
			}
		}
	})
}

func TestReplace(t *testing.T) {
	p := planned(t, "1,3", 6, 0)
	all := p.Rollout().Waves
	first := []contract.Label{labelOf(0)}
	t.Run("by a box that is no witness", func(t *testing.T) {
		got := Replace(all, first, Evidence{}, candidates(6))
		if !slices.Equal(Witnesses(got[0]), []contract.Label{labelOf(3)}) || !slices.Equal(Witnesses(all[0]), first) {
			t.Errorf("%v, and before %v", Witnesses(got[0]), Witnesses(all[0]))
		}
	})
	t.Run("a wave that has passed stays so", func(t *testing.T) {
		got := Replace(all, first, Evidence{labelOf(0): entryOf(p, contract.StandingPassed)}, candidates(6))
		if len(got[0].Witnesses) != 0 || !(Evidence{}).Passed(got[0]) {
			t.Errorf("%+v", got[0])
		}
	})
	t.Run("without another box, it does not open", func(t *testing.T) {
		got := Replace(all, first, Evidence{}, candidates(3))
		if (Evidence{}).Passed(got[0]) {
			t.Errorf("%+v", got[0])
		}
		if later := Replace(got, nil, Evidence{}, candidates(4)); len(later[0].Witnesses) != 1 {
			t.Errorf("once there is one: %+v", later[0])
		}
	})
}
