package operator

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/notify"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
)

// underway returns five boxes with a promote whose waves have one witness, two of which one must pass, and none.
func underway(t *testing.T) (*fleet, contract.Pointer) {
	f := newFleet(t, 5)
	p := f.release("2", verb.Rollout{})
	f.awaits(p, reason.Spread, f.witnesses(p, 1)...)
	f.notices = nil
	return f, p
}

// A listener hears of rollouts as `status -watch` does.
type listener struct {
	*fleet
	told notify.Told
}

// hears looks twice, and checks the events about rollouts.
func (l *listener) hears(want ...notify.Kind) {
	l.Helper()
	var got []notify.Kind
	for range 2 {
		l.wait(time.Minute)
		var events []notify.Event
		events, l.told = notify.News(l.told, verb.Survey(l.Context(), l.snapshot()))
		for _, e := range events {
			if e.Event == notify.EventStopped || e.Event == notify.EventStalled {
				got = append(got, e.Event)
				l.worded(e.Text + "\n" + e.Do)
			}
		}
	}
	l.expectEqual("the events", got, want)
}

func TestStatusOfARollout(t *testing.T) {
	t.Parallel()
	type pointer = contract.Pointer
	for name, c := range map[string]struct {
		happens func(f *fleet, p pointer, first contract.Label)
		state   status.RolloutState
		wave    int
	}{
		"begun": {func(*fleet, pointer, contract.Label) {}, status.RolloutRunning, 1},
		"baking": {func(f *fleet, p pointer, first contract.Label) {
			f.takes(p, first)
			f.signs(p, contract.StandingBaking, first)
		}, status.RolloutRunning, 1},
		"the second wave": {func(f *fleet, p pointer, first contract.Label) { f.passes(p, first) }, status.RolloutRunning, 2},
		"one of two is off": {func(f *fleet, p pointer, first contract.Label) {
			f.passes(p, first)
			f.switchOff(f.witnesses(p, 2)[0])
		}, status.RolloutRunning, 2},
		"one of two has passed": {func(f *fleet, p pointer, first contract.Label) {
			f.passes(p, first, f.witnesses(p, 2)[0])
		}, status.RolloutOpen, 3},
		"a later wave alone": {func(f *fleet, p pointer, _ contract.Label) {
			f.passes(p, f.witnesses(p, 2)...)
		}, status.RolloutRunning, 1},
		"failed": {func(f *fleet, p pointer, first contract.Label) { f.failsOn(p, first) }, status.RolloutStopped, 1},
		"failed beside one that has passed": {func(f *fleet, p pointer, first contract.Label) {
			f.passes(p, first, f.witnesses(p, 2)[0])
			f.failsOn(p, f.witnesses(p, 2)[1])
		}, status.RolloutStopped, 2},
		"failed, and healthy again": {func(f *fleet, p pointer, first contract.Label) {
			f.takes(p, first)
			f.signs(p, contract.StandingFailed, first)
		}, status.RolloutStopped, 1},
		"failed during a pause": {func(f *fleet, p pointer, first contract.Label) {
			f.steered(verb.Pause)
			f.failsOn(p, first)
		}, status.RolloutStopped, 1},
		"off": {func(f *fleet, _ pointer, first contract.Label) { f.switchOff(first) }, status.RolloutStalled, 1},
		"held": {func(f *fleet, _ pointer, first contract.Label) {
			f.says("shop", func(c *contract.ComponentStatus) { c.Held = true }, first)
		}, status.RolloutStalled, 1},
		"on another channel": {func(f *fleet, _ pointer, first contract.Label) {
			f.takes(f.promote(f.upload("1"), "beta"), first)
		}, status.RolloutStalled, 1},
		"healthy, and no receipt comes": {func(f *fleet, p pointer, first contract.Label) {
			f.takes(p, first)
			f.wait(time.Hour)
		}, status.RolloutStalled, 1},
		"in its window tomorrow": {func(f *fleet, p pointer, first contract.Label) {
			f.awaits(p, reason.Window, first)
			f.wait(20 * time.Hour)
		}, status.RolloutRunning, 1},
		"paused": {func(f *fleet, p pointer, _ contract.Label) {
			f.awaits(f.steered(verb.Pause), reason.Paused, f.labels()...)
			f.wait(20 * time.Hour)
		}, status.RolloutPaused, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := underway(t)
			l := &listener{fleet: f}
			l.hears()
			c.happens(f, p, f.witnesses(p, 1)[0])
			rollout := f.expectRollout(c.state, c.wave)
			f.worded(rollout.Describe(time.Time{}) + "\n" + rollout.Remedy())
			event, troubled := map[status.RolloutState]notify.Kind{status.RolloutStopped: notify.EventStopped,
				status.RolloutStalled: notify.EventStalled}[c.state]
			f.expectEqual("-check fails", f.status().Problem() != nil, troubled || len(f.off) > 0)
			if troubled {
				l.hears(event)
			} else {
				l.hears()
			}
		})
	}
}

