package forecast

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
			if err := deadlock(db, app); err != nil {
				t.Errorf("db needs nothing: %v", err)
			}
			err := deadlock(app, db)
			if (err != nil) != c.jams {
				t.Fatalf("jams: %v, want %v", err, c.jams)
			}
			if c.jams && (outcome.Exit(err) != outcome.ExitFailed || !strings.Contains(err.Error(), `{"db": ["1", "2"]}`)) {
				t.Errorf("it does not say what to do: %v", err)
			}
		})
	}
}
