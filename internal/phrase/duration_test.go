package phrase

import (
	"testing"
	"time"

	"sluice/test/golden"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]string{ // as PortableDuration spells it
		"0": "0", "90s": "90s", "1h30m0s": "1h30m0s", "-5m": "-5m", "1.5h": "1.5h", "3µs": "3µs",
		"1d": "24h", "7000d": "168000h", "0d": "0s", "1.5d": "36h", "1d12h": "36h", "2 days": "48h", "1w": "168h",
		"1y": "8760h", "30min": "30m", "1h 30m": "1h30m", "1 Hour, 5 Minutes and 1 Second": "1h5m1s", "2H": "2h",
		" 45\u00a0sec ": "45s", " 5m": "5m", "250 msec": "250ms",
	} {
		t.Run(text, func(t *testing.T) {
			got, err := ParseDuration(text)
			if length, _ := time.ParseDuration(want); err != nil || got != length || PortableDuration(text) != want {
				t.Errorf("%v, %v, %q", got, err, PortableDuration(text))
			}
		})
	}
}

func TestWhatIsNoDuration(t *testing.T) {
	for _, text := range []string{"", "30", "1h 30", "1 30m", "d", "1,5h", "1:30", "5M", "2 months", "3 fortnights", "-1d",
		"300y", "200y 200y", "99999999999999999999d"} {
		t.Run(text, func(t *testing.T) {
			_, err := ParseDuration(text)
			golden.Refusal(t, err, true)
		})
	}
}

// What package time reads means the same, and all else can be spelled for it.
func FuzzParseDuration(f *testing.F) {
	for _, seed := range []string{"1h30m", "2 days, 3 hours", ".5w"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		want, portableErr := time.ParseDuration(PortableDuration(text))
		if (err == nil) != (portableErr == nil) || got != want {
			t.Errorf("%v, %v; want %v, %v", got, err, want, portableErr)
		}
	})
}