func TestEachStopAndStallIsTold(t *testing.T) {
	t.Parallel()
	f, p := underway(t)
	l := &listener{fleet: f}
	f.switchOff(f.witnesses(p, 1)...)
	l.hears(notify.EventStalled)
	p = f.steered(verb.Continue)
	l.hears()
	f.switchOff(f.witnesses(p, 1)...)
	l.hears(notify.EventStalled)
	for _, version := range []contract.Version{"3", "4"} {
		p = f.release(version, verb.Rollout{})
		f.failsOn(p, f.witnesses(p, 1)...)
		l.hears(notify.EventStopped)
	}
}

func TestABoxThatAwaitsOthersIsNotBehind(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 2)
	p := f.release("2", baking(inWaves("1"), 12*time.Hour))
	first := f.witnesses(p, 1)
	f.takes(p, first...)
	f.signs(p, contract.StandingBaking, first...)
	f.wait(11 * time.Hour)
	for why, want := range map[reason.Code]status.State{reason.Wave: status.Waiting, reason.Group: status.Waiting,
		reason.Paused: status.Waiting, reason.Stopped: status.Waiting, reason.Turn: status.Waiting, "": status.Behind} {
		f.awaits(p, why, f.except(first...)...)
		result := f.status()
		at := slices.IndexFunc(result.Rows, func(r status.Row) bool {
			return r.Follows(shopTarget) && r.Label != string(first[0])
		})
		if row := result.Rows[at]; row.State != want || (result.Problem() != nil) != (want == status.Behind) {
			t.Errorf("%q: %s, late: %t, %v", why, row.State, row.Late, result.Problem())
		}
	}
}

func TestPauseAndContinue(t *testing.T) {
	t.Parallel()
	f, p := underway(t)
	unchanged := func(action verb.SteerAction) {
		t.Helper()
		if taken, err := f.steer(action); err != nil || len(taken) > 0 {
			t.Errorf("action %d: %+v, %v", action, taken, err)
		}
	}
	unchanged(verb.Continue)
	paused := f.steered(verb.Pause).Rollout()
	f.expectEqual("who has paused it", f.expectRollout(status.RolloutPaused, 1).By, f.Actor)
	unchanged(verb.Pause)

	f.ahead -= time.Second // boxes go by the later word, whatever the clock of its signer says
	continued := f.steered(verb.Continue).Rollout()
	f.expectRollout(status.RolloutRunning, 1)
	f.expectEqual("the waves", continued.Waves, p.Rollout().Waves)
	if !continued.Pause.At.After(paused.Pause.At.Time) {
		t.Errorf("continued at %s, paused at %s", continued.Pause.At, paused.Pause.At)
	}
	f.everywhere(p)
	unchanged(verb.Pause)
}

