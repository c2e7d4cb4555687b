package operator

import (
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/test/signed"
)

const (
	noWaves       = "no policy, no waves"
	defaultPolicy = "1,10%,50% for 1m0s"
)

func TestWavesByDefault(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fleet   func(*testing.T, int) *fleet
		boxes   int
		prepare func(*fleet)
		want    string
		notices int
	}{
		"one box":                   {newFleet, 1, nil, noWaves, 0},
		"two boxes":                 {newFleet, 2, nil, noWaves, 0},
		"three boxes":               {newFleet, 3, nil, defaultPolicy + ", [1 1 0] for 1m0s", 0},
		"twenty boxes":              {newFleet, 20, nil, defaultPolicy + ", [1 1 8 0] for 1m0s", 0},
		"an earlier deployment":     {earlierFleet, 3, nil, noWaves, 0},
		"the third is not accepted": {newFleet, 2, func(f *fleet) { f.enroll("box-3") }, noWaves, 0},
		"the third is on another channel": {newFleet, 3, func(f *fleet) {
			f.says("shop", func(c *contract.ComponentStatus) { c.Channel = "beta" }, "box-3")
		}, noWaves, 0},
		"one is too old":     {newFleet, 3, func(f *fleet) { f.edits(beforeWaves, "box-1") }, noWaves, 1},
		"one of two is":      {newFleet, 2, func(f *fleet) { f.edits(beforeWaves, "box-1") }, noWaves, 0},
		"one has no receipt": {newFleet, 3, func(f *fleet) { f.edits(withoutReceipts, "box-1") }, noWaves, 1},
		"an old one that nobody has accepted": {newFleet, 3, func(f *fleet) {
			f.enroll("box-4")
			f.edits(beforeWaves, "box-4")
		}, defaultPolicy + ", [1 1 0] for 1m0s", 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := c.fleet(t, c.boxes)
			if c.prepare != nil {
				c.prepare(f)
			}
			p := f.release("2", verb.Rollout{})
			f.expectEqual("the promote", shape(p), c.want)
			f.expectEqual("earlier releases read it", releasedReads(p), c.want == noWaves)
			f.expectNotices(c.notices)
		})
	}
}

func TestAFirstPromoteHasNoWaves(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.says("shop", func(c *contract.ComponentStatus) { *c = contract.ComponentStatus{Channel: "beta"} }, f.labels()...)
	request := verb.Update{Source: filesOf(f.upload("1")), Channel: "beta"}
	f.expectEqual("the promote", shape(f.carryOut(request.Plan(t.Context(), f.snapshot(), verb.NoProgress{}))), noWaves)
}

func TestWavesAreSuggestedOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fleet     func(*testing.T, int) *fleet
		boxes     int
		prepare   func(*fleet)
		suggested int
	}{
		"an earlier deployment": {earlierFleet, 3, func(*fleet) {}, 1},
		"a new one":             {newFleet, 3, func(*fleet) {}, 0},
		"two boxes":             {earlierFleet, 2, func(*fleet) {}, 0},
		"an old box":            {earlierFleet, 3, func(f *fleet) { f.edits(beforeWaves, "box-1") }, 0},
		"it has waves":          {earlierFleet, 3, func(f *fleet) { f.release("2", inWaves("1")) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := c.fleet(t, c.boxes)
			c.prepare(f)
			usual := len(f.status().Advice) // a script is told nothing, and does not use the suggestion up
			for _, want := range []int{c.suggested, 0} {
				result, err := verb.Status{Suggest: true}.Read(t.Context(), f.snapshot())
				f.must(err)
				f.expectEqual("suggestions", len(result.Advice)-usual, want)
				for _, suggestion := range result.Advice[usual:] {
					f.worded(suggestion)
				}
			}
		})
	}
}

