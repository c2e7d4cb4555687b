package decide

import (
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

func TestErrand(t *testing.T) {
	two := contract.Tuple{Channel: "stable", Version: "2", PromotedAt: at(5)}
	const spread, bundle, asked, retry = reason.Spread, reason.Downloading, reason.Asked, reason.Retrying
	errand := func(w reason.Code, change ...func(*Errand)) Errand {
		e := Errand{Tuple: two, Waits: w, Since: t0, Until: t0.Add(time.Minute), World: "w"}
		for _, c := range change {
			c(&e)
		}
		return e
	}
	said := func(o outcome.Outcome, t contract.Tuple) *contract.Result {
		return &contract.Result{Tuple: t, Outcome: o, Reason: "needs: x", Attempt: 1, At: at(6)}
	}
	verdict := func(v string, attempt int) *contract.Verdict {
		return &contract.Verdict{Version: "2", PromotedAt: at(5), Verdict: v, Attempt: attempt, Reason: "no-space: x"}
	}
	for name, c := range map[string]struct {
		errand Errand
		facts  Facts
		after  time.Duration
		waits  reason.Code
		step   Step
		cause  string
	}{
		"at rest":                       {Errand{}, Facts{Action: Nothing}, 0, "", Stay, ""},
		"ended":                         {errand(asked), Facts{Action: Nothing}, 0, asked, Settle, ""},
		"a replay while it downloads":   {errand(bundle), Facts{Action: Ignore}, 0, bundle, Settle, ""},
		"root is at work":               {errand(asked), Facts{Action: Wait}, time.Hour, asked, Stay, ""},
		"new":                           {Errand{}, Facts{Action: Update}, 0, bundle, Bring, ""},
		"new, with a spread":            {Errand{}, Facts{Action: Update, Offset: 1}, 0, spread, Stay, ""},
		"new, runs already":             {Errand{}, Facts{Action: Noop, Offset: 1}, 0, spread, Ask, ""},
		"its part of the spread":        {errand(spread), Facts{Action: Update, Offset: 9}, 8, spread, Stay, ""},
		"the spread is over":            {errand(spread), Facts{Action: Update, Offset: 9}, 9, bundle, Bring, ""},
		"it downloads":                  {errand(bundle), Facts{Action: Update, Offset: 9}, 8, bundle, Bring, ""},
		"asked":                         {errand(asked), Facts{Action: Update}, 59 * time.Second, asked, Stay, ""},
		"asked a minute ago":            {errand(asked), Facts{Action: Update}, time.Minute, bundle, Bring, ""},
		"asked a minute ago, runs":      {errand(asked), Facts{Action: Noop}, time.Minute, asked, Ask, ""},
		"failed":                        {errand(retry), Facts{Action: Update, World: "w"}, time.Second, retry, Stay, ""},
		"failed a while ago":            {errand(retry), Facts{Action: Update, World: "w"}, time.Minute, bundle, Bring, ""},
		"failed, and the world changed": {errand(retry), Facts{Action: Update, World: "v"}, 1, bundle, Bring, ""},
		"root defers it": {errand(asked), Facts{Action: Update, World: "w", Result: said(outcome.Deferred, two)}, 1,
			retry, Stay, "needs: x"},
		"root defers it, and what it waited for has come meanwhile": {errand(asked),
			Facts{Action: Update, World: "v", Result: said(outcome.Deferred, two)}, 1, bundle, Bring, "needs: x"},
		"root deferred it before": {errand(asked, func(e *Errand) { e.Answered = at(6) }),
			Facts{Action: Update, Result: said(outcome.Deferred, two)}, 1, asked, Stay, ""},
		"root is done with another": {errand(asked), Facts{Action: Update,
			Result: said(outcome.RolledBack, contract.Tuple{Version: "1"})}, 1, bundle, Bring, ""},
		"root is done with another, and this has failed": {errand(retry), Facts{Action: Update, World: "w",
			Result: said(outcome.RolledBack, contract.Tuple{Version: "1"})}, 1, retry, Stay, ""},
		"it ran, and is damaged": {errand(asked), Facts{Action: Update, Result: said(outcome.Applied, two)}, 1,
			bundle, Bring, ""},
		"it may not roll now": {errand(asked), Facts{Action: Update, World: "w", Result: &contract.Result{Tuple: two,
			Outcome: outcome.Deferred, Reason: "window: x", Attempt: 1, At: at(6)}}, 1, retry, Discard, "window: x"},
		"verify can't tell": {errand(asked), Facts{Action: Update, World: "w", Verdict: verdict(contract.VerdictDeferred, 1)},
			1, retry, Stay, "no-space: x"},
		"verify finds it bad": {errand(asked), Facts{Action: Update, Verdict: verdict(contract.VerdictBad, 1)}, 1,
			retry, Discard, "no-space: x"},
		"verify found it bad before": {errand(asked, func(e *Errand) { e.Verdicts = 1 }),
			Facts{Action: Update, Verdict: verdict(contract.VerdictBad, 1)}, 1, asked, Stay, ""},
		"its own notes tell of more verdicts than there were": {errand(asked, func(e *Errand) { e.Verdicts = 1 << 60 }),
			Facts{Action: Update, Verdict: verdict(contract.VerdictBad, 1)}, 1, retry, Discard, "no-space: x"},
		"verify finds it good": {errand(asked), Facts{Action: Update, Verdict: verdict(contract.VerdictGood, 1)}, 1,
			asked, Stay, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c.facts.Promote = two
			got, step := c.errand.Next(c.facts, t0.Add(c.after))
			if got.Waits != c.waits || step != c.step || string(got.Cause) != c.cause {
				t.Errorf("it waits for %q because of %q, and is to %s", got.Waits, got.Cause, step)
			}
		})
	}
	// A newer promote takes the place of whatever was known of an older one.
	newer := contract.Tuple{Channel: "stable", Version: "3", PromotedAt: at(7)}
	old := errand(retry, func(e *Errand) { e.Cause, e.Failures, e.InVain = "store: x", 9, true })
	if got, step := old.Next(Facts{Action: Update, Promote: newer}, t0); step != Bring || got != (Errand{Tuple: newer,
		Waits: bundle, Since: t0}) {
		t.Errorf("%s, %+v", step, got)
	}
	// What fails is tried again when something has changed since it was brought.
	changed := Facts{Action: Update, Promote: two, World: "v"}
	if got, _ := errand(asked).Next(changed, t0.Add(time.Minute)); got.World != "v" {
		t.Errorf("it was brought in world %q", got.World)
	}
	// Whoever was verify for a moment may have written any number of attempts. That costs no more time than there was.
	forged := Facts{Action: Update, Promote: two, World: "w", Verdict: verdict(contract.VerdictDeferred, 1000)}
	if got, _ := errand(asked).Next(forged, t0.Add(time.Minute)); !got.Until.Equal(t0.Add(2 * time.Minute)) {
		t.Errorf("it waits until %s", got.Until)
	}
	// Whoever does not answer is told of.
	if got, _ := errand(asked).Next(Facts{Action: Noop, Promote: two}, t0.Add(time.Minute)); !got.InVain {
		t.Error("nobody is told that root does not answer")
	}
}
