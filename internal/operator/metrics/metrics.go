// Package metrics exports a survey of a fleet for Prometheus.
package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"sluice/internal/contract"
	"sluice/internal/status"
)

// verdictLabels are the values of label verdict.
var verdictLabels = [status.Healthy + 1]string{
	status.NeedsPerson: "needs-person", status.Updating: "updating", status.Pending: "pending", status.OnHold: "on-hold",
	status.Healthy: "healthy",
}

// gauges are the metrics of one survey.
type gauges struct {
	registry   *prometheus.Registry
	deployment contract.DeploymentID
}

func (g gauges) add(name, help string, labels ...string) *prometheus.GaugeVec {
	return promauto.With(g.registry).NewGaugeVec(prometheus.GaugeOpts{
		Name: "sluice_fleet_" + name, Help: help, ConstLabels: prometheus.Labels{"deployment": string(g.deployment)},
	}, labels)
}

// Of returns a survey for Prometheus. The values of labels are signed by operators or known to this build, so
// neither the number of boxes nor their words add series. Of a store that can't be read it says only that: a zero
// would look like health.
func Of(s status.Survey) prometheus.Gatherer {
	g := gauges{prometheus.NewRegistry(), s.Deployment}
	g.add("look_timestamp_seconds", "When the last look at the store began.").WithLabelValues().Set(float64(s.At.Unix()))
	up := g.add("store_up", "Whether the last look could read the store.").WithLabelValues()
	if s.Err == nil {
		up.Set(1)
		g.addBoxes(s)
		g.addComponents(s)
		g.addDocuments(s)
	}
	return g.registry
}

func (g gauges) addBoxes(s status.Survey) {
	boxes := g.add("boxes", "Boxes, by the verdict on their worst component.", "verdict")
	for health, n := range status.Count(s.Rows).Of {
		boxes.WithLabelValues(verdictLabels[health]).Set(float64(n))
	}
	g.add("unaccepted_boxes", "Boxes that nobody has accepted.").WithLabelValues().Set(float64(s.Unaccepted))
}

func (g gauges) addComponents(s status.Survey) {
	components := g.add("components", "Boxes that follow a channel of a component, by their verdict.",
		"component", "channel", "verdict")
	attention := g.add("attention", "Boxes that need a person, by the code of the reason.", "component", "channel", "code")
	for _, p := range s.Pointers() {
		for _, verdict := range verdictLabels {
			components.WithLabelValues(string(p.Component), string(p.Channel), verdict).Set(0)
		}
	}
	// A box may have several rows without a target, and is counted once.
	type sample struct {
		gauge prometheus.Gauge
		box   string
	}
	counted := map[sample]bool{}
	for i := range s.Rows {
		r := &s.Rows[i]
		count := func(family *prometheus.GaugeVec, value string) {
			target := r.SignedTarget()
			gauge := family.WithLabelValues(string(target.Component), string(target.Channel), value)
			if r.Pointer == nil {
				if counted[sample{gauge, r.Label}] {
					return
				}
				counted[sample{gauge, r.Label}] = true
			}
			gauge.Inc()
		}
		count(components, verdictLabels[r.Verdict().Health])
		for _, code := range r.Causes() {
			count(attention, string(code))
		}
	}
}

func (g gauges) addDocuments(s status.Survey) {
	promote := g.add("promote_timestamp_seconds", "When the current release of a channel became current.",
		"component", "channel", "version")
	rollback := g.add("rollback_timestamp_seconds", "When a channel was rolled back last.", "component", "channel")
	expiry := g.add("expiry_timestamp_seconds", "When a signed document expires.", "document", "component", "channel")
	set := func(family *prometheus.GaugeVec, at contract.Time, labels ...string) {
		if !at.IsZero() {
			family.WithLabelValues(labels...).Set(float64(at.Unix()))
		}
	}
	set(expiry, s.Trust.Document.Payload.ExpiresAt, "trust", "", "")
	for _, p := range s.Pointers() {
		component := string(p.Component)
		channel := string(p.Channel)
		set(promote, p.PromotedAt, component, channel, string(p.Payload.Current.Version))
		set(expiry, p.Payload.ExpiresAt, "pointer", component, channel)
		isRollback := func(a contract.Audit) bool { return a.Action == contract.ActionRollback }
		if i := slices.IndexFunc(p.Payload.Audit, isRollback); i >= 0 {
			set(rollback, p.Payload.Audit[i].At, component, channel)
		}
	}
}
