package forecast

import (
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// A box has a copy of the data of a release that it has left within a week.
func TestDataLeft(t *testing.T) {
	now := time.Date(2026, 12, 18, 0, 0, 0, 0, time.UTC)
	ran := func(v contract.Version, how outcome.Outcome, days int) contract.Ended {
		return contract.Ended{Tuple: contract.Tuple{Version: v}, Outcome: how, At: contract.At(now.AddDate(0, 0, -days))}
	}
	for name, c := range map[string]struct {
		endings []contract.Ended // newest first
		days    int              // since the copy was made; 0: there is none
	}{
		"it has left it":              {[]contract.Ended{ran("2", outcome.Applied, 3), ran("1", outcome.Applied, 90)}, 3},
		"it left it long ago":         {[]contract.Ended{ran("2", outcome.Applied, 8), ran("1", outcome.Applied, 90)}, 0},
		"it runs it":                  {[]contract.Ended{ran("1", outcome.Applied, 3)}, 0},
		"the one that it left failed": {[]contract.Ended{ran("2", outcome.Applied, 3), ran("1", outcome.RolledBack, 4)}, 0},
		"a release failed in between": {[]contract.Ended{ran("3", outcome.Applied, 2), ran("2", outcome.RolledBack, 3),
			ran("1", outcome.Applied, 4)}, 2},
		"it has left it twice": {[]contract.Ended{ran("2", outcome.Applied, 1), ran("1", outcome.Applied, 2),
			ran("2", outcome.Applied, 3), ran("1", outcome.Applied, 4)}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			left := dataLeft(slices.Values([]status.Row{{Endings: c.endings}}), "1", now)
			if want := now.AddDate(0, 0, -c.days); len(left.Boxes) != min(c.days, 1) ||
				c.days > 0 && !left.Oldest.Equal(want) {
				t.Errorf("%d boxes, the oldest copy is of %s, want %s", len(left.Boxes), left.Oldest, want)
			}
		})
	}
}
