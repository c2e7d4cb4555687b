package hand

import (
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// What an operator said yes to is done, or nothing: others work on the same channel while the
// question stands.
func TestWhileAQuestionStands(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	files := map[string]string{}
	for _, v := range []string{"1", "2", "3", "4", "5"} {
		files[v] = w.bundle(v, script(v))
	}
	key := []string{"-key", w.own() + ".key"}
	for name, c := range map[string]struct {
		asks []string // what the operator is asked about

		meanwhile func()
		left      string
	}{
		"two roll back": {[]string{"rollback", "edge"},
			func() { w.ok("sluice", append([]string{"rollback", "edge", "-yes"}, key...)...) }, "2"},
		"an update comes in before a rollback": {[]string{"rollback", "edge"},
			func() { w.promote(files["4"]) }, "4"},
		"an update comes in before an update": {[]string{"update", "-file", files["5"]},
			func() { w.promote(files["4"]) }, "4"},
		"a refresh comes in": {[]string{"rollback", "edge"},
			func() { w.ok("sluice", append([]string{"refresh", "edge", "-expires", "36h"}, key...)...) }, ""},
	} {
		w.row(name, func(t *testing.T) {
			for _, v := range []string{"1", "2", "3"} {
				w.promote(files[v])
			}
			operator := terminal(t, homes(t), "sluice", append(c.asks, key...)...)
			if !operator.reads("[y/N]") {
				t.Fatalf("not asked: %s", operator.text())
			}
			tells(t, lastLine(operator.text()))
			c.meanwhile()
			operator.types("y\n")
			status, out := operator.ends()
			if c.left == "" { // a refresh changes nothing that the question said
				if status != 0 || w.promoted() != "2" {
					t.Errorf("exit status %d, %s is current: %s", status, w.promoted(), out)
				}
			} else if status != 1 || w.promoted() != c.left {
				t.Errorf("exit status %d, %s is current: %s", status, w.promoted(), out)
			}
			tells(t, lastLine(out))
		})
	}
	w.row("control-C", func(t *testing.T) {
		before := w.promoted()
		operator := terminal(t, homes(t), "sluice", append([]string{"rollback", "edge"}, key...)...)
		operator.reads("[y/N]")
		operator.types("\x03") // and nothing else
		status, out := operator.ends()
		if status != 1 || w.promoted() != before {
			t.Errorf("exit status %d, %s is current: %s", status, w.promoted(), out)
		}
		tells(t, lastLine(out))
	})
}

// Boxes that fail send the channel back to what the promote has replaced, and no further: a captured
// one says that it failed, whatever was promoted.
func TestHaltGoesBackOneRelease(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one, two, three := w.bundle("1", script("1")), w.bundle("2", script("2")), w.bundle("3", script("3"))
	ago := func(d time.Duration) string { return contract.At(time.Now().Add(-d)).String() }
	w.promote(one, "-at", ago(2*time.Hour))
	w.promote(two, "-at", ago(time.Hour)) // its rollout is over, or a second command would go on to guard it
	w.report(contract.Heartbeat{Label: "honest", Components: map[contract.Component]contract.ComponentStatus{
		"edge": {Channel: "stable", Running: "2"}}})
	w.report(contract.Heartbeat{Label: "captured"})
	boxes, err := verb.NewBoxes(t.Context(), later(w.op))
	w.must(err)
	w.must(verb.Accept(t.Context(), later(w.op), boxes))
	for _, c := range []struct {
		name, file string
		version    contract.Version
	}{
		{"the current release again", two, "2"},
		{"a new release", three, "3"},
	} {
		w.row(c.name, func(t *testing.T) {
			at := contract.At(time.Now())
			w.report(contract.Heartbeat{Label: "captured", Components: map[contract.Component]contract.ComponentStatus{
				"edge": {Channel: "stable", Running: "0", Result: &contract.Result{Schema: contract.One,
					Tuple:  contract.Tuple{Version: c.version, PromotedAt: at, Channel: "stable"},
					Config: contract.Sum(nil), Outcome: outcome.RolledBack, Reason: "gate: it did not come up"}}}})
			status, out := run(t, "sluice", "update", "-file", c.file, "-at", at.String(), "-halt-after", "1", "-yes")
			if status != 1 || w.promoted() != "2" {
				t.Errorf("exit status %d, %s is current: %s", status, w.promoted(), out)
			}
			tells(t, lastLine(out))
		})
	}
}

// Two operators are asked the same, and answer at the same moment: one promotes, and the other is told.
func TestTwoAnswer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	two := w.bundle("2", script("2"))
	var operators []*person
	for range 2 {
		operators = append(operators, terminal(t, homes(t), "sluice", "update", "-file", two, "-key", w.own()+".key"))
	}
	for _, o := range operators {
		o.reads("[y/N]")
	}
	for _, o := range operators {
		o.types("y\n")
	}
	won := 0
	for _, o := range operators {
		if status, out := o.ends(); status == 0 {
			won++
		} else {
			tells(t, lastLine(out))
		}
	}
	if won != 1 {
		t.Errorf("%d of them promoted", won)
	}
}

