package config

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/test/golden"
)

func TestSpellings(t *testing.T) {
	for line, want := range map[string]string{
		"SLUICE_WINDOW=Sat,Mon..Wed 02:00 90m":       "Sat,Mon..Wed 02:00 90m",
		"SLUICE_WINDOW=tue 4:05 2h":                  "Tue 04:05 2h",
		"SLUICE_WINDOW=Thu-Mon 02:00 1.5h":           "Thu..Mon 02:00 1h30m",
		"SLUICE_WINDOW=Saturday 02:00-05:15":         "Sat 02:00 3h15m",
		"SLUICE_WINDOW=Sat, Sun  23:00 – 1:00 ":      "Sat,Sun 23:00 2h",
		"SLUICE_WINDOW=MONDAY to FRIDAY 22:00-24:00": "Mon..Fri 22:00 2h",
		"SLUICE_WINDOW=Sundays, 12am to 12:30 PM":    "Sun 00:00 12h30m",
		"SLUICE_WINDOW=weekdays 03:00:00 1h 30min":   "Mon..Fri 03:00 1h30m",
		"SLUICE_WINDOW=daily 11pm for 2 hours":       "Mon..Sun 23:00 2h",
		"SLUICE_WINDOW=0:00 1d":                      "00:00 24h",
		"SLUICE_WINDOW=00:00-24:00":                  "00:00 24h",
		"SLUICE_POLL=90s":                            "90s",
		"SLUICE_MIN_SOAK=2 minutes":                  "2m",
		"SLUICE_RATE=100":                            "100",
	} {
		t.Run(line, func(t *testing.T) {
			key, value, _ := strings.Cut(line, "=")
			if got := Portable(key, value); got != want {
				t.Errorf("%q, want %q", got, want)
			}
			// What is signed has only the spelling that all boxes read.
			if err := CheckSettings(contract.Section{key: value}); (err == nil) != (value == want) {
				t.Errorf("in a setup: %v", err)
			}
		})
	}
}

func TestWhatIsNoWindow(t *testing.T) {
	for _, text := range []string{"", "Sun", "Sun 02:00", "02:00", "Sun 24:00 1h", "Sun 02:60 1h", "Sun 02:00 0h",
		"Sun 02:00 25h", "Sun 02:00 90s", "Sun 02:00 3", "Sun 02:00 -3h", "Sun..Mon..Tue 02:00 3h", "Sun 02:00-02:00",
		"Sun 02:00-25:00", "Sun 13pm 1h", "Sonntag 02:00 3h", "S 02:00 3h", "Sun 02:00 3h UTC", "Sun 02:00-05:00 CET",
		"Sun 2-5"} {
		t.Run(text, func(t *testing.T) { golden.Refusal(t, new(Window).Set(text), true) })
	}
}

// releasedWindow is the form that boxes up to a235723 read.
var releasedWindow = regexp.MustCompile(strings.ReplaceAll(`^(D(\.\.D)?(,D(\.\.D)?)* )?([01]\d|2[0-3]):[0-5]\d (\w+)$`,
	"D", "(?:Sun|Mon|Tue|Wed|Thu|Fri|Sat)"))

func FuzzWindow(f *testing.F) {
	for _, seed := range []string{"Sun 02:00 3h", "mon-fri, sun 2pm-3:30", "1:00 .5h"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var w, again Window
		if w.Set(text) != nil {
			return
		}
		m := releasedWindow.FindStringSubmatch(w.String())
		if m == nil || again.Set(w.String()) != nil || again != w {
			t.Fatalf("%+v is read again as %+v", w, again)
		}
		if length, _ := time.ParseDuration(m[len(m)-1]); length != w.Length() {
			t.Errorf("%+v lasts %v on a released box", w, length)
		}
	})
}