func TestWavesAreInherited(t *testing.T) {
	t.Parallel()
	const chosen = "2 for 10m0s"
	type promote struct {
		rollout verb.Rollout
		want    string
	}
	first := promote{baking(inWaves("2"), 10*time.Minute), chosen + ", [2 0] for 10m0s"}
	again := promote{verb.Rollout{}, first.want}
	for name, c := range map[string]struct {
		fleet    func(*testing.T, int) *fleet
		promotes []promote
	}{
		"as they were": {earlierFleet, []promote{first, again}},
		"another bake": {earlierFleet, []promote{first,
			{baking(verb.Rollout{}, time.Hour), "2 for 1h0m0s, [2 0] for 1h0m0s"}}},
		"other waves": {earlierFleet, []promote{first, {inWaves("1,3"), "1,3 for 10m0s, [1 2 0] for 10m0s"}}},
		"all at once, once": {earlierFleet, []promote{first,
			{spreading(verb.Rollout{}, 0), chosen + ", no waves"}, again}},
		"now, once":         {earlierFleet, []promote{first, {verb.Rollout{Urgent: true}, chosen + ", no waves"}, again}},
		"each wave at once": {earlierFleet, []promote{{spreading(first.rollout, 0), first.want}}},
		"none":              {earlierFleet, []promote{first, {inWaves("none"), noWaves}, {verb.Rollout{}, noWaves}}},
		"none in a new deployment": {newFleet, []promote{{inWaves("none"), "none for 1m0s, no waves"},
			{verb.Rollout{}, "none for 1m0s, no waves"}}},
		"all at once in a new deployment": {newFleet, []promote{{spreading(verb.Rollout{}, 0), noWaves},
			{verb.Rollout{Urgent: true}, noWaves}, {verb.Rollout{}, defaultPolicy + ", [1 1 0] for 1m0s"}}},
		"those of a guard are not": {earlierFleet, []promote{{haltAfter(2), "no policy, [2 0] for 10s"},
			{verb.Rollout{}, noWaves}}},
		"a guard for all boxes keeps the default": {newFleet, []promote{{haltAfter(4), "no policy, [1 1 0] for 10s"}}},
		"and adds none": {earlierFleet, []promote{{haltAfter(4), noWaves}}},
		"a guard keeps the default if it was chosen": {earlierFleet, []promote{
			{inWaves("1,10%,50%"), defaultPolicy + ", [1 1 0] for 1m0s"},
			{haltAfter(2), defaultPolicy + ", [1 1 0] for 1m0s"}}},
		"a guard keeps chosen ones": {earlierFleet, []promote{first, {haltAfter(1), first.want}}},
		"a guard shortens the default, once": {newFleet, []promote{{verb.Rollout{}, defaultPolicy + ", [1 1 0] for 1m0s"},
			{haltAfter(2), defaultPolicy + ", [2 0] for 10s"}, {verb.Rollout{}, defaultPolicy + ", [1 1 0] for 1m0s"}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := c.fleet(t, 4)
			for i, promote := range c.promotes {
				version := contract.Version('2' + rune(i))
				p := f.release(version, promote.rollout)
				f.expectEqual("version "+string(version), shape(p), promote.want)
				f.expectEqual("earlier releases read it", releasedReads(p), promote.want == noWaves)
				f.everywhere(p)
			}
		})
	}
}

// A box that runs a bad release should not wait, and the next promote is as careful as the last.
func TestARollbackHasNoWaves(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 3)
	f.release("2", inWaves("1"))
	f.steered(verb.Pause)
	back := f.carryOut(verb.Rollback{Component: "shop", Channel: "stable"}.Plan(t.Context(), f.snapshot()))
	f.expectEqual("the rollback", shape(back), "1 for 1m0s, no waves")
	f.expectEqual("it is paused", back.Rollout().Paused(), false)
	f.expectEqual("the next promote", shape(f.release("3", verb.Rollout{})), "1 for 1m0s, [1 0] for 1m0s")
}

