package status

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Only what speaks against a release halts it. As long as a box tries again, somebody waits for it.
func TestWhatCountsAsAFailure(t *testing.T) {
	p := contract.Pointer{Component: "edge", Channel: "stable", PromotedAt: contract.At(time.Now()),
		Payload: contract.PointerPayload{Schema: contract.One, Current: release("2")}}
	for _, c := range []struct {
		reason               reason.Text
		attempt              int
		left, failed, proven int
	}{
		{"gate: x", 1, 0, 1, 1},
		{"soak: x", 1, 0, 1, 1},
		{"interrupted: x", 1, 1, 0, 0},
		{"interrupted: x", reason.MaxAttempts, 0, 1, 0},
		{"store: x", 1, 1, 0, 0},
		{"store: x", reason.MaxAttempts, 0, 1, 0},
		{"no-space: x", 2, 1, 0, 0},
		{"dependency: x", 9, 1, 0, 0},
	} {
		t.Run(fmt.Sprint(c.reason, c.attempt), func(t *testing.T) {
			b := Heartbeat{Heartbeat: contract.Heartbeat{Label: "box-1", Speaks: contract.Spoken,
				Platform: "linux-amd64",
				At:       contract.At(time.Now())}}
			b.Accepted.At = contract.At(time.Unix(1, 0))
			r := newRow(b, "edge", contract.ComponentStatus{Channel: "stable", Running: "1", Result: &contract.Result{
				Tuple: p.Tuple(), Outcome: outcome.RolledBack, Reason: c.reason, Attempt: c.attempt}}, &p, time.Now())
			if n := TallyOf([]Row{r}, p, nil); n.Left != c.left || n.Failed != c.failed || n.Proven != c.proven {
				t.Errorf("%+v", n)
			}
		})
	}
}

// The times of the tests below, in seconds: a release is promoted, then a setup, which the box takes.
const (
	releasePromoted = 1_000_000
	setupPromoted   = releasePromoted + 3600
	setupTaken      = setupPromoted + 2
	looked          = setupTaken + 60
)

func second(s int64) contract.Time { return contract.At(time.Unix(s, 0)) }

func pointerAt(c contract.Component, promoted int64) *contract.Pointer {
	p := &contract.Pointer{Component: c, Channel: "stable", PromotedAt: second(promoted),
		Payload: contract.PointerPayload{Schema: contract.One, Current: release("2")}}
	p.Payload.Current.Artifacts["linux-amd64"] = contract.Artifact{}
	return p
}

// A componentOn builds what a heartbeat says of a component.
type componentOn struct {
	contract.ComponentStatus
	pointer *contract.Pointer
}

func running(p *contract.Pointer, version string) componentOn {
	return componentOn{contract.ComponentStatus{Channel: "stable", Running: version, Target: "2"}, p}
}

func (c componentOn) ended(how outcome.Outcome, why reason.Text, at int64) componentOn {
	c.Result = &contract.Result{Tuple: c.pointer.Tuple(), Outcome: how, Reason: why, Attempt: 1, At: second(at)}
	return c
}

func (c componentOn) keepsValues(how outcome.Outcome, why reason.Text, at int64) componentOn {
	result := *c.Result
	result.Unfit = &contract.Result{Outcome: how, Reason: why, Attempt: 1, At: second(at)}
	c.Result = &result
	return c
}

func (c componentOn) node(ref string, state contract.NodeState, since int64) componentOn {
	c.Drift = &contract.Drift{At: second(since), Refs: []contract.DriftRef{{Ref: ref, State: state, Text: "x",
		Since: second(since)}}}
	return c
}

func (c componentOn) waits(pending reason.Text) componentOn { c.Pending = pending; return c }

func (c componentOn) with(change func(*componentOn)) componentOn { change(&c); return c }

func hold(c *componentOn) { c.Held = true }

func rolls(c *componentOn) { c.Journal = &contract.JournalBrief{Phase: "gating"} }