func TestPauseWithoutWaves(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 2)
	f.release("2", verb.Rollout{})
	f.edits(beforeWaves, "box-1")
	f.refuses(outcome.ExitFailed, func() error {
		_, err := f.steer(verb.Pause)
		f.expectEqual("the code", outcome.CodeOf(err), reason.UpgradeNeeded)
		return err
	})
	f.edits(func(beat *contract.Heartbeat) { beat.Speaks = contract.Spoken }, "box-1")
	f.notices = nil
	f.steered(verb.Pause)
	f.expectNotices(1) // of older commands
	f.expectRollout(status.RolloutPaused, 1)

	next := f.release("3", verb.Rollout{})
	f.expectNotices(1)
	f.expectEqual("earlier releases read the next promote", releasedReads(next), true)
}

func TestPauseOfAChannel(t *testing.T) {
	t.Parallel()
	f, _ := underway(t)
	steer := func(request verb.Steer) (*verb.SteerPlan, error) { return request.Plan(t.Context(), f.snapshot()) }
	plan, err := steer(verb.Steer{Channel: "stable", Action: verb.Pause})
	f.must(err)
	_, err = plan.Commit(t.Context())
	f.must(err)
	f.expectEqual("shop is paused", f.pointer(shopTarget).Rollout().Paused(), true)
	f.expectEqual("the setup, which all have, is as it was", releasedReads(f.pointer(setupTarget)), true)
	f.refuses(outcome.ExitFailed, func() error {
		_, err := steer(verb.Steer{Channel: "beta", Action: verb.Pause})
		return err
	})
	f.refuses(outcome.ExitUsage, func() error {
		_, err := steer(verb.Steer{Component: "db", Channel: "stable", Action: verb.Pause})
		return err
	})
}

// What the operator has agreed to pause is not what a colleague has promoted meanwhile.
func TestSteeringLeavesAnotherPromote(t *testing.T) {
	t.Parallel()
	f, _ := underway(t)
	plan, err := verb.Steer{Component: "shop", Channel: "stable", Action: verb.SkipWaves}.Plan(t.Context(), f.snapshot())
	f.must(err)
	f.release("3", verb.Rollout{})
	f.refuses(outcome.ExitFailed, func() error {
		_, err := plan.Commit(t.Context())
		return err
	})
}

func TestContinueNow(t *testing.T) {
	t.Parallel()
	f, p := underway(t)
	f.steered(verb.Pause)
	f.failsOn(p, f.witnesses(p, 1)...)
	f.wait(time.Minute)
	f.refuses(outcome.ExitUsage, func() error {
		_, err := f.steer(verb.Continue)
		return err
	})
	p = f.steered(verb.SkipWaves)
	f.expectEqual("the promote", shape(p), defaultPolicy+", no waves")
	if p.Rollout().Paused() || !p.Payload.Urgent || p.Payload.Spread != 0 || len(f.status().Rollouts) > 0 {
		t.Errorf("boxes still wait: %s", p.Encode())
	}
}

func TestContinueReplacesMuteWitnesses(t *testing.T) {
	t.Parallel()
	f, p := underway(t)
	second := f.witnesses(p, 2)
	mute := f.witnesses(p, 1)
	for range 2 { // as many as are no witnesses
		f.switchOff(f.witnesses(p, 1)...)
		f.expectRollout(status.RolloutStalled, 1)
		taken, err := f.steer(verb.Continue)
		f.must(err)
		f.expectEqual("replaced", taken[0].Replaced, f.witnesses(p, 1))
		p = f.pointer(shopTarget)
		first := f.witnesses(p, 1)
		if len(first) != 1 || slices.Contains(mute, first[0]) || !slices.Equal(taken[0].Chosen, first) {
			t.Fatalf("%s, reported as %s, after %s", first, taken[0].Chosen, mute)
		}
		mute = append(mute, first...)
		f.expectEqual("the second wave", f.witnesses(p, 2), second)
		f.expectEqual("it waits for", f.expectRollout(status.RolloutRunning, 1).WaitsFor, first)
	}
	f.switchOff(f.witnesses(p, 1)...)
	f.refuses(outcome.ExitConfig, func() error {
		_, err := f.steer(verb.Continue)
		return err
	})
}

