package config

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no zones

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/golden"
)

func TestWindow(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	const form = "2006-01-02 15:04:05 MST"
	// In Berlin the clock skips from 02:00 to 03:00 on 2026-03-29, and shows that hour twice on 2026-10-25.
	for name, c := range map[string]struct{ window, now, next string }{ // without next it is open
		"none":                      {"", "2026-03-04 12:00:00 CET", ""},
		"before it, on its day":     {"Sun 02:00 3h", "2026-03-01 01:59:59 CET", "2026-03-01 02:00:00 CET"},
		"its first moment":          {"Sun 02:00 3h", "2026-03-01 02:00:00 CET", ""},
		"its last second":           {"Sun 02:00 3h", "2026-03-01 04:59:59 CET", ""},
		"its end":                   {"Sun 02:00 3h", "2026-03-01 05:00:00 CET", "2026-03-08 02:00:00 CET"},
		"days before":               {"Sun 02:00 3h", "2026-03-04 12:30:15 CET", "2026-03-08 02:00:00 CET"},
		"every day":                 {"22:30 90m", "2026-03-04 12:00:00 CET", "2026-03-04 22:30:00 CET"},
		"a range of days":           {"Mon..Fri 22:30 1h", "2026-03-06 23:30:00 CET", "2026-03-09 22:30:00 CET"},
		"a list of days":            {"Mon,Wed..Thu 22:30 1h", "2026-03-10 22:30:00 CET", "2026-03-11 22:30:00 CET"},
		"a range over a week's end": {"Fri..Mon 01:00 1h", "2026-03-08 01:30:00 CET", ""},
		"after midnight":            {"Fri 23:00 2h", "2026-03-07 00:59:00 CET", ""},
		"after midnight, too late":  {"Fri 23:00 2h", "2026-03-07 01:00:00 CET", "2026-03-13 23:00:00 CET"},
		"after a week's end":        {"Sat 23:00 2h", "2026-03-08 00:59:00 CET", ""},
		"a whole day":               {"Sat 00:00 24h", "2026-03-07 23:59:59 CET", ""},
		"after a whole day":         {"Sat 00:00 24h", "2026-03-08 00:00:00 CET", "2026-03-14 00:00:00 CET"},
		"always":                    {"00:00 24h", "2026-10-25 23:59:59 CET", ""},
		"the clock skips its start": {"Sun 02:00 3h", "2026-03-29 01:59:00 CET", "2026-03-29 03:00:00 CEST"},
		"its end, on that day":      {"Sun 02:00 3h", "2026-03-29 05:00:00 CEST", "2026-04-05 02:00:00 CEST"},
		"the clock skips all of it": {"Sun 02:00 1h", "2026-03-29 01:00:00 CET", "2026-04-05 02:00:00 CEST"},
		"summer time begins before": {"Sun 04:00 1h", "2026-03-28 12:00:00 CET", "2026-03-29 04:00:00 CEST"},
		"an hour comes twice":       {"Sun 02:00 1h", "2026-10-25 02:59:00 CET", ""},
		"summer time ends before":   {"Sun 04:00 1h", "2026-10-24 12:00:00 CEST", "2026-10-25 04:00:00 CET"},
		"again in an hour":          {"Sun 02:00 30m", "2026-10-25 02:30:00 CEST", "2026-10-25 02:00:00 CET"},
	} {
		t.Run(name, func(t *testing.T) {
			var w Window
			if c.window != "" {
				if err := w.Set(c.window); err != nil {
					t.Fatal(err)
				}
			}
			now, err := time.ParseInLocation(form, c.now, berlin)
			if err != nil || now.Format(form) != c.now {
				t.Fatal(now, err)
			}
			open, next := w.Open(now)
			if open != (c.next == "") || !open && next.Format(form) != c.next {
				t.Errorf("open: %t, next at %s, want %s", open, next.Format(form), c.next)
			}
		})
	}
}

// What a roll waits for is decided in one place, by the box's own clock and zone.
func TestMayRoll(t *testing.T) {
	const now = "2026-03-04T12:00:00Z"
	// A zone two hours ahead of UTC, as tzfile(5) has it.
	zone := "TZif" + strings.Repeat("\x00", 16+4*4) + "\x00\x00\x00\x01" + "\x00\x00\x00\x04" +
		"\x00\x00\x1c\x20" + "\x00\x00" + "EET\x00"
	for name, c := range map[string]struct {
		conf, file string
		component  contract.Component
		urgent     bool
		want       reason.Code
	}{
		"always":                  {"", "", "edge", false, ""},
		"open":                    {"SLUICE_WINDOW=Wed 11:00 2h\n", "", "edge", false, ""},
		"closed":                  {"SLUICE_WINDOW=Sun 02:00 3h\n", "", "edge", false, reason.Window},
		"open in its own zone":    {"SLUICE_WINDOW=Wed 14:00 1m\n", localtime, "edge", false, ""},
		"closed in its own zone":  {"SLUICE_WINDOW=Wed 12:00 1m\n", localtime, "edge", false, reason.Window},
		"urgent":                  {"SLUICE_WINDOW=Sun 02:00 3h\n", "", "edge", true, ""},
		"what boxes run":          {"SLUICE_WINDOW=Sun 02:00 3h\n", "", "box", false, ""},
		"the pipeline":            {"SLUICE_WINDOW=Sun 02:00 3h\n", "", "sluice", false, reason.Window},
		"the box is held":         {"", string(layout.Hold), "edge", true, reason.Held},
		"the component is held":   {"", "/etc/sluice/edge.hold", "edge", true, reason.Held},
		"another one is held":     {"", "/etc/sluice/other.hold", "edge", false, ""},
		"what boxes run, is held": {"", string(layout.Hold), "box", true, reason.Held},
	} {
		t.Run(name, func(t *testing.T) {
			root := layout.Root(t.TempDir())
			err := os.MkdirAll(root.Path(layout.Etc, ""), 0o755)
			if err == nil {
				err = os.WriteFile(root.Path(layout.BoxConf, ""), []byte(c.conf), 0o644)
			}
			if err == nil && c.file != "" {
				err = os.WriteFile(root.Join(c.file), []byte(zone), 0o644)
			}
			at, perr := time.Parse(time.RFC3339, now)
			if err = errors.Join(err, perr); err != nil {
				t.Fatal(err)
			}
			err = MayRoll(root, c.component, c.urgent, at)
			golden.Refusal(t, err, c.want != "")
			if outcome.CodeOf(err) != c.want || err != nil && outcome.Exit(err) != outcome.ExitDeferred {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}
