package notify

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/metrics"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// Metrics are tested here, on the fleets that the tests of events make.

// samples returns the metrics of a survey, each by its short name and the values of its labels.
func samples(t *testing.T, s status.Survey) map[string]int64 {
	t.Helper()
	families, err := metrics.Of(s).Gather()
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]int64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			key := strings.TrimPrefix(family.GetName(), "sluice_fleet_")
			for _, label := range m.GetLabel() {
				if label.GetName() != "deployment" && label.GetValue() != "" {
					key += " " + label.GetValue()
				}
			}
			all[key] = int64(m.GetGauge().GetValue())
		}
	}
	return all
}

func TestMetrics(t *testing.T) {
	f := newPaperFleet(t, 5)
	f.sign("db", contract.ActionRollback, "0")
	f.pointers["api"].Payload.ExpiresAt = contract.At(f.now.Add(time.Hour))
	f.set("b1", "api", status.Down, "clock: x; down: y; held")
	f.set("b1", "db", status.Rolling, "rolling")
	f.set("b2", "db", status.Rolling, "rolling")
	f.set("b3", "db", status.Held, "held")
	f.rows[[2]string{"x", "api"}] = status.Row{Label: "x", Component: "api", State: status.Down, New: true}
	now, got := f.now.Unix(), samples(t, f.survey())
	if n, there := got["components beta db needs-person"]; n != 0 || !there {
		t.Error("a verdict that no box has is not 0")
	}
	maps.DeleteFunc(got, func(_ string, n int64) bool { return n == 0 })
	want := map[string]int64{
		"store_up": 1, "look_timestamp_seconds": now, "unaccepted_boxes": 1,
		"boxes needs-person": 1, "boxes updating": 1, "boxes on-hold": 1, "boxes healthy": 2,
		"components beta api needs-person": 1, "components beta api healthy": 4,
		"components beta db updating": 2, "components beta db on-hold": 1, "components beta db healthy": 2,
		"attention beta clock api": 1, "attention beta down api": 1,
		"promote_timestamp_seconds beta api 1": now - 2, "promote_timestamp_seconds beta db 0": now,
		"rollback_timestamp_seconds beta db": now, "expiry_timestamp_seconds beta api pointer": now + 3600,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}

	f.lost = errors.New("timeout")
	if got := samples(t, f.survey()); !maps.Equal(got, map[string]int64{"store_up": 0, "look_timestamp_seconds": now}) {
		t.Errorf("of a lost store: %v", got)
	}
}

// Neither more boxes nor what they make up adds a series.
func TestMetricsAreBounded(t *testing.T) {
	of := func(boxes int) map[string]int64 {
		f := newPaperFleet(t, boxes)
		for i := range boxes {
			for _, component := range []string{fmt.Sprint("c", i), fmt.Sprint("d", i)} {
				f.rows[[2]string{fmt.Sprint("b", i+1), component}] = status.Row{Label: fmt.Sprint("b", i+1), Component: component,
					Channel: fmt.Sprint("\xff", i), Running: fmt.Sprint(i), State: status.Down, Reason: reason.Text(component + ": x")}
			}
		}
		return samples(t, f.survey())
	}
	if few, many := of(2), of(2000); len(few) != len(many) || many["attention down"] != 2000 {
		t.Errorf("of 2 boxes: %v\nof 2,000: %d series, %d down", few, len(many), many["attention down"])
	}
}
