package fleet

import (
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/status"
)

func TestBoxesWithoutAHeartbeat(t *testing.T) {
	now := time.Now()
	r := &Reading{At: now, roster: map[contract.Label]contract.AcceptedBox{
		"arrives": {At: contract.At(now.Add(-time.Second))}, "lost": {At: contract.At(now.Add(-time.Hour))}}}
	rows := []status.Row{{Label: "arrives", State: status.Silent},
		{Label: "forgotten", State: status.Unreadable, New: true}, {Label: "lost", State: status.Silent}}
	r.excuseArrivals(rows)
	r.addBoxes(rows)
	if want := (Counts{All: 3, Waiting: 1, Trouble: 2}); r.Counts != want {
		t.Errorf("%+v", r.Counts)
	}
}

func TestAMissingValueIsOnTheOverview(t *testing.T) {
	r := &Reading{}
	r.addCauses([]status.Row{{Label: "a", Component: "shop", State: status.Waiting, Reason: "needs: PASSWORD"},
		{Label: "b", Component: "shop", State: status.Waiting, Reason: "window"}})
	if len(r.causes) != 1 || r.causes[0].Remedy != SetValues || r.causes[0].Detail != "PASSWORD" {
		t.Errorf("%+v", r.causes)
	}
}
