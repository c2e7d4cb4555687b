package operator

import (
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// simulated runs a subtest in which time passes only when the command waits.
func simulated(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// follows commits a plan, and follows its one promote. Each act is called after one poll, in their order.
func (f *fleet) follows(plan *verb.Plan, err error, acts ...func(contract.Pointer)) *verb.Followed {
	f.Helper()
	all := commit(f.T, plan, err).Follow(f.Context(), func(all []*verb.Followed, notice string) {
		if notice != "" {
			f.notices = append(f.notices, notice)
		}
		if len(acts) > 0 {
			f.wait(time.Millisecond)
			acts[0](all[0].Pointer)
			acts = acts[1:]
		}
	})
	if len(all) != 1 || len(acts) > 0 {
		f.Fatalf("%d promotes were followed, and %d acts are left: %+v", len(all), len(acts), all[0])
	}
	return all[0]
}

func (f *fleet) expectEnding(followed *verb.Followed, ending verb.Ending, current contract.Version) {
	f.Helper()
	if got := f.pointer(shopTarget).Payload.Current.Version; followed.Ending != ending || got != current {
		f.Errorf("it has ended %q with shop %s, want %q with %s: %v", followed.Ending, got, ending, current, followed.Err)
	}
}

func TestHaltAfterImpliesWaves(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fleet   func(*testing.T, int) *fleet
		boxes   int
		prepare func(*fleet)
		rollout verb.Rollout
		want    string
		notices int
	}{
		"one":                  {earlierFleet, 5, nil, haltAfter(1), "no policy, [1 2 0] for 10s", 1},
		"three":                {earlierFleet, 12, nil, haltAfter(3), "no policy, [3 3 0] for 10s", 1},
		"as many as there are": {earlierFleet, 3, nil, haltAfter(3), noWaves, 0},
		"two boxes":            {newFleet, 2, nil, haltAfter(1), "no policy, [1 0] for 10s", 0},
		"one box":              {newFleet, 1, nil, haltAfter(1), noWaves, 0},
		"with a bake":          {earlierFleet, 2, nil, baking(haltAfter(1), time.Hour), "no policy, [1 0] for 1h0m0s", 1},
		"all at once":          {earlierFleet, 3, nil, spreading(haltAfter(1), 0), noWaves, 0},
		"an old box":           {earlierFleet, 3, func(f *fleet) { f.edits(beforeWaves, "box-1") }, haltAfter(1), noWaves, 1},
		"an old door": {newFleet, 3, func(f *fleet) { f.edits(withoutReceipts, f.labels()...) },
			haltAfter(1), noWaves, 1},
		"an old door, and waves are turned off": {newFleet, 3, func(f *fleet) {
			f.edits(withoutReceipts, f.labels()...)
			f.everywhere(f.release("2", inWaves("none")))
		}, haltAfter(1), "none for 1m0s, no waves", 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := c.fleet(t, c.boxes)
			if c.prepare != nil {
				c.prepare(f)
			}
			p := f.release("3", c.rollout)
			f.expectEqual("the promote", shape(p), c.want)
			f.expectNotices(c.notices)
			for _, wave := range p.Rollout().Waves {
				if len(wave.Witnesses) > 0 {
					f.expectEqual("failures that stop it", wave.StopAfter, c.rollout.Guard.HaltAfter)
				}
			}
		})
	}
}

func TestHaltAfterRollsBack(t *testing.T) {
	t.Parallel()
	type pointer = contract.Pointer
	oneFirst := inWaves("1")
	oneFirst.Guard = haltAfter(2).Guard
	for name, c := range map[string]struct {
		old     bool
		rollout verb.Rollout
		happens func(*fleet, pointer)
		ending  verb.Ending
		current contract.Version
	}{
		"the gate fails": {false, haltAfter(1), func(f *fleet, p pointer) { f.failsOn(p, f.witnesses(p, 1)...) },
			verb.EndingHalted, "1"},
		"only the receipt says so": {false, haltAfter(1), func(f *fleet, p pointer) {
			f.takes(p, f.witnesses(p, 1)...)
			f.signs(p, contract.StandingFailed, f.witnesses(p, 1)...)
		}, verb.EndingHalted, "1"},
		"the waves stop before so many can fail": {false, oneFirst, func(f *fleet, p pointer) {
			f.failsOn(p, f.witnesses(p, 1)...)
		}, verb.EndingHalted, "1"},
		"a box of the last wave fails": {false, haltAfter(1), func(f *fleet, p pointer) {
			f.passes(p, allWitnesses(p)...)
			f.rollsBack(p, f.except(allWitnesses(p)...)[0])
		}, verb.EndingHalted, "1"},
		"too few fail": {false, haltAfter(2), func(f *fleet, p pointer) {
			unlucky := f.witnesses(p, 1)[0]
			f.failsOn(p, unlucky)
			f.passes(p, f.except(unlucky)...)
		}, verb.EndingFailed, "2"},
		"old boxes": {true, haltAfter(1), func(f *fleet, p pointer) { f.rollsBack(p, "box-1") }, verb.EndingHalted, "1"},
		"-wait only tells": {false, patient, func(f *fleet, p pointer) { f.failsOn(p, f.witnesses(p, 1)...) },
			verb.EndingFailed, "2"},
	} {
		simulated(t, name, func(t *testing.T) {
			f := newFleet(t, 4)
			if c.old {
				f.edits(beforeWaves, f.labels()...)
			}
			plan, err := f.planUpdate("2", c.rollout)
			f.expectEnding(f.follows(plan, err, func(p pointer) { c.happens(f, p) }), c.ending, c.current)
			if c.current == "1" {
				f.expectEqual("the rollback has waves", status.HasRollout(f.pointer(shopTarget)), false)
			}
		})
	}
}

