package operator

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/signed"
)

// sets changes the setup, and has all boxes take that.
func (f *fleet) sets(box contract.Label, lines ...string) contract.Pointer {
	f.Helper()
	p := f.carryOut(f.planSet(box, verb.Rollout{}, lines...))
	f.passes(p, f.labels()...)
	return p
}

func (f *fleet) promotedSetup() verb.Setup {
	f.Helper()
	setup, err := verb.SetupScope{}.Read(f.Context(), f.snapshot())
	f.must(err)
	return setup
}

// expectGroup checks the members of group db, their keys, and the version that the setup has for them.
func (f *fleet) expectGroup(members ...contract.Label) {
	f.Helper()
	want := map[contract.Label][]byte{}
	for _, label := range members {
		want[label] = signed.Keys(label).Heartbeat
	}
	setup := f.promotedSetup().Lines
	f.expectEqual("the members", setup.Groups()["db"].Members, want)
	f.expectEqual("the setup names a version", bytes.Contains(setup.Encode(), []byte(contract.SchemaKey+"=1.1\n")),
		len(members) > 0)
}

func (f *fleet) refusesSet(exit int, box contract.Label, line string) (err error) {
	f.Helper()
	f.refuses(exit, func() error {
		_, err = f.planSet(box, verb.Rollout{}, line)
		return err
	})
	return err
}

func TestJoiningAndLeavingAGroup(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 3)
	f.expectEqual("earlier releases read it", releasedReads(f.sets("", "shop.PORT=81")), true)
	f.expectGroup()

	f.sets("box-1", "SLUICE_GROUP=db")
	f.expectGroup("box-1")
	f.expectNotices(2) // it is alone, and older commands can't read it
	f.sets("box-2", "SLUICE_GROUP=db")
	f.expectGroup("box-1", "box-2")
	f.expectNotices(0)
	f.expectEqual("what is shown", slices.Sorted(maps.Keys(f.promotedSetup().Shown("")["box-1"])), "[SLUICE_GROUP]")

	// Before it installs a setup, a member must know whether that restarts something.
	f.expectEqual("the changes", f.sets("", "shop.PORT=82").Rollout().Changes, "map[shop:values]")
	back := f.carryOut(verb.Rollback{Component: "box", Channel: "stable"}.Plan(t.Context(), f.snapshot()))
	f.expectEqual("those of a rollback", back.Rollout().Changes, "map[shop:values]")
	f.everywhere(back)
	one := f.sets("box-1", "shop.PORT=83").Rollout()
	f.expectEqual("those of one box", []int{len(one.ChangesOn("box-1")), len(one.ChangesOn("box-2"))}, []int{1, 0})

	f.expectEqual("who has left", f.sets("box-1", "SLUICE_GROUP=").Rollout().Ungrouped, "[box-1]")
	f.expectGroup("box-2")
	f.expectNotices(1)
	f.expectEqual("who has left before", f.sets("", "SLUICE_RATE=100000").Rollout().Ungrouped, "[box-1]")
	f.expectEqual("who has left", f.sets("box-2", "SLUICE_GROUP=").Rollout().Ungrouped, "[box-2 box-1]")
	f.expectGroup()
	f.expectEqual("earlier releases read it again", releasedReads(f.sets("", "shop.PORT=84")), true)
}

func TestGroupsThatCannotBeHad(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit func(*contract.Heartbeat) // of box-1
		box  contract.Label
		line string
		exit int
		code reason.Code
	}{
		"the member is too old":     {beforeWaves, "box-1", "SLUICE_GROUP=db", outcome.ExitFailed, reason.UpgradeNeeded},
		"another box is too old":    {beforeWaves, "box-2", "SLUICE_GROUP=db", outcome.ExitFailed, reason.UpgradeNeeded},
		"the member has no receipt": {withoutReceipts, "box-1", "SLUICE_GROUP=db", outcome.ExitConfig, ""},
		"one of all has no receipt": {withoutReceipts, "", "SLUICE_GROUP=db", outcome.ExitConfig, ""},
		"a bad name":                {func(*contract.Heartbeat) {}, "box-1", "SLUICE_GROUP=D B", outcome.ExitUsage, ""},
		"a key of one's own": {func(*contract.Heartbeat) {}, "box-1",
			"SLUICE_GROUP_KEY=" + contract.MemberValue(signed.Keys("box-9").Heartbeat), outcome.ExitUsage, ""},
		"a version of one's own": {func(*contract.Heartbeat) {}, "", "SLUICE_SCHEMA=1.1", outcome.ExitUsage, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := earlierFleet(t, 2)
			f.edits(c.edit, "box-1")
			if err := f.refusesSet(c.exit, c.box, c.line); c.code != "" {
				f.expectEqual("the code", outcome.CodeOf(err), c.code)
			}
		})
	}
}

