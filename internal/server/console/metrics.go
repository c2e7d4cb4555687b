package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"

	"github.com/prometheus/client_golang/prometheus"

	"sluice/internal/durable"
	"sluice/internal/server/serve"
)

// metrics counts what the console does.
type metrics struct {
	*serve.Metrics
	refused prometheus.Counter
}

func newMetrics(c *Console) *metrics {
	m := &metrics{refused: prometheus.NewCounter(prometheus.CounterOpts{Name: "sluice_console_refused_tokens_total",
		Help: "Attempts with a token that is not valid."})}
	m.Metrics = serve.NewMetrics("sluice_console", m.refused,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "sluice_console_commands",
			Help: "Commands that run for somebody."}, func() float64 { return float64(len(c.open())) }))
	return m
}

// Health serves whoever monitors the console. It is well if it can run the command, knows who may, and has room for
// what they upload. Whether a bucket answers, the command says.
func (c *Console) Health() http.Handler {
	return c.metrics.Health(func(ctx context.Context) error {
		_, err := exec.LookPath(c.Command)
		fleets, ferr := c.Fleets()
		err = errors.Join(err, ferr)
		for _, fleet := range fleets {
			_, terr := c.tokens(ctx, fleet)
			_, rerr := c.roleOf(fleet, nil)
			err = errors.Join(err, terr, rerr)
		}
		free, ferr := durable.Free(c.Folder)
		if ferr == nil && free < c.MaxUpload {
			ferr = fmt.Errorf("%q has room for %d bytes, and an upload may have %d", c.Folder, free, c.MaxUpload)
		}
		err = errors.Join(err, ferr)
		f, ferr := os.CreateTemp(c.Folder, "health-*") // it may be read-only
		if ferr != nil {
			return errors.Join(err, ferr)
		}
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}, prometheus.GathererFunc(c.gatherFleets))
}
