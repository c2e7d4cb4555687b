package fleet

import (
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// Two releases that could only wait for each other are refused, whichever comes second.
func TestJam(t *testing.T) {
	needs := func(v ...contract.Version) contract.Manifest {
		return contract.Manifest{Needs: map[contract.Component]contract.OneOf{"db": v}}
	}
	for name, c := range map[string]struct {
		now, after contract.Manifest // of app
		runs       contract.Version  // of db, whose next is 2
		jams       bool
	}{
		"neither can go first": {needs("1"), needs("2"), "1", true},
		"db can go first":      {needs("1", "2"), needs("2"), "1", false},
		"app can go first":     {needs("1"), needs("1", "2"), "1", false},
		"db is there already":  {needs("1"), needs("2"), "2", false},
		"app needed nothing":   {contract.Manifest{}, needs("2"), "1", false},
		"any version will do":  {needs(), needs("2"), "1", false},
	} {
		t.Run(name, func(t *testing.T) {
			app := move{"app", "1", "2", func(v contract.Version) contract.Manifest {
				return map[contract.Version]contract.Manifest{"1": c.now, "2": c.after}[v]
			}}
			db := move{"db", c.runs, "2", func(contract.Version) contract.Manifest { return contract.Manifest{} }}
			if err := jam(db, app); err != nil {
				t.Errorf("db needs nothing: %v", err)
			}
			err := jam(app, db)
			if (err != nil) != c.jams {
				t.Fatalf("jams: %v, want %v", err, c.jams)
			}
			if c.jams && (outcome.Exit(err) != outcome.ExitFailed || !strings.Contains(err.Error(), `{"db": ["1", "2"]}`)) {
				t.Errorf("it does not say what to do: %v", err)
			}
		})
	}
}

// The boxes tell what runs, and the plan what is to run.
func TestJammed(t *testing.T) {
	o := open(t, nil)
	plan := func(c contract.Component, v contract.Version, needs map[contract.Component]contract.OneOf) Plan {
		return Plan{Component: c, Release: release(v), declares: contract.Manifest{Needs: needs}}
	}
	one := map[contract.Component]contract.OneOf{"db": {"1"}}
	rows := []Row{{Label: "a", Component: "app", Channel: "stable", Running: "1", Target: "1"},
		{Label: "a", Component: "db", Channel: "stable", Running: "1", Target: "1"}}
	db := plan("db", "2", nil)
	if err := o.Jammed(t.Context(), []Plan{db, plan("app", "2", one)}, "stable", rows); err != nil {
		t.Errorf("app can go first: %v", err)
	}
	app := plan("app", "2", map[contract.Component]contract.OneOf{"db": {"2"}})
	if err := o.Jammed(t.Context(), []Plan{db, app}, "stable", rows); err != nil {
		t.Errorf("what app 1 needs is not known: %v", err)
	}
	app.declares.Needs["web"] = nil
	web := plan("web", "1", map[contract.Component]contract.OneOf{"app": nil})
	if err := o.Jammed(t.Context(), []Plan{web, app}, "stable", nil); err == nil ||
		!strings.Contains(err.Error(), "a new box could install neither") {
		t.Errorf("they need each other: %v", err)
	}
}