func TestWavesThatCannotBeHad(t *testing.T) {
	t.Parallel()
	hour := time.Hour
	expiring := baking(inWaves("1"), hour)
	expiring.Life = &hour
	urgent := inWaves("1")
	urgent.Urgent = true
	nothing := func(*fleet) {}
	for name, c := range map[string]struct {
		boxes   int
		prepare func(*fleet)
		rollout verb.Rollout
		exit    int
	}{
		"with -now":            {3, nothing, urgent, outcome.ExitUsage},
		"a bake without waves": {3, nothing, baking(inWaves("none"), hour), outcome.ExitUsage},
		"a negative bake":      {3, nothing, baking(inWaves("1"), -hour), outcome.ExitUsage},
		"a bake of a month":    {3, nothing, baking(inWaves("1"), 720*hour), outcome.ExitUsage},
		"it expires before":    {3, nothing, expiring, outcome.ExitUsage},
		"a box is too old":     {3, func(f *fleet) { f.edits(beforeWaves, "box-1") }, inWaves("1"), outcome.ExitConfig},
		"a box has no receipt": {3, func(f *fleet) { f.edits(withoutReceipts, "box-1") }, inWaves("1"), outcome.ExitConfig},
		"no box is accepted":   {0, func(f *fleet) { f.enroll("box-1", "box-2") }, inWaves("1"), outcome.ExitConfig},
		"no witness is left": {3, func(f *fleet) {
			f.everywhere(f.release("2", inWaves("1")))
			f.edits(withoutReceipts, f.labels()...)
		}, verb.Rollout{}, outcome.ExitConfig},
		"the boxes can't be read": {3, func(f *fleet) {
			f.everywhere(f.release("2", inWaves("1")))
			f.Store = unlisted{f.Store}
		}, verb.Rollout{Strand: true}, outcome.ExitFailed},
	} {
		t.Run(name, func(t *testing.T) {
			f := earlierFleet(t, c.boxes)
			c.prepare(f)
			f.refusesUpdate(c.exit, c.rollout)
		})
	}
}

func TestWarningsOfWaves(t *testing.T) {
	t.Parallel()
	stranding := inWaves("1")
	stranding.Strand = true
	for name, c := range map[string]struct {
		prepare func(*fleet)
		rollout verb.Rollout
		want    string
	}{
		"fewer than given": {func(*fleet) {}, inWaves("1,10%,5"), "1,10%,5 for 1m0s, [1 0] for 1m0s"},
		"too few boxes":    {func(*fleet) {}, inWaves("3"), "3 for 1m0s, no waves"},
		"a box is left behind": {func(f *fleet) { f.edits(beforeWaves, "box-1") }, stranding,
			"1 for 1m0s, [1 0] for 1m0s"},
		"a box has lost its receipts": {func(f *fleet) { f.edits(withoutReceipts, "box-1") }, verb.Rollout{},
			"1 for 1m0s, [1 0] for 1m0s"},
		"all are off": {func(f *fleet) { f.switchOff(f.labels()...) }, verb.Rollout{}, "1 for 1m0s, [1 0] for 1m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			f := earlierFleet(t, 3)
			f.everywhere(f.release("2", inWaves("1")))
			c.prepare(f)
			f.expectEqual("the promote", shape(f.release("3", c.rollout)), c.want)
			f.expectNotices(1)
		})
	}
}

func TestChoiceOfWitnesses(t *testing.T) {
	t.Parallel()
	const chosen = "box-1"
	shop := func(f *fleet, edit func(*contract.ComponentStatus)) { f.says("shop", edit, f.except(chosen)...) }
	each := func(f *fleet, line string) {
		for _, label := range f.except(chosen) {
			f.sets(label, line)
		}
	}
	for name, prepare := range map[string]func(*fleet){
		"the others are off":  func(f *fleet) { f.switchOff(f.except(chosen)...) },
		"the others are held": func(f *fleet) { shop(f, func(c *contract.ComponentStatus) { c.Held = true }) },
		"the others are down": func(f *fleet) {
			shop(f, func(c *contract.ComponentStatus) { c.Drift = drifted("service:web.service", contract.NodeDown) })
		},
		"the others have stopped a service": func(f *fleet) {
			shop(f, func(c *contract.ComponentStatus) { c.Drift = drifted("service:web.service", contract.NodeChanged) })
		},
		"the others have windows":   func(f *fleet) { each(f, "SLUICE_WINDOW=02:00 1h") },
		"the others have a group":   func(f *fleet) { each(f, "SLUICE_GROUP=db") },
		"it has failed the release": func(f *fleet) { f.rollsBack(f.release("2", verb.Rollout{}), chosen) },
		"it has failed the release, and gone back": func(f *fleet) {
			f.rollsBack(f.release("2", verb.Rollout{}), chosen)
			failure := f.boxes[chosen].Components["shop"].Result
			f.everywhere(f.release("3", verb.Rollout{}))
			f.says("shop", func(c *contract.ComponentStatus) { c.Result.Before = []contract.Ended{failure.Ended()} }, chosen)
		},
		"it is down, and its group waits for it": func(f *fleet) {
			f.everywhere(f.sets("", "SLUICE_GROUP=db"))
			f.says("shop", func(c *contract.ComponentStatus) {
				c.Drift = drifted("service:web.service", contract.NodeDown)
			}, chosen)
		},
		"it runs the release": func(f *fleet) { f.takes(f.release("2", verb.Rollout{}), chosen) },
	} {
		t.Run(name, func(t *testing.T) {
			f := earlierFleet(t, 4)
			prepare(f)
			f.enroll("box-5") // nobody accepts it
			for range 4 {     // each has another time, so luck does not do it
				plan, err := f.planUpdate("2", inWaves("1"))
				f.must(err)
				f.expectEqual("the witnesses", plan.Steps[0].Rollout.Waves[0].Witnesses,
					map[contract.Label][]byte{chosen: signed.Keys(chosen).Heartbeat})
			}
		})
	}
}

