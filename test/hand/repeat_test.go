package hand

import (
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
)

// ends runs the command, compares its exit status, and returns what it says.
func (w *world) ends(line string, status int) string {
	w.t.Helper()
	got, out := run(w.t, "sluice", strings.Fields(line)...)
	if got != status {
		w.t.Errorf("%s: exit status %d, want %d: %s", line, got, status, out)
	}
	return out
}

// reportEdge reports for box a, which has the newest setup, how a promote of edge has ended.
func (w *world) reportEdge(running string, p contract.Pointer, how outcome.Outcome) {
	w.t.Helper()
	setup := w.setupPointer()
	ended := func(p contract.Pointer, how outcome.Outcome) *contract.Result {
		return &contract.Result{Schema: contract.One, Tuple: p.Tuple(), Config: contract.Sum(nil), Outcome: how,
			At: setup.PromotedAt}
	}
	w.report(contract.Heartbeat{Label: "a", Components: map[contract.Component]contract.ComponentStatus{
		layout.Box: {Channel: "stable", Running: string(setup.Payload.Current.Version),
			Result: ended(setup.Pointer, outcome.Applied)},
		"edge": {Channel: string(p.Channel), Running: running, Result: ended(p, how)},
	}})
}

// acceptOnly accepts a box. The world's own has not reported, and would count as one that can't be heard.
func (w *world) acceptOnly(label contract.Label) {
	w.t.Helper()
	boxes, err := verb.NewBoxes(w.t.Context(), later(w.op))
	w.must(err)
	w.must(verb.Accept(w.t.Context(), later(w.op), map[contract.Label]contract.AcceptedBox{label: boxes[label]}))
}

// worldWithCanary has edge 1 on stable and 2 on canary, and an accepted box a.
func worldWithCanary(t *testing.T) (_ *world, stable, canary contract.Pointer) {
	w := newWorld(t)
	stable = w.promote(w.bundle("1", script("1")))
	canary = w.promote(w.bundle("2", script("2")), "-channel", "canary")
	w.reportEdge("1", stable, outcome.Applied)
	w.acceptOnly("a")
	return w, stable, canary
}

// A script that gives a command again hears how it has ended on the boxes, and nothing is rolled back for that.
func TestRepeatedCommandsFollow(t *testing.T) {
	t.Parallel()
	w, _, canary := worldWithCanary(t)
	tells(t, w.ends("set edge=stable edge=canary -yes", 0))
	setup := w.setupPointer()
	w.reportEdge("1", canary, outcome.RolledBack)
	tells(t, w.ends("set edge=canary -yes", 0))
	tells(t, w.ends("set edge=canary -wait -plan", 0))
	tells(t, lastLine(w.ends("set edge=canary -yes -wait", 1)))
	tells(t, besideTable(w.ends("set edge=canary -yes -halt-after 1", 1)))
	if now := w.setupPointer(); !now.PromotedAt.Equal(setup.PromotedAt.Time) {
		t.Errorf("a repeat has changed the setup: %+v", now.Payload.Audit)
	}
	w.reportEdge("2", canary, outcome.Applied)
	w.waits("set edge=canary -yes", 0,
		waited{Version: string(setup.Payload.Current.Version), Ending: verb.EndingDone, Done: 1})

	w.ends("set edge=canary -yes -now", 0)
	w.reportEdge("1", canary, outcome.Deferred)
	for limit := time.Second; ; limit *= 2 {
		var result struct{ Outcomes []waited }
		status, stderr := w.decode(&result, "set", "edge=canary", "-yes", "-now", "-wait-json", "-timeout", limit.String())
		ended := func(ending verb.Ending) bool {
			return slices.ContainsFunc(result.Outcomes, func(o waited) bool { return o.Ending == ending })
		}
		if ended(verb.EndingUnknown) && limit < time.Minute {
			continue // the first look counts towards the timeout, and a busy machine needs longer for it
		}
		if status != outcome.ExitDeferred || !ended(verb.EndingLate) {
			t.Errorf("a box that defers: exit status %d, %+v: %s", status, result, stderr)
		}
		tells(t, lastLine(stderr))
		break
	}

	w.ends("update edge -from canary -yes", 0)
	stable, err := later(w.op).Head(t.Context(), contract.Target{Component: "edge", Channel: "stable"})
	w.must(err)
	w.reportEdge("1", stable.Pointer, outcome.RolledBack)
	tells(t, w.ends("update edge -from canary -yes", 0))
	tells(t, lastLine(w.ends("update edge -from canary -yes -wait", 1)))
}

// Whenever a guard ends before all boxes have, it says that the promote stays without one.
func TestGuardSaysThatItIsGone(t *testing.T) {
	t.Parallel()
	w, _, _ := worldWithCanary(t)
	tells(t, w.ends("update edge -from canary -halt-after 2 -plan", outcome.ExitConfig))
	w.ends("update edge -from canary -yes", 0)
	w.report(contract.Heartbeat{Label: "b", Components: map[contract.Component]contract.ComponentStatus{
		"edge": {Channel: "stable", Running: "2"}}})
	w.acceptOnly("b")
	w.put(contract.StatusKey("a"), []byte("damaged"))
	tells(t, lastLine(w.ends("rollback edge -halt-after 1 -now", outcome.ExitDeferred)))
}