func TestHaltAfterOfASetup(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"at once", "run again"} {
		simulated(t, name, func(t *testing.T) {
			f := earlierFleet(t, 3)
			if name == "run again" {
				f.carryOut(f.planSet("", haltAfter(1), "shop.PORT=81"))
			}
			plan, err := f.planSet("", haltAfter(1), "shop.PORT=81")
			followed := f.follows(plan, err, func(p contract.Pointer) {
				f.signs(p, contract.StandingFailed, f.witnesses(p, 1)...)
			})
			f.expectEqual("the ending", followed.Ending, verb.EndingHalted)
			f.expectEqual("the setup", f.pointer(setupTarget).Payload.Current.Version, f.version)
		})
	}
}

// A command that was interrupted is run again. But so is that of a timer, for ever, and one box can say anything.
func TestHaltAfterRunAgain(t *testing.T) {
	t.Parallel()
	const month = 30 * 24 * time.Hour
	type pointer = contract.Pointer
	requests := map[string]func(*fleet) (*verb.Plan, error){
		"a file": func(f *fleet) (*verb.Plan, error) { return f.planUpdate("2", spreading(haltAfter(1), time.Hour)) },
		"another channel": func(f *fleet) (*verb.Plan, error) {
			return f.update(verb.OtherChannel{Channel: "canary"}, spreading(haltAfter(1), time.Hour))
		},
	}
	for name, c := range map[string]struct {
		old       bool
		meanwhile func(*fleet, pointer)
		halts     bool
	}{
		"at once":           {false, func(*fleet, pointer) {}, true},
		"within the spread": {true, func(f *fleet, _ pointer) { f.wait(50 * time.Minute) }, true},
		"after a pause of weeks": {false, func(f *fleet, _ pointer) {
			f.steered(verb.Pause)
			f.wait(month)
			f.steered(verb.Continue)
		}, true},
		"long after the spread": {true, func(f *fleet, p pointer) {
			f.everywhere(p)
			f.wait(month)
		}, false},
		"long after it was complete": {false, func(f *fleet, p pointer) {
			f.everywhere(p)
			f.refreshes()
			f.wait(month)
		}, false},
		"long after its last wave": {false, func(f *fleet, p pointer) {
			f.everywhere(p)
			f.wait(month)
		}, false},
	} {
		for source, request := range requests {
			simulated(t, name+", "+source, func(t *testing.T) {
				f := earlierFleet(t, 3)
				if c.old {
					f.edits(beforeWaves, f.labels()...)
				}
				f.promote(f.upload("2"), "canary")
				c.meanwhile(f, f.carryOut(request(f)))
				plan, err := request(f)
				result := commit(t, plan, err)
				f.wait(time.Second)
				p := f.pointer(shopTarget)
				f.takes(p, "box-1")
				f.says("shop", func(c *contract.ComponentStatus) {
					c.Drift = drifted("service:web.service", contract.NodeDown)
				}, "box-1")
				if followed := result.Follow(t.Context(), unobserved)[0]; c.halts {
					f.expectEnding(followed, verb.EndingHalted, "1")
				} else {
					f.expectEnding(followed, verb.EndingFailed, "2")
				}
			})
		}
	}
}

func TestRollbackTakesUpTheGuard(t *testing.T) {
	t.Parallel()
	for ending, current := range map[verb.Ending]contract.Version{verb.EndingHalted: "1", verb.EndingDone: "2"} {
		simulated(t, string(ending), func(t *testing.T) {
			f, _ := underway(t)
			request := verb.Rollback{Component: "shop", Channel: "stable", Rollout: haltAfter(1)}
			plan, err := request.Plan(t.Context(), f.snapshot())
			f.expectEnding(f.follows(plan, err, func(p contract.Pointer) {
				if ending == verb.EndingDone {
					f.everywhere(p)
				} else {
					f.failsOn(p, f.witnesses(p, 1)...)
				}
			}), ending, current)
		})
	}
}