func TestWitnessesOfEachPlatform(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 8)
	f.edits(func(beat *contract.Heartbeat) { beat.Platform = "linux-arm64" }, "box-8")
	for range 8 {
		plan, err := f.planUpdate("2", inWaves("2"))
		f.must(err)
		if first := plan.Steps[0].Waves()[0].Witnesses; len(first) != 2 || !slices.Contains(first, "box-8") {
			t.Errorf("the first wave has %s", first)
		}
	}
}

// What -plan shows is what -at then promotes. Without -at, the same box is not always the first.
func TestPlannedWavesAreKept(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 8)
	firsts := map[contract.Label]bool{}
	var plan *verb.Plan
	for range 12 {
		var err error
		plan, err = f.planUpdate("2", verb.Rollout{})
		f.must(err)
		firsts[plan.Steps[0].Waves()[0].Witnesses[0]] = true
	}
	if len(firsts) == 1 {
		t.Errorf("the first is always %v", firsts)
	}
	f.wait(time.Minute)
	p := f.release("2", verb.Rollout{At: plan.At})
	f.expectEqual("the promote time", p.PromotedAt, plan.At)
	f.expectEqual("the waves", p.Rollout().Waves, plan.Steps[0].Rollout.Waves)
}

// Promoting the same release again is a way out of a stall.
func TestAMuteWitnessIsNotChosenAgain(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 2)
	p := f.release("2", inWaves("1"))
	for range 6 {
		mute := f.witnesses(p, 1)
		f.awaits(p, reason.Spread, mute...)
		f.wait(time.Hour)
		f.expectRollout(status.RolloutStalled, 1)
		p = f.release("2", verb.Rollout{})
		f.expectEqual("the witnesses", f.witnesses(p, 1), f.except(mute...))
	}
}

// A command that was interrupted is given again.
func TestTheSameFileInTheMiddleOfItsRollout(t *testing.T) {
	t.Parallel()
	nothing := func(*fleet, contract.Pointer) {}
	for name, c := range map[string]struct {
		happens  func(*fleet, contract.Pointer)
		again    verb.Rollout
		promotes bool
	}{
		"running":          {nothing, verb.Rollout{}, false},
		"with a guard":     {nothing, haltAfter(1), false},
		"paused":           {func(f *fleet, _ contract.Pointer) { f.steered(verb.Pause) }, verb.Rollout{}, false},
		"all at once":      {nothing, spreading(verb.Rollout{}, 0), true},
		"with other waves": {nothing, inWaves("2"), true},
		"stopped": {func(f *fleet, p contract.Pointer) { f.failsOn(p, f.witnesses(p, 1)...) }, verb.Rollout{},
			true},
		"stopped and paused": {func(f *fleet, p contract.Pointer) {
			f.failsOn(f.steered(verb.Pause), f.witnesses(p, 1)...)
		}, verb.Rollout{}, false},
		"finished": {(*fleet).everywhere, verb.Rollout{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := underway(t)
			c.happens(f, p)
			plan, err := f.planUpdate("2", c.again)
			f.must(err)
			f.expectEqual("it promotes", len(plan.Steps) == 1, c.promotes)
			f.expectEqual("it skips", len(plan.Skips) == 1 && plan.Skips[0].Cause == verb.Unchanged, !c.promotes)
		})
	}
}

