package enroll

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"sluice/internal/contract"
)

// Metrics returns the view for Prometheus.
func (v BoxView) Metrics() prometheus.Gatherer {
	registry := prometheus.NewRegistry()
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return promauto.With(registry).NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	}
	running := gauge("sluice_component", "what runs: always 1", "component", "channel", "version")
	notUp := gauge("sluice_not_up", "what is not as the good build made it: always 1", "component", "node", "state")
	ended := gauge("sluice_result_time_seconds", "when the last promote ended, and how", "component", "version", "outcome")
	for name, c := range v.Components {
		version := strings.ToValidUTF8(c.Running, "?") // it is read from a link, and a label must be UTF-8
		running.WithLabelValues(string(name), c.Channel, version).Set(1)
		for _, r := range c.Drift {
			if r.State != contract.NodeUp {
				notUp.WithLabelValues(string(name), r.Ref, string(r.State)).Set(1)
			}
		}
		if r := c.Result; r != nil {
			ended.WithLabelValues(string(name), string(r.Version), string(r.Outcome)).Set(float64(r.At.Unix()))
		}
	}
	gauge("sluice_to_do", "how many things the owner of the box should do").WithLabelValues().Set(float64(len(v.Todo)))
	return registry
}