func TestAGroupThatIsTooLarge(t *testing.T) {
	t.Parallel()
	earlierFleet(t, contract.MaxGroup+1).refusesSet(outcome.ExitUsage, "", "SLUICE_GROUP=db")
}

// The keys in a setup are those of the boxes that were accepted when it was made.
func TestAGroupFollowsTheAcceptedBoxes(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 2)
	usual := len(f.status().Advice)
	renew := func() {
		t.Helper()
		advice := f.status().Advice
		if len(advice) != usual+1 {
			t.Fatalf("the advice is %q", advice)
		}
		f.worded(advice[usual])
		f.everywhere(f.carryOut(verb.Set{Again: true}.Plan(t.Context(), f.snapshot())))
		f.expectEqual("lines of advice", len(f.status().Advice), usual)
	}
	f.sets("box-1", "SLUICE_GROUP=db")
	f.everywhere(f.sets("box-2", "SLUICE_GROUP=db"))
	f.enroll("box-3")
	f.sets("box-3", "SLUICE_GROUP=db")
	f.expectNotices(1)
	f.expectGroup("box-1", "box-2")

	f.accept()
	renew()
	f.expectGroup("box-1", "box-2", "box-3")

	f.must(forget(t.Context(), f.Snapshot, "box-1"))
	delete(f.boxes, "box-1")
	renew()
	f.expectGroup("box-2", "box-3")
	f.expectEqual("who has left", f.pointer(setupTarget).Rollout().Ungrouped, "[box-1]")
}

func TestAPlanKnowsOfGroups(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 3)
	f.sets("box-1", "SLUICE_GROUP=db")
	f.notices = nil
	plan, err := f.planSet("box-2", verb.Rollout{}, "SLUICE_GROUP=db", "shop.PORT=81")
	f.must(err)
	plan.Close()
	f.expectEqual("warnings of a group that comes too late for its values", len(plan.Steps[0].Warnings), 1)
	f.worded(plan.Steps[0].Warnings)

	f.everywhere(f.sets("box-2", "SLUICE_GROUP=db"))
	plan, err = f.planUpdate("2", verb.Rollout{})
	f.must(err)
	slices.Sort(plan.Steps[0].Groups["db"])
	f.expectEqual("the groups", plan.Steps[0].Groups, "map[db:[box-1 box-2]]")

	f.awaits(f.carryOut(plan, nil), reason.Group, "box-2")
	steer, err := verb.Steer{Component: "shop", Channel: "stable", Action: verb.Continue}.Plan(t.Context(), f.snapshot())
	f.must(err)
	if waits := steer.Unchanged[0].InGroups; len(waits) != 1 || waits[0].Label != "box-2" {
		t.Errorf("these wait for their groups: %+v", waits)
	}
}

// A member that is held gets the values of all setups since, and must keep to its group for them.
func TestASetupCarriesChangesForAHeldMember(t *testing.T) {
	t.Parallel()
	for held, want := range map[contract.Label]string{"box-1": "map[shop:values]", "box-3": "map[]"} {
		f := earlierFleet(t, 3)
		f.sets("box-1", "SLUICE_GROUP=db")
		f.sets("box-2", "SLUICE_GROUP=db")
		p := f.carryOut(f.planSet("", verb.Rollout{}, "shop.PORT=81"))
		f.takes(p, f.except(held)...)
		f.says("box", func(c *contract.ComponentStatus) { c.Held = true }, held)
		f.expectEqual("the changes, with "+string(held)+" held", f.sets("", "SLUICE_RATE=100000").Rollout().Changes, want)
	}
}
