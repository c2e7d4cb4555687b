package setups

import (
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/status"
)

func TestEditSetup(t *testing.T) {
	before := contract.Setup{"": {"db": "stable", "db.PORT": "1"}, "shop-7": {"db.PORT": "2"}}
	for name, c := range map[string]struct {
		label contract.Label
		lines string
		want  string // the differences, or the error
	}{
		"another component":              {"", "hello=stable", "hello: (not set) → stable"},
		"one is taken away":              {"", "db=", "db: stable → (not set)"},
		"a value":                        {"", "db.PORT=3 SLUICE_RATE=5", "SLUICE_RATE: (not set) → 5; db.PORT: 1 → 3"},
		"a box does without":             {"shop-7", "db=none", "shop-7: db: (not set) → none"},
		"a box is like all others":       {"shop-7", "db.PORT=", "shop-7: db.PORT: 2 → (not set)"},
		"a box has what all have":        {"shop-7", "db.PORT=1", "shop-7: db.PORT: 2 → (not set)"},
		"a box had no line":              {"shop-8", "db=", "there is no such line"},
		"all boxes can't do without":     {"", "db=none", "only a single box can have db=none"},
		"nothing to take away":           {"", "hello=", "there is no such line"},
		"a floor":                        {"", "db@stable=2026-12-17T20:00:00.000000000Z", "without @"},
		"no value":                       {"", "db", "must be like"},
		"which channel of component box": {"", "box=edge", "SLUICE_CHANNEL in box.conf"},
	} {
		t.Run(name, func(t *testing.T) {
			after, err := Edit(before, c.label, strings.Fields(c.lines))
			got := strings.Join(Differences(before, after), "; ")
			if err != nil {
				got = err.Error()
			}
			if err == nil && got != c.want || !strings.Contains(got, c.want) {
				t.Errorf("%s, want %s", got, c.want)
			}
			if !slices.Equal(Differences(before, before), nil) || len(before) != 2 || len(before["shop-7"]) != 1 {
				t.Errorf("it has changed what was before: %v", before)
			}
		})
	}
}

// A box that nobody has accepted can't read a secret that is promoted for it, and the question says so.
func TestBlind(t *testing.T) {
	s := contract.Setup{"": {"hello": "stable", "hello.PASSWORD": contract.NewSecretID().Value(), "hello.PORT": "1"}}
	row := func(label string, channel contract.Channel, fresh bool) status.Row {
		return status.Row{Label: label, Component: "box", Channel: string(channel), New: fresh, AcceptedKind: channel}
	}
	got := UnacceptedWarnings("stable", s, []status.Row{row("a", "stable", true), row("b", "stable", false),
		row("c", "till", true)})
	if len(got) != 1 || !strings.Contains(got[0], "a is not accepted, so it can't read hello.PASSWORD: run") {
		t.Errorf("%q", got)
	}
}
