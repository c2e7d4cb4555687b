package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/test/golden"
)

func TestStates(t *testing.T) {
	now := time.Unix(100_000, 0)
	p := &contract.Pointer{Component: "edge", Channel: "stable", PromotedAt: contract.At(now.Add(-time.Minute)),
		Payload: contract.PointerPayload{Current: release("2")}}
	res := func(o outcome.Outcome, why reason.Text) *contract.Result {
		return &contract.Result{Tuple: p.Tuple(), Outcome: o, Reason: why}
	}
	old, late := *p, *p
	old.PromotedAt, late.PromotedAt = contract.At(now.Add(-time.Hour)), contract.At(now.Add(-12*time.Minute))
	ahead := res(outcome.Applied, "")
	ahead.PromotedAt = contract.At(now)
	type status = contract.ComponentStatus
	roll := func(phase contract.Phase, node string, tries int, age time.Duration) status {
		return status{Journal: &contract.JournalBrief{Phase: phase, Node: node, Tries: tries,
			StartedAt: contract.At(now.Add(-age))}}
	}
	runs := func(why reason.Text, drift ...contract.NodeState) status {
		c := status{Running: "2", Result: res(outcome.Applied, why), Drift: &contract.Drift{}}
		for i, s := range drift {
			c.Drift.Refs = append(c.Drift.Refs, contract.DriftRef{Ref: fmt.Sprint("service:", i), State: s, Text: "x"})
		}
		return c
	}
	postponed := runs("", contract.NodeDown)
	postponed.Held = true
	postponed.Pending = "postponed: x"
	stopped := runs("", contract.NodeDown)
	stopped.Running, stopped.Result = "1", res(outcome.RolledBack, "gate: x")
	for name, c := range map[string]struct {
		status status
		p      *contract.Pointer
		age    time.Duration
		want   State
		reason reason.Text
		wants  bool
	}{
		"current":           {status{Running: "2"}, p, 0, Current, "", false},
		"current, a unit":   {runs("arm: a.timer: x"), p, 0, Current, "arm: a.timer: x", true},
		"current, off":      {runs("off: a.timer"), p, 0, Current, "off: a.timer", false},
		"current, unproved": {runs("unproved: tcp"), p, 0, Current, "unproved: tcp", false},
		"put back":          {runs("", contract.NodeUp), p, 0, Current, "", false},
		"can't be seen":     {runs("", contract.NodeUnknown), p, 0, Current, "", false},
		"changed":           {runs("", contract.NodeChanged), p, 0, Changed, "changed: 0: x", false},
		"changed, and off": {runs("off: a.timer", contract.NodeChanged), p, 0, Changed, "changed: 0: x; off: a.timer",
			false},
		"drifted": {runs("", contract.NodeChanged, contract.NodeDrifted), p, 0, Drifted,
			"drifted: 1: x; changed: 0: x", true},
		"damaged": {runs("", contract.NodeDamaged), p, 0, Drifted, "drifted: 0: x", true},
		"looping": {runs("", contract.NodeDrifted, contract.NodeLooping), p, 0, Looping,
			"looping: 1: x; drifted: 0: x", true},
		"down": {runs("", contract.NodeLooping, contract.NodeDown, contract.NodeDown), p, 0, Down,
			"down: 1: x; 2: x; looping: 0: x", true},
		"down, much of it": {runs("", contract.NodeDown, contract.NodeDown, contract.NodeDown, contract.NodeDown,
			contract.NodeDown), p, 0, Down, "down: 0: x; 1: x; 2: x; …", true},
		"down, after it was rolled back": {stopped, p, 0, RolledBack, "gate: x; down: 0: x", true},
		"waiting":                        {status{Running: "1"}, p, 0, Waiting, "unseen", false},
		"its turn has not come": {status{Running: "1", Pending: "spread"}, p, 0, Waiting,
			"spread", false},
		"it is off": {status{Running: "1", Target: "1", Pending: "asked"}, p, 2 * time.Minute, Waiting,
			"unseen: …", false},
		"it spoke right after the promote, and the store's clock ticks in seconds": {status{Running: "1",
			Pending: "store: x"}, p, time.Minute + 900*time.Millisecond, Waiting, "store: x", false},
		"it is off since long": {status{Running: "1", Target: "1", Pending: "asked"}, &late, 14 * time.Minute, Behind,
			"behind: …", true},
		"it still speaks of the promote before": {status{Running: "1", Pending: "soak: x", Result: &contract.Result{
			Outcome: outcome.RolledBack, Reason: "soak: x; last lines"}}, p, 0, Waiting, "unseen", false},
		"deferred": {status{Running: "1", Result: res(outcome.Deferred, "needs: x")}, p, 0, Waiting, "needs: x", false},
		"rolling":  {roll("gating", "", 0, 0), p, 0, Rolling, "rolling: …", false},
		"a service does not stop": {roll("converging", "service:a.service service:b.service", 0, 51*time.Second), p, 0,
			Rolling, "rolling: …", false},
		"and still does not": {roll("converging", "service:a.service", 0, time.Hour), p, 0, Rolling,
			"slow: …", true},
		"a captured box": {roll("converging", "service:$(x).service service:a.service;x", 0, 51*time.Second), p, 0,
			Rolling, "rolling: …", false},
		"cut": {roll(contract.Cut, "gating", 0, time.Minute), p, 0, Rolling,
			"cut: …", false},
		"cut, of an older box": {status{Journal: &contract.JournalBrief{Phase: contract.Cut, Node: "gating"}}, p, 0,
			Rolling, "cut: …", false},
		"nobody recovers it": {roll(contract.Cut, "gating", 0, 6*time.Minute), p, 0, Rolling,
			"stuck: …", true},
		"recovery has failed": {roll(contract.Cut, "reverting", 2, time.Minute), p, 0, Rolling,
			"stuck: …", true},
		"recovery is at work": {roll("reverting", "", 2, time.Minute), p, 0, Rolling,
			"rolling: …", false},
		"held":                         {status{Running: "1", Held: true}, p, 0, Held, "held: …", false},
		"held for some time, and down": {postponed, p, 0, Down, "down: 0: x; postponed: x", true},
		"its hold has ended just now":  {status{Running: "1", Pending: "postponed: x"}, p, 0, Waiting, "unseen", false},
		"held, and ready": {status{Running: "1", Held: true, Result: res(outcome.Deferred, "held: x")}, p, 0, Held,
			"held: …", false},
		"behind": {status{Running: "1"}, &old, 0, Behind, "behind", true},
		"ahead": {status{Running: "3", Channel: "stable", Result: ahead}, p, 0, Ahead,
			"ahead: …", true},
		"refused":     {status{Running: "1", Result: res(outcome.Refused, "mutated: x")}, p, 0, Refused, "mutated: x", true},
		"rolled back": {status{Running: "1", Result: res(outcome.RolledBack, "gate: x")}, p, 0, RolledBack, "gate: x", true},
		"rollback failed": {status{Running: "1", Result: res(outcome.RollbackFailed, "gate: x")}, p, 0, RollbackFailed,
			"gate: x", true},
		"silent":           {status{Running: "2"}, p, time.Hour, Silent, "silent: …", true},
		"is to be removed": {status{Running: "1", Gone: true}, nil, 0, Waiting, "leaving", false},
		"is to be removed, with old values": {status{Running: "1", Gone: true, Result: &contract.Result{
			Unfit: res(outcome.RolledBack, "gate: x")}}, nil, 0, Waiting, "leaving", false},
		"corrected values wait for the window": {status{Running: "2", Pending: "window: x", Result: &contract.Result{
			Unfit: res(outcome.RolledBack, "gate: x")}}, p, 0, Waiting, "window: x", false},
		"is to be removed in its window": {status{Running: "1", Gone: true, Pending: "window: x; leaving",
			Result: res(outcome.Deferred, "window: x")}, nil, 0, Waiting, "window: x; leaving", false},
		"is needed": {status{Running: "1", Gone: true, Pending: "leaving: web needs it"}, nil, 0, Waiting,
			"leaving: web needs it", false},
		"is to be removed, and held": {status{Running: "1", Gone: true, Held: true}, nil, 0, Held,
			"held: …", false},
		"no pointer": {status{}, nil, 0, Waiting, "no-pointer: …", false},
	} {
		t.Run(name, func(t *testing.T) {
			if c.status.Channel == "" {
				c.status.Channel = "stable"
			}
			o := observation{ComponentStatus: c.status, pointer: c.p, now: now, age: c.age, drift: driftOf(c.status)}
			if c.p != nil {
				o.due = LastTurn(c.p)
			}
			got, reasons := o.describe()
			why := reasons.Text()
			if got != c.want || !reasonIs(t, why, c.reason) || (Row{State: got, Reason: why}).NeedsPerson() != c.wants {
				t.Errorf("%s (%s)", got, why)
			}
		})
	}
}