// A rollback has no waves, so it must not lead to what has not passed its own.
func TestAnUnprovenReleaseLeavesTheHistory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		happens func(*fleet, contract.Pointer)
		back    contract.Version
	}{
		"in its second wave": {func(f *fleet, p contract.Pointer) { f.passes(p, f.witnesses(p, 1)...) }, "1"},
		"stopped in its last": {func(f *fleet, p contract.Pointer) {
			f.passes(p, allWitnesses(p)...)
			f.signs(p, contract.StandingFailed, f.witnesses(p, 1)...)
		}, "1"},
		"in its last": {func(f *fleet, p contract.Pointer) { f.passes(p, allWitnesses(p)...) }, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := underway(t)
			c.happens(f, p)
			f.expectEqual("the release before", f.release("3", verb.Rollout{}).Payload.History[0].Version, c.back)
		})
	}
}

func TestWhatHasBecomeOfAReleaseOnCanary(t *testing.T) {
	t.Parallel()
	onCanary := func(f *fleet, version contract.Version) contract.Pointer {
		request := verb.Update{Source: filesOf(f.upload(version)), Channel: "canary"}
		return f.carryOut(request.Plan(f.Context(), f.snapshot(), verb.NoProgress{}))
	}
	for name, c := range map[string]struct {
		happens  func(*fleet)
		warnings int
	}{
		"it is there":  {func(f *fleet) { onCanary(f, "2") }, 0},
		"it never was": {func(*fleet) {}, 1},
		"rolled back": {func(f *fleet) {
			onCanary(f, "2")
			f.carryOut(verb.Rollback{Component: "shop", Channel: "canary"}.Plan(f.Context(), f.snapshot()))
		}, 1},
		"given up": {func(f *fleet) {
			f.rollsBack(onCanary(f, "2"), "box-1")
			onCanary(f, "3")
		}, 2}, // also that it has failed there
	} {
		t.Run(name, func(t *testing.T) {
			f := earlierFleet(t, 2)
			f.takes(f.promote(f.upload("1"), "canary"), "box-1")
			c.happens(f)
			f.notices = nil
			f.release("2", verb.Rollout{})
			f.expectNotices(c.warnings)
		})
	}
}

func TestWavesOfASetup(t *testing.T) {
	t.Parallel()
	const inThree = defaultPolicy + ", [1 1 0] for 1m0s"
	for name, c := range map[string]struct {
		box  contract.Label
		line string
		want string
	}{
		"values":           {"", "shop.PORT=81", inThree},
		"those of one box": {"box-1", "shop.PORT=81", noWaves},
		"nothing restarts": {"", "SLUICE_RATE=100000", noWaves},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 3)
			p := f.carryOut(f.planSet(c.box, verb.Rollout{}, c.line))
			f.expectEqual("the promote", shape(p), c.want)
			f.expectEqual("earlier releases read it", releasedReads(p), c.want == noWaves)
			if c.want != noWaves {
				f.expectEqual("the changes", p.Rollout().Changes, "map[shop:values]")
			}
		})
	}
}

// A box that keeps its own value says nothing of the new one.
func TestAWitnessOfValuesGetsThem(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 4)
	for _, label := range []contract.Label{"box-1", "box-2"} {
		f.everywhere(f.carryOut(f.planSet(label, verb.Rollout{}, "shop.PORT=90")))
	}
	for range 5 {
		plan, err := f.planSet("", inWaves("1"), "shop.PORT=81")
		f.must(err)
		plan.Close()
		if first := plan.Steps[0].Waves()[0].Witnesses[0]; first != "box-3" && first != "box-4" {
			t.Errorf("the witness is %s", first)
		}
	}
	p := f.carryOut(f.planSet("", inWaves("1"), "shop.PORT=81"))
	first := f.witnesses(p, 1)
	for range 5 { // a harmless change carries the value
		plan, err := f.planSet("", verb.Rollout{}, "SLUICE_RATE=100000")
		f.must(err)
		plan.Close()
		if first := plan.Steps[0].Waves()[0].Witnesses[0]; first != "box-3" && first != "box-4" {
			t.Errorf("the witness of the next change is %s", first)
		}
	}
	f.switchOff(first...)
	plan, err := verb.Steer{Component: "box", Channel: "stable", Action: verb.Continue}.Plan(t.Context(), f.snapshot())
	f.must(err)
	f.expectEqual("in its place", plan.Steps[0].Chosen, f.except("box-1", "box-2", first[0]))
}