// A build server may guard its promote. It may not go back whenever it finds a box that is down.
func TestABuildServerGuardsOnlyWhileARolloutLasts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		scope   repo.Scope
		after   time.Duration
		ending  verb.Ending
		current contract.Version
	}{
		"a build server, at once": {repo.Scope{NoSetups: true}, time.Minute, verb.EndingHalted, "1"},
		"a build server, later":   {repo.Scope{NoSetups: true}, 24 * time.Hour, verb.EndingFailed, "2"},
		"an owner, later":         {repo.Scope{}, 24 * time.Hour, verb.EndingHalted, "1"},
	} {
		simulated(t, name, func(t *testing.T) {
			f := newFleet(t, 3)
			f.everywhere(f.release("2", verb.Rollout{}))
			f.wait(c.after)
			f.says("shop", func(c *contract.ComponentStatus) {
				c.Drift = drifted("service:web.service", contract.NodeDown)
			}, "box-1")
			f.Scope = c.scope
			request := verb.Rollback{Component: "shop", Channel: "stable", Rollout: haltAfter(1)}
			plan, err := request.Plan(t.Context(), f.snapshot())
			f.expectEnding(f.follows(plan, err), c.ending, c.current)
		})
	}
}

func TestWaitCompletesARollout(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		happens   func(f *fleet, p contract.Pointer, last contract.Label)
		ending    verb.Ending
		completes bool
	}{
		"all have it": {func(f *fleet, p contract.Pointer, last contract.Label) { f.takes(p, last) }, verb.EndingDone, true},
		"one is off": {func(f *fleet, _ contract.Pointer, last contract.Label) { f.switchOff(last) }, verb.EndingLate,
			true},
		"one has yet to": {func(*fleet, contract.Pointer, contract.Label) {}, verb.EndingLate, false},
	} {
		simulated(t, name, func(t *testing.T) {
			f := newFleet(t, 3)
			plan, err := f.planUpdate("2", verb.Rollout{Guard: verb.Guard{Wait: true, Timeout: 9 * time.Second}})
			followed := f.follows(plan, err, func(p contract.Pointer) {
				f.awaits(p, reason.Wave, f.labels()...)
				f.passes(p, f.witnesses(p, 1)...)
			}, func(p contract.Pointer) {
				f.passes(p, f.witnesses(p, 2)...)
				c.happens(f, p, f.except(allWitnesses(p)...)[0])
			})
			f.expectEnding(followed, c.ending, "2")
			f.expectEqual("it is complete", !status.HasRollout(f.pointer(shopTarget)), c.completes)
		})
	}
}

// Without -timeout, the half hour counts from the last turn of a box.
func TestFollowLastsAsLongAsTheRollout(t *testing.T) {
	t.Parallel()
	const failsAfter = 50 * time.Minute
	waiting := baking(inWaves("1"), time.Hour)
	waiting.Guard = verb.Guard{Wait: true, Timeout: 30 * time.Minute, Patient: true}
	hurried := baking(haltAfter(1), time.Hour)
	hurried.Guard.Patient = false
	for name, c := range map[string]struct {
		old     bool
		rollout verb.Rollout
		ending  verb.Ending
	}{
		"a guard and a spread":  {true, spreading(haltAfter(1), time.Hour), verb.EndingHalted},
		"a guard and no spread": {true, spreading(haltAfter(1), 0), verb.EndingLate},
		"a guard and waves":     {false, baking(haltAfter(1), time.Hour), verb.EndingHalted},
		"a guard with -timeout": {false, hurried, verb.EndingLate},
		"-wait and waves":       {false, waiting, verb.EndingFailed},
	} {
		simulated(t, name, func(t *testing.T) {
			f := earlierFleet(t, 2)
			if c.old {
				f.edits(beforeWaves, f.labels()...)
			}
			plan, err := f.planUpdate("2", c.rollout)
			result := commit(t, plan, err)
			p := result.Promoted[0].Pointer
			f.awaits(p, reason.Wave, f.labels()...)
			first := append(allWitnesses(p), "box-1")[0]
			if !c.old {
				f.takes(p, first)
				f.signs(p, contract.StandingBaking, first)
			}
			followed := result.Follow(t.Context(), func(all []*verb.Followed, _ string) {
				if all[0].Ending != "" {
					return
				}
				time.Sleep(9 * time.Minute) // of the simulated clock: it saves a thousand polls
				if f.wait(0); time.Since(p.PromotedAt.Time) > failsAfter {
					f.failsOn(p, first)
				}
			})[0]
			f.expectEqual("the ending", followed.Ending, c.ending)
		})
	}
}
