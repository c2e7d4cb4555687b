package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/golden"
)

// What boxes run is counted by channel, also for moments of the past, and a promote that failed there was never run.
func TestStreams(t *testing.T) {
	now := time.Date(2030, 5, 31, 0, 0, 0, 0, time.UTC)
	ago := func(days int) contract.Time { return contract.At(now.AddDate(0, 0, -days)) }
	ended := func(version contract.Version, how outcome.Outcome, days int) contract.Ended {
		return contract.Ended{Tuple: contract.Tuple{Version: version}, Outcome: how, At: ago(days)}
	}
	on := func(ch contract.Channel, version contract.Version) *contract.Pointer {
		p := &contract.Pointer{Component: "hello", Channel: ch, PromotedAt: ago(1)}
		p.Payload.Current.Version = version
		return p
	}
	stable, canary := on("stable", "2"), on("canary", "3")
	row := func(label string, p *contract.Pointer, running string, state State, endings ...contract.Ended) Row {
		return Row{Label: label, Component: "hello", Channel: string(p.Channel), Running: running, State: state,
			Target: string(p.Payload.Current.Version), Pointer: p, Endings: endings}
	}
	streams, days := Streams([]Row{
		row("a", stable, "2", Current, ended("2", outcome.Applied, 1), ended("1", outcome.Applied, 20)),
		row("b", stable, "1", RolledBack, ended("2", outcome.RolledBack, 1), ended("1", outcome.Noted, 10)),
		row("c", stable, "1", Rolling),
		row("d", canary, "3", Current, ended("3", outcome.Applied, 2)),
	}, now)
	var said []string
	for _, s := range streams {
		said = append(said, fmt.Sprintf("%s %s moves=%v: %d/%d", s.Channel, s.Release, s.Moves(), s.Tally.Done,
			len(s.Tally.Rows)))
		golden.Verbatim(t, s.Tally.String())
		for _, v := range s.Versions {
			// 59 steps make 21 days.
			said = append(said, fmt.Sprintf("%s: %d, 17d ago %d, 10d ago %d, 3d ago %d, now %d", v.Name, v.Boxes, v.Past[10],
				v.Past[30], v.Past[50], v.Past[59]))
		}
	}
	want := []string{
		"canary 3 moves=false: 1/1", "3: 1, 17d ago 0, 10d ago 0, 3d ago 0, now 1",
		"stable 2 moves=true: 1/3",
		"2: 1, 17d ago 0, 10d ago 0, 3d ago 0, now 1", "1: 2, 17d ago 2, 10d ago 2, 3d ago 3, now 2",
	}
	if days != 21 || !slices.Equal(said, want) {
		t.Errorf("%d days, and\n%s", days, strings.Join(said, "\n"))
	}
}

// Words find rows by all that a table shows of them.
func TestFind(t *testing.T) {
	rows := []Row{{Label: "shop-1", Component: "hello", Channel: "stable", Running: "1.5.0", State: Current},
		{Label: "shop-2", Component: "hello", Channel: "canary", Running: "1.5.0", State: RolledBack, Reason: "gate: no"},
		{Label: "till-1", Component: "edge", Channel: "stable", Running: "3", State: Current}}
	for words, want := range map[string]string{"": "shop-1 shop-2 till-1", "shop": "shop-1 shop-2", "shop-1": "shop-1",
		"hello stable": "shop-1", "gate": "shop-2", "rolled-back": "shop-2", "1.5.0": "shop-1 shop-2", "1.5": "",
		"stabel": "", "edge canary": ""} {
		t.Run(cmp.Or(words, "no words"), func(t *testing.T) {
			found, err := Find(rows, strings.Fields(words))
			if got := strings.Join(labelsOf(found), " "); got != want || (err != nil) != (want == "") {
				t.Errorf("%s, %v", got, err)
			}
			if err != nil {
				golden.Verbatim(t, err)
			}
		})
	}
}

func labelsOf(rows []Row) (out []string) {
	for _, r := range rows {
		out = append(out, r.Label)
	}
	return out
}
