package config

import (
	"os"
	"strings"
	"testing"
	"time"

	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

func TestHoldOn(t *testing.T) {
	now := time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)
	in := func(d time.Duration) Hold { return Hold{Until: now.Add(d)} }
	file := func(d time.Duration) string { return string(in(d).Encode()) }
	const none = "no file"
	for name, c := range map[string]struct {
		box, component string
		held           bool
		want           Hold
	}{
		"none":                       {none, none, false, Hold{}},
		"without an end":             {"", none, true, Hold{}},
		"a second is left":           {file(time.Second), none, true, in(time.Second)},
		"it ends now":                {file(0), none, false, Hold{}},
		"both have ended":            {file(-time.Hour), file(-time.Second), false, Hold{}},
		"that of the box has ended":  {file(-time.Hour), file(time.Hour), true, in(time.Hour)},
		"that of the box is longer":  {file(2 * time.Hour), file(time.Hour), true, in(2 * time.Hour)},
		"that of the box is shorter": {file(time.Hour), file(2 * time.Hour), true, in(2 * time.Hour)},
		"that of the box has no end": {"", file(time.Hour), true, Hold{}},
		"the other has no end":       {file(time.Hour), "", true, Hold{}},
		"a note of when it began":    {"2026-03-01T00:00:00Z\n", none, true, Hold{}},
		"cut short":                  {file(-time.Hour)[:20], none, true, Hold{}},
		"too long":                   {file(-time.Hour) + strings.Repeat("\n", maxHold), none, true, Hold{}},
	} {
		t.Run(name, func(t *testing.T) {
			root := layout.Root(t.TempDir())
			if err := os.MkdirAll(root.Path(layout.Etc, ""), 0o755); err != nil {
				t.Fatal(err)
			}
			for place, text := range map[layout.Place]string{layout.Hold: c.box, layout.HoldOf: c.component} {
				if text == none {
					continue
				}
				if err := os.WriteFile(root.Path(place, "edge"), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if hold, held := HoldOn(root, "edge", now); held != c.held || !hold.Until.Equal(c.want.Until) {
				t.Errorf("held: %t, %s", held, hold)
			}
			if err := MayRoll(root, "edge", true, now); (outcome.CodeOf(err) == reason.Held) != c.held {
				t.Errorf("MayRoll: %v", err)
			}
		})
	}
}

func TestWhatIsNoFileHoldsForEver(t *testing.T) {
	link := t.TempDir() + "/hold"
	if err := os.Symlink("nowhere", link); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{link, t.TempDir()} {
		if hold, held := ReadHold(path, time.Now()); !held || hold != (Hold{}) {
			t.Errorf("%s: held: %t, %s", path, held, hold)
		}
	}
}

// Whatever a file has, its hold can be written and read again.
func FuzzHold(f *testing.F) {
	now := time.Unix(1_000_000, 0)
	f.Add(Hold{Until: now.Add(time.Hour)}.Encode())
	f.Add([]byte("until Monday"))
	f.Fuzz(func(t *testing.T, data []byte) {
		hold := decodeHold(data)
		if again := decodeHold(hold.Encode()); hold.Until.UTC().Year() <= 9999 && hold.Until.After(now) &&
			again.Until.Unix() != hold.Until.Unix() {
			t.Errorf("%s became %s", hold, again)
		}
	})
}
