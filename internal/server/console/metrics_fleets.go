package console

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"sluice/internal/contract"
	fleetmetrics "sluice/internal/operator/metrics"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
)

// scrapeTime is how long a scrape waits for new readings. By default, Prometheus gives up after ten seconds.
const scrapeTime = 3 * time.Second

// gatherFleets returns the metrics of all deployments. What is wrong with one costs no metrics of the others.
func (c *Console) gatherFleets() ([]*dto.MetricFamily, error) {
	ctx, cancel := context.WithTimeout(c.closing, scrapeTime)
	defer cancel()
	names, _ := c.Fleets() // /healthz says why they can't be read
	surveys := make([]status.Survey, len(names))
	var reading sync.WaitGroup
	for i, name := range names {
		reading.Go(func() {
			var err error
			if surveys[i], err = c.survey(ctx, name); err != nil {
				c.Log.Debug("no metrics: "+err.Error(), "deployment", name)
			}
		})
	}
	reading.Wait()
	var all prometheus.Gatherers
	// A machine may have joined a deployment under two names, and a series that is there twice fails a scrape.
	seen := map[contract.DeploymentID]bool{}
	for _, survey := range surveys {
		if survey.Deployment != "" && !seen[survey.Deployment] {
			seen[survey.Deployment] = true
			all = append(all, fleetmetrics.Of(survey))
		}
	}
	return all.Gather()
}

// survey returns the look at a deployment that ends before ctx, or else the one before: so a fleet that always takes
// longer has metrics, too. An error means that not even the deployment's id is known.
func (c *Console) survey(ctx context.Context, name string) (status.Survey, error) {
	began := time.Now()
	observer := c.observer(name)
	reading, failure := observer.Reading(ctx)
	if failure != nil {
		reading, failure = observer.Latest()
	}
	if failure == nil {
		return reading.Survey, nil
	}
	opened, err := c.Open(name)
	if err != nil {
		return status.Survey{}, err
	}
	return verb.FailedSurvey(opened.Home, opened.Store.String(), began, failure)
}