// rowsOf returns the rows of component box, which has taken its setup, and of another one.
func rowsOf(c componentOn) (setup, other Row) {
	box := running(pointerAt("box", setupPromoted), "2").ended(outcome.Applied, "", setupTaken)
	b := Heartbeat{Heartbeat: contract.Heartbeat{Label: "a", At: second(looked), Platform: "linux-amd64",
		Speaks: contract.Spoken, Components: map[contract.Component]contract.ComponentStatus{"box": box.ComponentStatus}}}
	b.Accepted.At = second(1)
	now := second(looked).Time
	return newRow(b, "box", box.ComponentStatus, box.pointer, now), newRow(b, "hello", c.ComponentStatus, c.pointer, now)
}

func TestVerdict(t *testing.T) {
	const now = looked - 10
	recent, old := pointerAt("hello", now-20), pointerAt("hello", releasePromoted)
	applied := running(recent, "2").ended(outcome.Applied, "", now-10)
	forOthers := pointerAt("hello", now-20)
	forOthers.Payload.Current.Artifacts = map[contract.Platform]contract.Artifact{"linux-arm": {}}
	longAgo := running(old, "2").ended(outcome.Applied, "", releasePromoted+10)
	trial := func(uptime int64) func(*componentOn) {
		return func(c *componentOn) { c.Trial = &contract.Trial{Version: "2", UptimeS: uptime} }
	}
	for name, c := range map[string]struct {
		says  componentOn
		state State
		code  reason.Code
		want  Verdict
	}{
		"it works": {applied, Current, reason.Current, Verdict{Healthy, Done, false}},
		"a fault behind a remark": {running(recent, "2").ended(outcome.Applied, "off: a; arm: b", now), Current, reason.Arm,
			Verdict{NeedsPerson, Done, false}},
		"a fault behind a hold": {running(recent, "2").ended(outcome.Applied, "arm: b", now).with(hold), Current, reason.Arm,
			Verdict{NeedsPerson, Done, false}},
		"a fault behind a change": {
			running(recent, "2").ended(outcome.Applied, "arm: b", now).node("file:a", contract.NodeChanged, now), Changed,
			reason.Arm, Verdict{NeedsPerson, Done, false}},
		"down after its soak": {applied.node("service:a", contract.NodeDown, now), Down, reason.Down,
			Verdict{NeedsPerson, Failed, true}},
		"hung after its soak": {applied.node("probe:tcp", contract.NodeDown, now), Down, reason.Hung,
			Verdict{NeedsPerson, Failed, true}},
		"nobody probes it": {applied.node("probe:tcp", contract.NodeDrifted, now), Drifted, reason.Unprobed,
			Verdict{NeedsPerson, Unfinished, false}},
		"down, and the promote may mend it": {running(recent, "1").node("service:a", contract.NodeLooping, now), Looping,
			reason.Looping, Verdict{NeedsPerson, Unfinished, false}},
		"down, and promoted once more": {running(recent, "2").node("service:a", contract.NodeDown, now), Down, reason.Down,
			Verdict{NeedsPerson, Unfinished, false}},
		"down, and held before the promote": {running(recent, "1").node("service:a", contract.NodeDown, now).with(hold), Down,
			reason.Down, Verdict{NeedsPerson, Postponed, false}},
		"the build before was down": {
			applied.node("service:a", contract.NodeDown, now-15).with(func(c *componentOn) { c.Drift.Applied = second(5) }),
			Current, reason.Current, Verdict{Healthy, Done, false}},
		"starting": {longAgo.node("service:a", contract.NodeStarting, now), Waiting, reason.Starting,
			Verdict{Pending, Unfinished, false}},
		"starting for ever": {longAgo.node("service:a", contract.NodeStarting, releasePromoted+20), Waiting,
			reason.Starting, Verdict{NeedsPerson, Unfinished, false}},
		"on trial":          {longAgo.with(trial(0)), Waiting, reason.Trial, Verdict{Pending, Unfinished, false}},
		"on trial for long": {longAgo.with(trial(1200)), Waiting, reason.Trial, Verdict{NeedsPerson, Unfinished, false}},
		"a program can't start": {running(recent, "1").waits("asked; pipeline: x"), Waiting, reason.Pipeline,
			Verdict{NeedsPerson, Unfinished, false}},
		"no update could come": {applied.waits("config: x"), Current, reason.Configuration,
			Verdict{NeedsPerson, Done, false}},
		"the store shows a forgery": {applied.waits("bad-signature: x"), Current, reason.BadSignature,
			Verdict{NeedsPerson, Done, false}},
		"fetch still tells of an earlier promote": {applied.waits("gate: x"), Current, reason.Current,
			Verdict{Healthy, Done, false}},
		"new values for an old release": {longAgo.waits("new-values"), Waiting, reason.NewValues,
			Verdict{Pending, Unfinished, false}},
		"an old release that is new here": {running(old, "").waits("downloading"), Waiting, reason.Downloading,
			Verdict{Pending, Unfinished, false}},
		"late, whatever its setup": {running(old, "1").waits("downloading"), Behind, reason.Downloading,
			Verdict{NeedsPerson, Unfinished, false}},
		"values wait for the window": {longAgo.keepsValues(outcome.Deferred, "window: x", now), Waiting, reason.Window,
			Verdict{Pending, Unfinished, false}},
		"a value is missing": {longAgo.keepsValues(outcome.Deferred, "needs: x", now), Current, reason.Needs,
			Verdict{NeedsPerson, Done, false}},
		"no bundle for its platform": {running(forOthers, "1"), Behind, reason.NoArtifact,
			Verdict{NeedsPerson, Failed, false}},
		"rolling": {running(recent, "1").node("service:a", contract.NodeDown, now).with(rolls), Rolling, reason.Rolling,
			Verdict{Updating, Unfinished, false}},
	} {
		t.Run(name, func(t *testing.T) {
			if _, r := rowsOf(c.says); r.State != c.state || r.Code() != c.code || r.Verdict() != c.want {
				t.Errorf("%s (%s): %+v", r.State, r.Reason, r.Verdict())
			}
		})
	}
}