func TestRefreshCompletesARollout(t *testing.T) {
	t.Parallel()
	type pointer = contract.Pointer
	for name, c := range map[string]struct {
		happens   func(f *fleet, p pointer, last contract.Label)
		completes bool
	}{
		"all have it":          {func(f *fleet, p pointer, last contract.Label) { f.takes(p, last) }, true},
		"one is off":           {func(f *fleet, _ pointer, last contract.Label) { f.switchOff(last) }, true},
		"one awaits a window":  {func(f *fleet, p pointer, last contract.Label) { f.awaits(p, reason.Window, last) }, true},
		"one has yet to hear":  {func(*fleet, pointer, contract.Label) {}, false},
		"one is about to":      {func(f *fleet, p pointer, last contract.Label) { f.awaits(p, reason.Spread, last) }, false},
		"one awaits its group": {func(f *fleet, p pointer, last contract.Label) { f.awaits(p, reason.Group, last) }, false},
		"one that nobody has accepted waits": {func(f *fleet, p pointer, last contract.Label) {
			f.takes(p, last)
			f.enroll("box-9")
			f.says("shop", func(c *contract.ComponentStatus) { c.Running = "1" }, "box-9")
			f.awaits(p, reason.Wave, "box-9")
		}, true},
		"a witness bakes": {func(f *fleet, p pointer, last contract.Label) {
			f.takes(p, last)
			f.signs(p, contract.StandingBaking, f.witnesses(p, 2)...)
		}, false},
		"a witness has failed since": {func(f *fleet, p pointer, last contract.Label) {
			f.switchOff(last)
			f.signs(p, contract.StandingFailed, f.witnesses(p, 1)...)
		}, false},
		"paused": {func(f *fleet, _ pointer, last contract.Label) {
			f.switchOff(last)
			f.steered(verb.Pause)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 3)
			p := f.release("2", verb.Rollout{})
			f.passes(p, allWitnesses(p)...)
			c.happens(f, p, f.except(allWitnesses(p)...)[0])
			f.expectEqual("it completes", f.refreshes(), c.completes)
			f.expectEqual("the policy", f.pointer(shopTarget).Payload.Policy, p.Payload.Policy)
		})
	}
}

// A timer renews a pointer in the middle of its waves, and at their end.
func TestRefreshRenewsAndCompletes(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	life := 24 * time.Hour
	p := f.release("2", verb.Rollout{Life: &life})
	for _, completes := range []bool{false, true} {
		before := f.pointer(shopTarget).Payload.ExpiresAt
		f.wait(time.Hour)
		f.expectEqual("it completes", f.refreshes(), completes)
		f.expectEqual("it expires later", f.pointer(shopTarget).Payload.ExpiresAt.After(before.Time), true)
		f.everywhere(p)
	}
}

