package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"sluice/internal/operator/metrics"
	"sluice/internal/operator/notify"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/status"
	"sluice/internal/store"
)

// How often -watch looks for events and metrics, and after how long a store that does not answer is lost.
const (
	monitorEvery = 30 * time.Second
	surveyTime   = 10 * time.Minute
)

// monitorFlags say where events and metrics go.
type monitorFlags struct{ hook, command, metrics string }

// A monitor looks at the boxes for those who don't run `sluice status` themselves: it tells events, and writes metrics.
type monitor struct {
	monitorFlags

	notifier notify.Notifier
	looks    int // so far
	failures int // of the last looks, in a row
}

func newMonitorFlags(set *flag.FlagSet) *monitorFlags {
	m := &monitorFlags{}
	set.StringVar(&m.hook, "notify", "", "POST events to this `URL`, as JSON; keep a secret one in "+
		"SLUICE_NOTIFY")
	set.StringVar(&m.command, "exec", "", "run this shell `command` for it, with the JSON on its standard input")
	// Not -metrics: whoever has exported SLUICE_METRICS for `sluice box` must still get a table here.
	set.StringVar(&m.metrics, "fleet-metrics", "",
		"write metrics to this `file`, for the textfile collector of node_exporter")
	return m
}

func (f monitorFlags) notifies() bool { return f.hook != "" || f.command != "" }

// forDeployment returns the monitor of a deployment. Of several, each has its own file: fleet.prom becomes
// fleet-NAME.prom.
func (f monitorFlags) forDeployment(ctx context.Context, name string) *monitor {
	if extension := filepath.Ext(f.metrics); f.metrics != "" && oneOfSeveral(ctx) {
		f.metrics = strings.TrimSuffix(f.metrics, extension) + "-" + name + extension
	}
	return &monitor{monitorFlags: f}
}

// A surveyor looks at a deployment. It returns an error if it can't even say which one that is.
type surveyor func(context.Context) (status.Survey, error)

// surveyor opens the deployment for each look, because the keys that count may change.
func (a *access) surveyor() surveyor {
	notice := tellOnce()
	return func(ctx context.Context) (status.Survey, error) {
		begun := time.Now()
		s, failure := a.read(ctx)
		if failure == nil {
			s.Notice = notice
			return verb.Survey(ctx, s), nil
		}
		home, err := a.home(ctx)
		if err != nil {
			return status.Survey{}, failure
		}
		name := "" // what is no URL of a store may have a secret
		if s, err := store.Open(a.storeURL(home)); err == nil {
			name = s.String()
		}
		return verb.FailedSurvey(home, name, begun, failure)
	}
}

// run looks once, and with watch goes on.
func (m *monitor) run(ctx context.Context, survey surveyor, watch bool) error {
	if err := m.prepare(); err != nil {
		return err
	}
	if !watch {
		return m.look(ctx, survey)
	}
	logged := ""
	return again(ctx, monitorEvery, func() error {
		err := m.look(ctx, survey)
		var deaf *notify.ListenerError
		switch {
		case err == nil:
			logged = ""
		case m.looks == 1, errors.As(err, &deaf), ctx.Err() != nil:
			return err
		case err.Error() != logged: // the store may answer the next time
			logged = err.Error()
			tell(logged)
		}
		program.Ready()
		return nil
	})
}

func (m *monitor) prepare() error {
	if m.hook != "" {
		hook, err := notify.Hook(m.hook)
		if err != nil {
			return err
		}
		m.notifier.Listeners = append(m.notifier.Listeners, hook)
	}
	if m.command != "" {
		m.notifier.Listeners = append(m.notifier.Listeners, notify.Command(m.command))
	}
	if m.metrics != "" {
		return nameable(m.metrics)
	}
	return nil
}

// look takes one survey, and passes it on. That the store is lost is passed on, too, and is an error.
func (m *monitor) look(ctx context.Context, survey surveyor) error {
	m.looks++
	limited, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	s, err := survey(limited)
	if err != nil || ctx.Err() != nil { // a look that somebody has stopped says nothing of the store
		return cmp.Or(err, s.Err, ctx.Err())
	}
	m.failures++
	if s.Err == nil {
		m.failures = 0
	}
	errs := []error{s.Err}
	if m.metrics != "" {
		errs = append(errs, writeMetrics(m.metrics, metrics.Of(s)))
	}
	blip := m.failures == 1 && m.looks > 1 // the next look will show whether it lasts
	if m.notifies() && !blip {
		events, err := m.notifier.Notify(ctx, s)
		for _, e := range events {
			program.Printf("told: %s\n", e.Text)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// writeMetrics replaces a file for the textfile collector of node_exporter, atomically.
func writeMetrics(file string, metrics prometheus.Gatherer) error {
	if err := nameable(file); err != nil {
		return err
	}
	if err := prometheus.WriteToTextfile(file, metrics); err != nil {
		return fmt.Errorf("writing %q: %w", file, cmp.Or(errors.Unwrap(err), err)) // without the temporary name
	}
	return nil
}