// A setup has ended on a box once the components have that it changes or unblocks.
func TestTallyOfASetup(t *testing.T) {
	const before, after = setupPromoted - 100, setupTaken + 5
	p := pointerAt("hello", releasePromoted)
	applied := running(p, "2").ended(outcome.Applied, "", before)
	failedBefore := running(p, "1").ended(outcome.RolledBack, "gate: x", before)
	blocked := running(p, "").ended(outcome.Deferred, "needs: x", before)
	older := running(pointerAt("hello", releasePromoted-1), "1").ended(outcome.Applied, "", releasePromoted-1)
	older.pointer = pointerAt("hello", releasePromoted)
	older.pointer.Payload.Rollout = &contract.Rollout{Pause: &contract.Pause{On: true}}
	done, left, held := Tally{Done: 1}, Tally{Left: 1}, Tally{Held: 1}
	failed := Tally{Failed: 1, Proven: 1}
	for name, c := range map[string]struct {
		hello   componentOn
		changes Part
		want    Tally
	}{
		"has its new values":   {applied, ItsValues, done},
		"has not tried them":   {applied.waits("new-values"), ItsValues, left},
		"restarts":             {applied.with(rolls), ItsValues, left},
		"fails with them":      {applied.keepsValues(outcome.RolledBack, "gate: x", after), ItsValues, failed},
		"is cut, and retries":  {applied.keepsValues(outcome.RolledBack, "interrupted: x", after), ItsValues, left},
		"does not take them":   {applied.keepsValues(outcome.Deferred, "values: x", after), ItsValues, failed},
		"lacked one before":    {applied.keepsValues(outcome.Deferred, "needs: x", before), ItsValues, left},
		"waits for its window": {applied.keepsValues(outcome.Deferred, "window: x", after), ItsValues, left},
		"is held":              {applied.waits("held: x").with(hold), ItsValues, held},
		"goes down with them": {applied.node("service:a", contract.NodeDown, after), ItsValues,
			Tally{Failed: 1, Down: 1, Proven: 1}},
		"was down before": {applied.node("service:a", contract.NodeDown, before+1), ItsValues, done},
		"is down, and tries them": {applied.node("service:a", contract.NodeDown, before+1).waits("new-values"), ItsValues,
			left},
		"has them, and a release has stopped": {older.waits("stopped: x"), ItsValues, done},
		"fails with them, and a release waits": {older.waits("wave: x").keepsValues(outcome.RolledBack, "gate: x", after),
			ItsValues, failed},
		"goes down with them, and a release is paused": {older.waits("paused: x").node("service:a", contract.NodeDown, after),
			ItsValues, Tally{Failed: 1, Down: 1, Proven: 1}},
		"had failed before":      {failedBefore, ItsValues, done},
		"failed, and tries them": {failedBefore.waits("new-values"), ItsValues, left},
		"failed, and is held":    {failedBefore.waits("held: x").with(hold), ItsValues, held},
		"failed, and keeps them": {failedBefore.keepsValues(outcome.RolledBack, "gate: x", after), ItsValues, failed},
		"fails once more with them": {running(p, "1").ended(outcome.RolledBack, "gate: x", after).with(func(c *componentOn) {
			c.Result.Attempt = 2
		}), ItsValues, done},
		"fails once more, after a wait": {running(p, "1").ended(outcome.RolledBack, "gate: x", after).with(
			func(c *componentOn) { c.Result.Before = []contract.Ended{c.Result.Ended()} }), ItsValues, done},

		"is new, and fails":   {running(p, "").ended(outcome.RolledBack, "gate: x", after), ItsChannel, failed},
		"is promoted nowhere": {running(nil, ""), ItsChannel, done},
		"is on its way out":   {running(nil, "1").with(func(c *componentOn) { c.Gone = true }), ItsChannel, left},

		"had failed with its own": {applied.keepsValues(outcome.RolledBack, "gate: x", before), ItsValues, done},
		"gets the failed again":   {applied.keepsValues(outcome.RolledBack, "gate: x", before), SameValues, failed},
		"gets the good again":     {applied, SameValues, done},
		"had never run":           {running(p, "").ended(outcome.RolledBack, "gate: x", before), ItsValues, done},
		"is back, and had failed": {failedBefore.keepsValues(outcome.RolledBack, "gate: x", before), ItsChannel, done},

		"is down, and its window opens": {running(p, "1").ended(outcome.Deferred, "window: x", after).
			keepsValues(outcome.Deferred, "window: x", before).node("service:a", contract.NodeDown, before).
			waits("new-values"), 0, left},
		"is down, and its window may be open": {running(p, "1").ended(outcome.Deferred, "window: x", before).
			node("service:a", contract.NodeDown, before), 0, left},

		"waits to leave, with old values": {running(p, "2").ended(outcome.Applied, "", before).
			keepsValues(outcome.RolledBack, "gate: x", before).waits("window: x; leaving").
			with(func(c *componentOn) { c.Gone, c.pointer = true, nil }), ItsChannel, left},
		"may leave now": {running(nil, "1").with(func(c *componentOn) { c.Gone = true }), 0, left},
		"may not leave yet": {running(nil, "1").with(func(c *componentOn) { c.Gone = true }).waits("window: x; leaving"), 0,
			done},

		"is none of those":           {failedBefore, 0, done},
		"is down for other reasons":  {applied.node("service:a", contract.NodeDown, after), 0, done},
		"may be unblocked":           {blocked, 0, left},
		"is unblocked":               {blocked.waits("new-values"), 0, left},
		"is unblocked, and rolls":    {blocked.with(rolls), 0, left},
		"is unblocked, and fails":    {running(p, "").ended(outcome.RolledBack, "soak: x", after), 0, Tally{Failed: 1}},
		"is unblocked, and works":    {running(p, "2").ended(outcome.Applied, "", after), 0, done},
		"its window may be open":     {running(p, "1").ended(outcome.Deferred, "window: x", before), 0, left},
		"its window stays shut":      {running(p, "1").ended(outcome.Deferred, "window: x", after), 0, done},
		"stays blocked":              {running(p, "").ended(outcome.Deferred, "needs: x", after), 0, done},
		"gets a secret it can read":  {applied.keepsValues(outcome.Deferred, "needs: x", before).with(rolls), 0, left},
		"fails with such a secret":   {applied.keepsValues(outcome.RolledBack, "gate: x", after), 0, failed},
		"fails with a later promote": {running(pointerAt("hello", after), "1").ended(outcome.Refused, "x", after+1), 0, done},
	} {
		t.Run(name, func(t *testing.T) {
			box, hello := rowsOf(c.hello)
			elsewhere := hello
			elsewhere.Label, elsewhere.State, elsewhere.ValuesUntried = "b", RolledBack, true
			got := TallyOf([]Row{box, hello, elsewhere}, *box.Pointer, Parts{"hello": c.changes})
			if got.Rows = nil; !reflect.DeepEqual(got, c.want) {
				t.Errorf("%s (%s): %#v", hello.State, hello.Reason, got)
			}
		})
	}
}

