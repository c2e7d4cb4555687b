package setups

import (
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/status"
	"sluice/test/golden"
)

func TestEditSetup(t *testing.T) {
	before := contract.Setup{"": {"db": "stable", "db.PORT": "1"}, "shop-7": {"db.PORT": "2"}}
	for name, c := range map[string]struct {
		label   contract.Label
		lines   string
		refused bool
	}{
		"another component":              {"", "hello=stable", false},
		"one is taken away":              {"", "db=", false},
		"a value":                        {"", "db.PORT=3 SLUICE_RATE=5", false},
		"a new spelling":                 {"", "SLUICE_POLL=1min SLUICE_WINDOW=2:00-3:30 db.PORT=1min", false},
		"a box does without":             {"shop-7", "db=none", false},
		"a box is like all others":       {"shop-7", "db.PORT=", false},
		"a box has what all have":        {"shop-7", "db.PORT=1", false},
		"a box had no line":              {"shop-8", "db=", true},
		"all boxes can't do without":     {"", "db=none", true},
		"nothing to take away":           {"", "hello=", true},
		"a floor":                        {"", "db@stable=2026-12-17T20:00:00.000000000Z", true},
		"no value":                       {"", "db", true},
		"which channel of component box": {"", "box=edge", true},
	} {
		t.Run(name, func(t *testing.T) {
			after, err := Edit(before, c.label, strings.Fields(c.lines))
			if (err != nil) != c.refused {
				t.Fatalf("%v, %v", after, err)
			}
			if c.refused {
				golden.Verbatim(t, err)
			} else {
				golden.Verbatim(t, Differences(before, after))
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
	if len(got) != 1 {
		t.Errorf("%q", got)
	}
	golden.Wording(t, got)
}