// A setup has all earlier changes. So a harmless one must not carry a bad one past its waves.
func TestASetupOnTopOfAnUnfinishedOne(t *testing.T) {
	t.Parallel()
	stop := func(f *fleet, p contract.Pointer) { f.signs(p, contract.StandingFailed, f.witnesses(p, 1)...) }
	for name, c := range map[string]struct {
		first verb.Rollout
		then  func(*fleet, contract.Pointer)
		box   contract.Label
		line  string
		waves bool
	}{
		"running": {inWaves("1"), func(*fleet, contract.Pointer) {},
			"", "SLUICE_RATE=100000", true},
		"stopped":                             {inWaves("1"), stop, "", "SLUICE_RATE=100000", true},
		"stopped, for one box":                {inWaves("1"), stop, "box-1", "shop.PORT=82", true},
		"stopped, under a guard that is gone": {haltAfter(1), stop, "", "SLUICE_RATE=100000", true},
		"in the last wave": {inWaves("1"), func(f *fleet, p contract.Pointer) { f.passes(p, allWitnesses(p)...) },
			"", "SLUICE_RATE=100000", true},
		"finished": {inWaves("1"), (*fleet).everywhere, "", "SLUICE_RATE=100000", false},
	} {
		t.Run(name, func(t *testing.T) {
			f := earlierFleet(t, 3)
			c.then(f, f.carryOut(f.planSet("", c.first, "shop.PORT=81")))
			f.notices = nil
			rollout := f.carryOut(f.planSet(c.box, verb.Rollout{}, c.line)).Rollout()
			f.expectEqual("it has waves", len(rollout.Waves) > 0, c.waves)
			if c.waves {
				f.expectEqual("the changes on another box", rollout.ChangesOn("box-2"), "map[shop:values]")
				f.expectNotices(1)
			}
		})
	}
}

