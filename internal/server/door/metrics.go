package door

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"sluice/internal/server/serve"
)

// metrics counts what the door does.
type metrics struct {
	*serve.Metrics
	bytes   prometheus.Counter
	waiting prometheus.Gauge
}

func newMetrics() *metrics {
	m := &metrics{
		bytes: prometheus.NewCounter(prometheus.CounterOpts{Name: "sluice_door_sent_bytes_total",
			Help: "Bytes of bodies that were sent."}),
		waiting: prometheus.NewGauge(prometheus.GaugeOpts{Name: "sluice_door_waiting",
			Help: "Boxes that wait for the bell."}),
	}
	m.Metrics = serve.NewMetrics("sluice_door", m.bytes, m.waiting)
	return m
}

// Health serves whoever monitors the door: it is well if it can read the store.
func (d *Door) Health() http.Handler { return d.metrics.Health(d.healthy) }