func TestForgetAWitness(t *testing.T) {
	t.Parallel()
	type pointer = contract.Pointer
	for name, c := range map[string]struct {
		happens  func(f *fleet, p pointer, first contract.Label)
		state    status.RolloutState // "": it is complete
		wave     int
		replaced bool
		notices  int
	}{
		"waiting": {func(*fleet, pointer, contract.Label) {}, status.RolloutRunning, 1, true, 0},
		"passed": {func(f *fleet, p pointer, first contract.Label) { f.passes(p, first) },
			status.RolloutRunning, 2, false, 0},
		"failed": {func(f *fleet, p pointer, first contract.Label) { f.failsOn(p, first) },
			status.RolloutPaused, 1, true, 1},
		"paused": {func(f *fleet, _ pointer, _ contract.Label) { f.steered(verb.Pause) }, status.RolloutPaused, 1, true, 0},
		"another has failed": {func(f *fleet, p pointer, first contract.Label) {
			f.passes(p, first)
			f.failsOn(p, f.witnesses(p, 2)[0])
		}, status.RolloutStopped, 2, false, 0},
		"finished": {func(f *fleet, p pointer, _ contract.Label) { f.everywhere(p) }, "", 0, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := underway(t)
			first := f.witnesses(p, 1)[0]
			c.happens(f, p, first)
			plan, err := verb.Forget{Label: first}.Plan(t.Context(), f.snapshot())
			f.must(err)
			f.expectEqual("the rollouts that it has stopped", len(plan.Stopped), c.notices)
			f.must(plan.Commit(t.Context()))
			f.expectNotices(c.notices)
			after := f.pointer(shopTarget)
			if !after.Tuple().Equal(p.Tuple()) || slices.Contains(allWitnesses(after), first) {
				t.Errorf("the pointer is %s", after.Encode())
			}
			if _, err := f.Store.Get(t.Context(), contract.ReceiptKey(first), contract.MaxReport, ""); !store.IsNotExist(err) {
				t.Errorf("its receipt is still there: %v", err)
			}
			if c.state == "" {
				f.expectEqual("the promote", shape(after), defaultPolicy+", no waves")
				return
			}
			f.expectEqual("it remembers a failure", f.expectRollout(c.state, c.wave).Forgotten == first, c.notices > 0)
			f.expectEqual("another is in its place", len(f.witnesses(after, 1)) == 1, c.replaced)
		})
	}
}

func TestForgetABoxThatIsNoWitness(t *testing.T) {
	t.Parallel()
	f, p := underway(t)
	f.must(forget(t.Context(), f.Snapshot, f.except(allWitnesses(p)...)[0]))
	f.expectEqual("the pointer", string(f.pointer(shopTarget).Encode()), string(p.Encode()))
}

func TestAChangeOfKeysKeepsARollout(t *testing.T) {
	t.Parallel()
	f, p := underway(t)
	f.passes(p, f.witnesses(p, 1)...)
	before := f.steered(verb.Pause)
	f.rotate()
	after := f.pointer(shopTarget)
	f.expectEqual("the trust document", f.snapshot().Trust.Number, 2)
	f.expectEqual("the promote", shape(after), shape(before))
	f.expectEqual("the waves", after.Rollout().Waves, before.Rollout().Waves)
	f.expectEqual("the pause", after.Rollout().Pause, before.Rollout().Pause)
	f.expectRollout(status.RolloutPaused, 2)
	f.steered(verb.Continue)
	f.expectRollout(status.RolloutRunning, 2) // the receipts still count
}

func TestRolesForRollouts(t *testing.T) {
	t.Parallel()
	everything := contract.Token{Label: "ci", Role: contract.RoleBuild}
	onlyShop := contract.Token{Label: "ci", Role: contract.RoleBuild, Only: []contract.Target{shopTarget}}
	users := []contract.Token{{Label: "vic", Role: contract.RoleViewer}, onlyShop, everything,
		{Label: "ann", Role: contract.RoleOwner}}
	const (
		whoMayPromoteShop = iota + 1
		whoMayPromoteAll
		owners
	)
	for line, least := range map[string]int{
		"pause shop":                             whoMayPromoteShop,
		"pause":                                  whoMayPromoteAll,
		"pause db":                               whoMayPromoteAll,
		"pause shop -channel=beta":               whoMayPromoteAll,
		"pause shop -strand":                     owners,
		"continue shop":                          whoMayPromoteShop,
		"continue":                               whoMayPromoteAll,
		"continue shop -now":                     owners,
		"rollback shop -halt-after=1":            whoMayPromoteShop,
		"rollback db -halt-after=1":              whoMayPromoteAll,
		"rollback shop":                          owners,
		"rollback shop -wait":                    owners,
		"rollback shop -halt-after=1 -to=1":      owners,
		"rollback shop -halt-after=1 -with-data": owners,
		"update shop -halt-after=1":              whoMayPromoteShop,
		"update shop -waves=none":                owners,
		"update shop -bake=0s":                   owners,
	} {
		t.Run(line, func(t *testing.T) {
			words := strings.Fields(line)
			call := verb.Call{Verb: words[0], Flags: map[string][]string{}}
			for _, word := range words[1:] {
				if flag, is := strings.CutPrefix(word, "-"); is {
					name, value, _ := strings.Cut(flag, "=")
					call.Flags[name] = []string{value}
				} else {
					call.Operands = append(call.Operands, word)
				}
			}
			for rank, user := range users {
				if err := call.Permitted(user, nil); (err == nil) != (rank >= least) {
					t.Errorf("%s, only for %v: %v", user.Role, user.Only, err)
				}
			}
			if call.ForPage = true; call.Permitted(users[owners], nil) == nil {
				t.Error("a link can do it")
			}
		})
	}
}