// reasonIs compares a reason. If want ends in "…", the rest is wording, which the golden file has.
func reasonIs(t *testing.T, got, want reason.Text) bool {
	t.Helper()
	begin, worded := strings.CutSuffix(string(want), "…")
	if !worded {
		return got == want
	}
	golden.Verbatim(t, got)
	return strings.HasPrefix(string(got), begin)
}

// A box that waits needs somebody after a while, unless it waits for its window.
func TestLate(t *testing.T) {
	now := time.Unix(10_000_000, 0)
	p := &contract.Pointer{Component: "edge", Channel: "stable", PromotedAt: contract.At(now.Add(-24 * time.Hour)),
		Payload: contract.PointerPayload{Schema: contract.One, Current: release("2")}}
	p.Payload.Current.Artifacts["linux-amd64"] = contract.Artifact{}
	for why, late := range map[reason.Text]bool{"needs: x": true, "window: it waits for Sunday 02:00 CET": false} {
		t.Run(string(why), func(t *testing.T) {
			b := Heartbeat{Heartbeat: contract.Heartbeat{At: contract.At(now), Platform: "linux-amd64",
				Speaks: contract.Spoken}}
			r := newRow(b, "edge", contract.ComponentStatus{Channel: "stable", Running: "1", Result: &contract.Result{
				Tuple: p.Tuple(), Outcome: outcome.Deferred, Reason: why}}, p, now)
			if r.State != Waiting || r.Reason != why || r.NeedsPerson() != late {
				t.Errorf("%+v", r)
			}
		})
	}
}

