package rollout

import (
	"slices"
	"sync"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/test/sample"
)

// A scenario is played with a component that has its name.
type scenario struct {
	name    contract.Component
	sampled bool // `make test` plays it
	play    func(*scene)
}

// together are the scenarios that touch only their own components, so that they are played at the same time.
var together = []scenario{
	{"good-door", true, func(s *scene) { goodRelease(s, door1) }},
	{"good-bucket", false, func(s *scene) { goodRelease(s, bucket1, watched) }},
	{"gate-door", false, func(s *scene) { failedGate(s, door2) }},
	{"gate-bucket", false, func(s *scene) { failedGate(s, bucket2) }},
	{"guard-door", false, func(s *scene) { killedGuard(s, door1) }},
	{"guard-bucket", true, func(s *scene) { killedGuard(s, bucket1) }},
	{"loop-door", false, func(s *scene) { failedBake(s, door2, loops, reason.Looping) }},
	{"loop-bucket", false, func(s *scene) { loopWithoutProbe(s, bucket2) }},
	{"values", true, func(s *scene) { refusedValues(s, door2) }},
	{"paused", true, func(s *scene) { pauseAndContinue(s, bucket2) }},
}

// inTurn follow them one by one. They give boxes a group or a window, which delays other components there.
var inTurn = []scenario{
	{"pair", true, func(s *scene) { pair(s, door1, bucket1) }},
	{"owner", true, func(s *scene) { syncByOwner(s, bucket2, door1) }},
}

// meanwhile are played beside all of the above, because the prober takes most of a minute to call a service hung. Their
// witnesses are in no group: a member that is down would stall it.
var meanwhile = []scenario{
	{"hang-door", true, func(s *scene) { failedBake(s, door2, hangs, reason.Hung) }},
	{"hang-bucket", false, func(s *scene) { failedBake(s, bucket2, hangs, reason.Hung) }},
}

// alone take whole boxes away. The last leaves one forgotten.
var alone = []scenario{
	{"cut-door", false, func(s *scene) { cutOff(s, door1) }},
	{"cut-bucket", false, func(s *scene) { cutOff(s, bucket1) }},
	{"unnoticed-door", false, func(s *scene) { cutOffUnnoticed(s, door2) }},
	{"unnoticed-bucket", false, func(s *scene) { cutOffUnnoticed(s, bucket2) }},
	{"off-door", false, func(s *scene) { witnessOff(s, bucket1, door1) }},
	{"off-bucket", false, func(s *scene) { witnessOff(s, door2, bucket2) }},
	{"late-door", false, func(s *scene) { lateBox(s, bucket1, door1, false) }},
	{"late-bucket", false, func(s *scene) { lateBox(s, door2, bucket2, false) }},
	{"forgotten", false, func(s *scene) { lateBox(s, door1, bucket1, true) }},
}

func TestRollouts(t *testing.T) {
	var components []contract.Component
	for _, s := range slices.Concat(together, inTurn, meanwhile, alone) {
		if s.sampled || sample.Exhaustive() {
			components = append(components, s.name)
		}
	}
	f := newFleet(t, components)
	play := func(s scenario) {
		number := slices.Index(components, s.name)
		if number < 0 || t.Failed() { // one that has failed leaves the boxes in any state
			return
		}
		t.Run(string(s.name), func(t *testing.T) {
			scene := &scene{fleet: f, component: s.name, port: 8000 + number}
			scene.T = t
			s.play(scene)
		})
	}
	start := func(scenarios []scenario) (wait func()) {
		var playing sync.WaitGroup
		for _, s := range scenarios {
			playing.Go(func() { play(s) })
		}
		return playing.Wait
	}

	waitForHangs := start(meanwhile)
	start(together)()
	for _, s := range inTurn {
		play(s)
	}
	waitForHangs()
	for _, s := range alone {
		play(s)
	}
}