func TestRipeningLooksAtBoxes(t *testing.T) {
	t.Parallel()
	hour := time.Hour
	for name, c := range map[string]struct {
		happens func(*fleet, contract.Pointer)
		skip    verb.SkipCause
		healthy int
		failed  int
	}{
		"healthy":        {func(f *fleet, p contract.Pointer) { f.takes(p, "box-1") }, "", 1, 0},
		"nobody took it": {func(*fleet, contract.Pointer) {}, verb.Unproven, 0, 0},
		"failed":         {func(f *fleet, p contract.Pointer) { f.rollsBack(p, "box-1") }, verb.FailedThere, 0, 1},
		"failed on one of two": {func(f *fleet, p contract.Pointer) {
			f.rollsBack(p, "box-1")
			f.takes(p, "box-2")
		}, verb.FailedThere, 1, 1},
		"failed, and silent since": {func(f *fleet, p contract.Pointer) {
			f.rollsBack(p, "box-1")
			f.takes(p, "box-2")
			f.switchOff("box-1")
		}, verb.FailedThere, 1, 1},
		"down": {func(f *fleet, p contract.Pointer) {
			f.takes(p, "box-1", "box-2")
			f.says("shop", func(c *contract.ComponentStatus) {
				c.Drift = drifted("service:web.service", contract.NodeLooping)
			}, "box-1")
		}, verb.FailedThere, 1, 1},
		"turned off by the box's owner": {func(f *fleet, p contract.Pointer) {
			f.takes(p, "box-1", "box-2")
			for label, node := range map[contract.Label]string{"box-1": "service:", "box-2": "enabled:"} {
				f.says("shop", func(c *contract.ComponentStatus) {
					c.Drift = drifted(node+"web.service", contract.NodeChanged)
				}, label)
			}
		}, verb.Unproven, 0, 0},
		"silent": {func(f *fleet, p contract.Pointer) {
			f.takes(p, "box-1")
			f.switchOff("box-1")
		}, verb.Unproven, 0, 0},
		"not accepted": {func(f *fleet, p contract.Pointer) {
			f.enroll("box-9")
			f.takes(p, "box-9")
		}, verb.Unproven, 0, 0},
		"failed on one that is not accepted": {func(f *fleet, p contract.Pointer) {
			f.takes(p, "box-1")
			f.enroll("box-9")
			f.takes(p, "box-9")
			f.rollsBack(p, "box-9")
		}, "", 1, 0},
		"paused": {func(f *fleet, p contract.Pointer) {
			f.takes(p, "box-1")
			plan, err := verb.Steer{Channel: "canary", Action: verb.Pause}.Plan(f.Context(), f.snapshot())
			f.must(err)
			_, err = plan.Commit(f.Context())
			f.must(err)
		}, verb.FailedThere, 1, 0},
		"stopped by a service that has come back": {func(f *fleet, p contract.Pointer) {
			f.takes(p, f.witnesses(p, 1)...)
			f.signs(p, contract.StandingFailed, f.witnesses(p, 1)...)
		}, verb.FailedThere, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := earlierFleet(t, 3)
			f.takes(f.promote(f.upload("1"), "canary"), "box-1", "box-2")
			request := verb.Update{Source: filesOf(f.upload("2")), Channel: "canary", Rollout: inWaves("1")}
			plan, err := request.Plan(t.Context(), f.snapshot(), verb.NoProgress{})
			p := commit(t, plan, err).Promoted[0].Pointer
			f.awaits(p, reason.Wave, "box-1", "box-2")
			from := func(minAge *time.Duration) *verb.Plan {
				plan, err := f.update(verb.OtherChannel{Channel: "canary", MinAge: minAge}, verb.Rollout{})
				f.must(err)
				return plan
			}
			from(&hour) // the age counts from here
			c.happens(f, p)
			f.wait(hour)
			if plan = from(&hour); c.skip == "" {
				f.expectEqual("steps and skips", []int{len(plan.Steps), len(plan.Skips)}, []int{1, 0})
			} else if len(plan.Steps) > 0 || plan.Skips[0].Cause != c.skip {
				t.Errorf("%d steps, and it skips %+v", len(plan.Steps), plan.Skips)
			} else {
				f.worded(plan.Skips[0].Text)
			}
			step := from(nil).Steps[0] // a person decides, and is shown what has come of it
			f.expectEqual("healthy, failed and warnings", []int{len(step.Source.Healthy), len(step.Source.Failed),
				len(step.Warnings)}, []int{c.healthy, c.failed, c.failed})
		})
	}
}

// New waves for the release that all boxes run don't make it unproven.
func TestARepeatedReleaseStaysInTheHistory(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.everywhere(f.release("2", verb.Rollout{}))
	f.takes(f.release("2", baking(inWaves("1"), time.Hour)), f.labels()...)
	f.expectEqual("the release before", f.release("3", verb.Rollout{}).Payload.History[0].Version, "2")
}

// The witness of a release that has left the history has written data with it.
func TestDataGoesBackFromAnUnprovenRelease(t *testing.T) {
	t.Parallel()
	f, _ := underway(t)
	p := f.release("3", verb.Rollout{})
	f.expectEqual("the releases whose data goes", repo.Rollback{WithData: true}.Leaves(p.Payload, 0), "[3 2]")
}

// What can't wait may mend values that have failed. It must not carry them to all boxes.
func TestAnUrgentSetupOnTopOfAFailedOne(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 3)
	p := f.carryOut(f.planSet("", inWaves("1"), "shop.PORT=81"))
	f.signs(p, contract.StandingFailed, f.witnesses(p, 1)...)
	isRefused := func(rollout verb.Rollout) {
		f.refuses(outcome.ExitUsage, func() error {
			_, err := f.planSet("", rollout, "SLUICE_RATE=100000")
			return err
		})
	}
	isRefused(verb.Rollout{Urgent: true})
	isRefused(inWaves("none"))
	forget, err := verb.Forget{Label: f.witnesses(p, 1)[0]}.Plan(t.Context(), f.snapshot())
	f.must(err)
	f.must(forget.Commit(t.Context()))
	isRefused(verb.Rollout{Urgent: true})
	f.expectEqual("the fix", shape(f.carryOut(f.planSet("", verb.Rollout{Urgent: true}, "shop.PORT=82"))),
		"1 for 1m0s, no waves")
}
