package serve

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// healthTime is how long a server may take to find out whether it is well.
const healthTime = 10 * time.Second

// Metrics count what a server does, for Prometheus.
type Metrics struct {
	*prometheus.Registry
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
}

// NewMetrics returns those that all servers have, and more. Their names begin with that of the server.
func NewMetrics(server string, more ...prometheus.Collector) *Metrics {
	m := &Metrics{
		Registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: server + "_requests_total",
			Help: "Requests, by what was asked for and the status of the answer."}, []string{"kind", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: server + "_request_seconds",
			Help: "How long requests took, by what was asked for.", Buckets: []float64{.001, .01, .1, 1, 10, 60, 600}},
			[]string{"kind"}),
	}
	m.MustRegister(m.requests, m.seconds, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.MustRegister(more...)
	return m
}

// Count counts a request.
func (m *Metrics) Count(kind string, status int, took time.Duration) {
	m.requests.WithLabelValues(kind, strconv.Itoa(status)).Inc()
	m.seconds.WithLabelValues(kind).Observe(took.Seconds())
}

// Health serves whoever monitors a server, on another address: /healthz says whether it is well, and /metrics is for
// Prometheus, with what others gather.
func (m *Metrics) Health(healthy func(context.Context) error, others ...prometheus.Gatherer) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(append(prometheus.Gatherers{m.Registry}, others...),
		promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), healthTime)
		defer cancel()
		if err := healthy(ctx); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("ok\n"))
	})
	return mux
}

// An Answer remembers what was answered, for the log and the metrics.
type Answer struct {
	http.ResponseWriter
	Status int   // 0: nothing yet
	Bytes  int64 // of the body
}

// WriteHeader is that of http.ResponseWriter.
func (a *Answer) WriteHeader(status int) {
	if a.Status == 0 {
		a.Status = status
	}
	a.ResponseWriter.WriteHeader(status)
}

func (a *Answer) Write(p []byte) (int, error) {
	if a.Status == 0 {
		a.Status = http.StatusOK
	}
	n, err := a.ResponseWriter.Write(p)
	a.Bytes += int64(n)
	return n, err
}

// Unwrap lets http.ResponseController through.
func (a *Answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
