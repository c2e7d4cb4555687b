package operator

import (
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// warns checks how many warnings a promote has, and their wording.
func (p *planner) warns(f forecast.Request, want int) {
	p.Helper()
	shown, rows := p.look(f.Upload.Component)
	proposal := forecast.Propose(p.Context(), later(p.Snapshot), shown, f.Upload.Release, f.Upload.ManifestVersion, rows)
	forecast.AddEffects(p.Context(), later(p.Snapshot), &proposal, f, rows)
	p.compareWarnings(proposal.Warnings, want)
}

func (p *planner) compareWarnings(got []string, want int) {
	p.Helper()
	if len(got) != want {
		p.Errorf("the warnings: %q, want %d", got, want)
	}
	for _, warning := range got {
		worded(p.T, warning)
	}
}

func resultOf(p contract.Pointer, how outcome.Outcome, why reason.Text) *contract.Result {
	return &contract.Result{Schema: contract.One, Tuple: p.Tuple(), Config: contract.Sum(nil), Outcome: how, Reason: why,
		At: contract.At(time.Now())}
}

func TestWarningOfWhatIsUrgentNoMore(t *testing.T) {
	p := newPlanner(t, "shop=stable", "SLUICE_WINDOW=02:00 1h")
	p.promote(p.shop("1", "", nil), "stable")
	urgently := func(plan repo.Upload) {
		p.must(plan.Mirror(t.Context(), p.Store, func(int64, int64) {}))
		_, err := promote(p.Snapshot, plan.Component, "stable", repo.Promotion{Release: plan.Release, Urgent: true})
		p.must(err)
	}
	p.runs("unaware", statuses{"shop": {Running: "1"}})
	setup, plan := p.edit("", "shop.PORT=81")
	urgently(plan)
	p.setup, p.version = setup, plan.Release.Version
	p.runs("done", statuses{"shop": {Running: "1"}})
	p.runs("due", statuses{"shop": {Running: "1", Pending: reason.Text(reason.NewValues)}})
	setup, plan = p.edit("", "SLUICE_RATE=100000")
	p.warns(forecast.Request{Upload: plan, Setup: setup}, 1)
	p.warns(forecast.Request{Upload: plan, Setup: setup, Urgent: true}, 0)
	setup, plan = p.edit("", "SLUICE_WINDOW=")
	p.warns(forecast.Request{Upload: plan, Setup: setup}, 0)

	p.warns(forecast.Request{Upload: p.shop("3", "", nil)}, 0)
	urgently(p.shop("2", "", nil))
	p.runs("done", statuses{"shop": {Running: "2"}})
	p.warns(forecast.Request{Upload: p.shop("3", "", nil)}, 1)
}

func TestWarningOfValuesThatHaveFailed(t *testing.T) {
	p := newPlanner(t, "shop=stable", "shop.PORT=81")
	first := p.shop("1", "", nil)
	one := p.promote(first, "stable")
	keeps := func(how outcome.Outcome, why, pending reason.Text) statuses {
		result := resultOf(one, outcome.Applied, "")
		result.Unfit = resultOf(one, how, why)
		return statuses{"shop": {Running: "1", Result: result, Pending: pending}}
	}
	p.runs("corrected", keeps(outcome.RolledBack, "gate: x", reason.Text(reason.NewValues)))
	p.runs("failed", keeps(outcome.RolledBack, "gate: x", ""))
	p.runs("waits", keeps(outcome.Deferred, "window: x", ""))
	p.runs("well", statuses{"shop": {Running: "1"}})
	p.warns(forecast.Request{Upload: p.shop("2", "", nil)}, 1)
	p.warns(forecast.Request{Upload: first}, 0)
}

func TestWarningOfAGoalThatHadFailed(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	var ended []contract.Ended
	for _, why := range []reason.Text{"", "values: shop kept its old values", ""} {
		p.set("", "SLUICE_RATE="+strings.Repeat("1", 6+len(ended)))
		shown, _ := p.look("box")
		ended = append(resultOf(shown.Pointer, outcome.Applied, why).Endings(), ended...)
	}
	shown, _ := p.look("box")
	result := resultOf(shown.Pointer, outcome.Applied, "")
	result.Before = ended[1:]
	p.runs("a", statuses{"box": {Running: string(p.version), Result: result}})
	_, rows := p.look("box")
	for _, c := range []struct {
		to       contract.Version
		warnings int
	}{{ended[1].Version, 1}, {ended[2].Version, 0}} {
		proposal, err := forecast.ProposeRollback(t.Context(), later(p.Snapshot), shown, repo.Rollback{To: c.to}, rows, true)
		p.must(err)
		p.compareWarnings(proposal.Warnings, c.warnings)
		if c.warnings > 0 && !strings.Contains(strings.Join(proposal.Warnings, "\n"), string(c.to)) {
			t.Errorf("it does not name %s: %q", c.to, proposal.Warnings)
		}
	}
}

func TestWarningOfARetryNamesTheChannel(t *testing.T) {
	p := newPlanner(t, "shop=canary")
	two := p.promote(p.shop("2", "", nil), "canary")
	p.runs("a", statuses{"shop": {Channel: "canary", Running: "1", Result: resultOf(two, outcome.RolledBack, "gate: x")}})
	after, _ := p.edit("", "shop.PORT=81")
	_, rows := p.look("box")
	p.compareWarnings(forecast.Retries(t.Context(), later(p.Snapshot), "stable", p.setup, after, rows), 1)
}