// Urgent values go to the build that runs, while a release waits for the window.
func TestUrgentValuesBesideAWaitingRelease(t *testing.T) {
	waits := running(pointerAt("hello", releasePromoted), "1").ended(outcome.Deferred, "window: x", setupTaken+1)
	for name, c := range map[string]struct {
		hello  componentOn
		urgent bool
		want   Tally
	}{
		"has them":           {waits.waits("window: x"), true, Tally{Done: 1}},
		"has not tried them": {waits.waits("new-values"), true, Tally{Left: 1}},
		"fails with them":    {waits.keepsValues(outcome.RolledBack, "gate: x", looked), true, Tally{Failed: 1, Proven: 1}},
		"they wait, too":     {waits.waits("window: x"), false, Tally{Left: 1}},
	} {
		box, hello := rowsOf(c.hello)
		box.Pointer.Payload.Urgent = c.urgent
		got := TallyOf([]Row{box, hello}, *box.Pointer, Parts{"hello": ItsValues})
		if got.Rows = nil; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %#v", name, got)
		}
	}
}

// The history says what the verdict says, and remembers a service that failed after its soak.
func TestHistoryFollowsTheVerdict(t *testing.T) {
	const at = releasePromoted + 10
	p := pointerAt("hello", releasePromoted)
	applied := running(p, "2").ended(outcome.Applied, "", at)
	for name, c := range map[string]struct {
		hello componentOn
		want  Change
	}{
		"it works":       {applied, Change{Took: 1}},
		"it hangs":       {applied.node("probe:tcp", contract.NodeDown, at+1), Change{Failed: 1, Why: "hung: tcp: x"}},
		"it tries again": {running(p, "1").ended(outcome.RolledBack, "interrupted: x", at), Change{}},
		"it was left because it looped": {applied.with(func(c *componentOn) {
			c.Result = &contract.Result{Outcome: outcome.Applied, Before: []contract.Ended{
				{Tuple: p.Tuple(), Outcome: outcome.Applied, Reason: "looping: a: x"}}}
		}), Change{Failed: 1, Why: "looping: a: x"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, hello := rowsOf(c.hello)
			changes := []Change{{Component: "hello", Channel: "stable", To: "2", At: p.PromotedAt}}
			CountOutcomes(changes, []Row{hello}, []contract.Pointer{*p})
			if got := changes[0]; got.Took != c.want.Took || got.Failed != c.want.Failed || got.Why != c.want.Why {
				t.Errorf("%+v", got)
			}
		})
	}
}
