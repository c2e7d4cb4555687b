package operator

import (
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// The boxes tell what runs, and the plan what is to run.
func TestJammed(t *testing.T) {
	o := open(t, nil)
	plan := func(c contract.Component, v contract.Version, needs map[contract.Component]contract.OneOf) repo.Upload {
		return repo.Upload{Component: c, Release: release(v), Declares: contract.Manifest{Needs: needs}}
	}
	one := map[contract.Component]contract.OneOf{"db": {"1"}}
	rows := []status.Row{{Label: "a", Component: "app", Channel: "stable", Running: "1", Target: "1"},
		{Label: "a", Component: "db", Channel: "stable", Running: "1", Target: "1"}}
	db := plan("db", "2", nil)
	if err := forecast.CheckDeadlock(t.Context(), later(o), []repo.Upload{db, plan("app", "2", one)}, "stable",
		rows); err != nil {
		t.Errorf("app can go first: %v", err)
	}
	app := plan("app", "2", map[contract.Component]contract.OneOf{"db": {"2"}})
	if err := forecast.CheckDeadlock(t.Context(), later(o), []repo.Upload{db, app}, "stable", rows); err != nil {
		t.Errorf("what app 1 needs is not known: %v", err)
	}
	app.Declares.Needs["web"] = nil
	web := plan("web", "1", map[contract.Component]contract.OneOf{"app": nil})
	failsWith(t, forecast.CheckDeadlock(t.Context(), later(o), []repo.Upload{web, app}, "stable", nil), reason.Needs)
}