// What the operator is told to do is what helps now.
func TestAdvice(t *testing.T) {
	for name, c := range map[string]struct {
		row  Row
		code reason.Code
	}{
		"a build that failed": {Row{State: RolledBack, Reason: "gate: x"}, "gate"},
		"neither build runs":  {Row{State: RollbackFailed, Reason: "gate: x"}, "rollback-failed"},
		"an old build that failed": {Row{State: RolledBack, Reason: "gate: x", Target: "1", Pointer: &contract.Pointer{
			Component: "edge", Channel: "stable",
			Payload: contract.PointerPayload{Audit: []contract.Audit{{Action: contract.ActionRollback, From: "2"}}}}}, "gate"},
		"the operator can't read":          {Row{State: Unreadable, Reason: UnreadableReason(store.ErrDenied)}, "store"},
		"the operator sees an old pointer": {Row{State: Unreadable, Reason: "replay: x"}, "replay"},
		"a unit is not armed":              {Row{State: Current, Reason: "arm: x"}, "arm"},
		"a service does not stop": {Row{State: Rolling, Reason: "slow: converging", WaitsFor: []string{"a.service"}},
			"slow"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.row.Code(); got != c.code {
				t.Error(got)
			}
			golden.Verbatim(t, c.row.Why().Do)
		})
	}
}

// The store's clock says whether a box is silent, and whether the box's own is wrong.
func TestClocks(t *testing.T) {
	now := time.Unix(10_000_000, 0)
	p := &contract.Pointer{Component: "edge", Channel: "stable", PromotedAt: contract.At(now.Add(-time.Minute)),
		Payload: contract.PointerPayload{Schema: contract.One, Current: release("2")}}
	const month = 30 * 24 * time.Hour
	for name, c := range map[string]struct {
		written, at time.Duration // before now; written -1: the store does not tell
		age         time.Duration
		state       State
		reason      reason.Text
		wants       bool
	}{
		"right":                         {time.Minute, time.Minute, time.Minute, Current, "", false},
		"ahead":                         {time.Minute, -month, time.Minute, Current, "clock: …", true},
		"behind":                        {time.Minute, month, time.Minute, Current, "clock: …", true},
		"ahead, and silent":             {time.Hour, -month, time.Hour, Silent, "silent: …", true},
		"ahead, in a store without one": {-1, -month, 0, Current, "clock: …", true},
		"right, in a store without one": {-1, time.Minute, time.Minute, Current, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			b := Heartbeat{Heartbeat: contract.Heartbeat{At: contract.At(now.Add(-c.at)), Platform: "linux-amd64",
				Speaks: contract.Spoken}}
			if c.written >= 0 {
				b.Written = now.Add(-c.written)
			}
			r := newRow(b, "edge", contract.ComponentStatus{Channel: "stable", Running: "2"}, p, now)
			if r.State != c.state || !reasonIs(t, r.Reason, c.reason) || r.AgeS != int64(c.age/time.Second) ||
				r.NeedsPerson() != c.wants {
				t.Errorf("%+v", r)
			}
		})
	}
}

// A box that does not work with its new values runs the release all the same, and is named.
func TestOldValuesAreNamed(t *testing.T) {
	now := time.Now()
	p := &contract.Pointer{Component: "edge", Channel: "stable", PromotedAt: contract.At(now),
		Payload: contract.PointerPayload{Schema: contract.One, Current: contract.Release{Version: "2"}}}
	b := Heartbeat{Heartbeat: contract.Heartbeat{At: contract.At(now), Platform: "linux-amd64",
		Speaks: contract.Spoken}}
	for name, c := range map[string]struct {
		outcome outcome.Outcome
		reason  reason.Text
		running string
		state   State
		want    reason.Text
	}{
		"all is well otherwise": {outcome.Applied, "", "2", Current, "values: …"},
		"with a remark":         {outcome.Applied, "off: y", "2", Current, "values: …"},
		"of the build before":   {outcome.RolledBack, "soak: y", "1", RolledBack, "soak: y; values: …"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRow(b, "edge", contract.ComponentStatus{Channel: "stable", Running: c.running, Result: &contract.Result{
				Tuple: p.Tuple(), Outcome: c.outcome, Reason: c.reason, Unfit: &contract.Result{Reason: "gate: x"}}}, p, now)
			if r.State != c.state || !reasonIs(t, r.Reason, c.want) || !r.NeedsPerson() {
				t.Errorf("%+v", r)
			}
		})
	}
}