// The question says whom a promote reaches, and -plan says the same.
func TestQuestionShowsTheAnswer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	reports := func(label contract.Label, held bool) {
		w.report(contract.Heartbeat{Label: label, Components: map[contract.Component]contract.ComponentStatus{
			"edge": {Channel: "stable", Running: "1", Held: held}}})
	}
	for _, label := range []contract.Label{"a", "b", "c", "d"} {
		reports(label, label == "d")
	}
	key := []string{"-key", w.own() + ".key"}
	two := w.bundle("2", script("2"))
	asks := func(args ...string) string {
		t.Helper()
		operator := terminal(t, homes(t), "sluice", append(args, key...)...)
		operator.reads("[y/N]")
		question := operator.text()
		operator.types("n\n")
		operator.ends()
		return question
	}
	update := func() string {
		t.Helper()
		return w.ok("sluice", append([]string{"update", "-file", two, "-yes"}, key...)...)
	}
	plan := besideTable(w.ok("sluice", append([]string{"update", "-file", two, "-plan"}, key...)...))
	for _, out := range []string{plan, asks("update", "-file", two), update()} {
		if !strings.Contains(out, " 1m") {
			t.Errorf("three boxes don't begin one after the other: %s", out)
		}
		tells(t, out)
	}
	w.report(contract.Heartbeat{Label: "b", Components: map[contract.Component]contract.ComponentStatus{
		"edge": {Channel: "stable", Running: "2"}}})
	tells(t, w.ok("sluice", append([]string{"rollback", "edge", "-plan"}, key...)...))
	tells(t, asks("rollback", "edge"))

	// Who is not asked hears that all boxes are held, and only then.
	for _, label := range []contract.Label{"a", "b", "c"} {
		tells(t, update())
		reports(label, true)
	}
	tells(t, update())
}

// Whoever stops a guard hears that nobody halts the promote now, and the command that does so again.
func TestGuardAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	runs := contract.ComponentStatus{Channel: "stable", Running: "1"}
	report := func() {
		w.report(contract.Heartbeat{Label: "a",
			Components: map[contract.Component]contract.ComponentStatus{"edge": runs}})
	}
	report()
	boxes, err := verb.NewBoxes(t.Context(), later(w.op))
	w.must(err)
	w.must(verb.Accept(t.Context(), later(w.op), boxes))
	operator := terminal(t, homes(t), "sluice", "update", "-file", w.bundle("2", script("2")), "-yes", "-halt-after", "1",
		"-key", w.own()+".key")
	operator.reads(string(status.Waiting)) // it waits for the box
	operator.types("\x03")
	status, out := operator.ends()
	const again = "sluice rollback edge -halt-after 1"
	if status != 1 || !strings.Contains(out, again) {
		t.Fatalf("exit status %d: %s", status, out)
	}
	p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(pointerKey)))
	w.must(err)
	runs.Result = &contract.Result{Schema: contract.One, Tuple: p.Tuple(), Config: contract.Sum(nil),
		Outcome: outcome.RolledBack, Reason: "gate: it did not come up"}
	report()
	status, out = run(t, "sluice", append(strings.Fields(again)[1:], "-key", w.own()+".key")...)
	if status != 1 || w.promoted() != "1" {
		t.Errorf("exit status %d: %s", status, out)
	}
	tells(t, lastLine(out))
}

// No box is to begin after the pointer has expired, also if its lifetime was given long ago.
func TestASpreadOutlastsThePointer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	key := []string{"-store", w.store.String(), "-key", w.own() + ".key"}
	w.ok("sluice", append([]string{"refresh", "edge", "-expires", "5m"}, key...)...)
	next := append([]string{"update", "-file", w.bundle("2", script("2")), "-yes"}, key...)
	status, out := run(t, "sluice", append(next, "-spread", "5m")...)
	if status != 2 {
		t.Errorf("exit status %d: %s", status, out)
	}
	tells(t, out, "5m", "FIVE-MINUTES")
	w.ok("sluice", append(next, "-spread", "4m")...)
}

// Who promotes again what somebody has gone back from is told so.
func TestWhatWasRolledBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	key := []string{"-store", w.store.String(), "-key", w.own() + ".key", "-yes"}
	w.promote(w.bundle("1", script("1")))
	bad := w.bundle("2", script("2"))
	w.promote(bad)
	w.ok("sluice", append([]string{"rollback", "edge", "-to", "1"}, key...)...)
	tells(t, w.ends("rollback edge -to 2 "+strings.Join(key, " "), 1))
	tells(t, w.ok("sluice", append([]string{"update", "-file", bad}, key...)...))
	// Of two promotes of a release, the rollback has undone one.
	w.ok("sluice", append([]string{"rollback", "edge", "-to", "1"}, key...)...)
	w.promote(bad)
	w.promote(w.bundle("3", script("3")))
	w.promote(bad)
	w.ok("sluice", append([]string{"rollback", "edge", "-to", "3"}, key...)...)
	w.ok("sluice", append([]string{"rollback", "edge", "-to", "2"}, key...)...)
}