// withoutReads is a store that fails to read some objects.
type withoutReads struct {
	store.Store
	prefix string
}

func (s withoutReads) Get(ctx context.Context, key string, limit int64, unless string) (store.Object, error) {
	if strings.HasPrefix(key, s.prefix) {
		return store.Object{}, store.ErrTransient
	}
	return s.Store.Get(ctx, key, limit, unless)
}

// Nothing takes a rollout that it can't read for one that is well, and nothing else stops working for that.
func TestUnreadableReceipts(t *testing.T) {
	t.Parallel()
	f, _ := underway(t)
	f.Store = withoutReads{f.Store, contract.ReceiptsPrefix}
	f.expectEqual("-check fails", errors.Is(f.status().Problem(), store.ErrTransient), true)
	survey := verb.Survey(t.Context(), f.snapshot())
	f.expectEqual("the survey has the boxes", survey.Err == nil && len(survey.Rows) > 0 && survey.Unjudged, true)
	f.expectEqual("it can be paused", f.steered(verb.Pause).Rollout().Paused(), true)

	plan, err := verb.Rollback{Component: "shop", Channel: "stable", Rollout: haltAfter(1)}.Plan(t.Context(), f.snapshot())
	f.must(err)
	plan.Rollout.Guard.Timeout = time.Millisecond
	followed := commit(t, plan, nil).Follow(t.Context(), func([]*verb.Followed, string) {})
	f.expectEqual("how a guard ends", followed[0].Ending, verb.EndingUnknown)
	f.expectEqual("the release to go back to", f.release("3", verb.Rollout{}).Payload.History[0].Version, "1")
}

func TestWaitEndsIfTheStoreStaysAway(t *testing.T) {
	t.Parallel()
	f, _ := underway(t)
	away := &withoutReads{f.Store, "nothing yet"}
	f.Store = away
	plan, err := f.planUpdate("2", verb.Rollout{Guard: verb.Guard{Wait: true, Patient: true, Timeout: 5 * time.Second}})
	followed := commit(t, plan, err).Follow(t.Context(), func([]*verb.Followed, string) { away.prefix = "" })
	f.expectEqual("it has ended well", followed[0].Ending == verb.EndingDone, false)
}

func TestForgetKeepsAFailureIfThePointerCannotBeRead(t *testing.T) {
	t.Parallel()
	f, p := underway(t)
	first := f.witnesses(p, 1)[0]
	f.failsOn(p, first)
	readable := f.Store
	f.Store = withoutReads{readable, contract.PointersOf("shop")}
	f.expectEqual("it fails", errors.Is(forget(t.Context(), f.snapshot(), first), store.ErrTransient), true)
	f.Store = readable
	f.expectRollout(status.RolloutStopped, 1)
}

func TestPauseWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	f, _ := underway(t)
	for _, label := range f.labels() {
		f.must(f.Store.Delete(t.Context(), contract.StatusKey(label)))
	}
	f.expectEqual("it is paused", f.steered(verb.Pause).Rollout().Paused(), true)
}

func TestNowIsForOneComponent(t *testing.T) {
	t.Parallel()
	f, _ := underway(t)
	f.refuses(outcome.ExitUsage, func() error {
		_, err := verb.Steer{Channel: "stable", Action: verb.SkipWaves}.Plan(t.Context(), f.snapshot())
		return err
	})
}
