package console

import (
	"context"
	"net/http"

	"sluice/internal/operator/repo"
	"sluice/internal/ui/fleet"
)

// observer returns the one that reads a deployment for all pages, the API and the metrics.
func (c *Console) observer(name string) *fleet.Observer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.observers[name] == nil {
		c.observers[name] = &fleet.Observer{Open: func() (*repo.Repo, error) { return c.Open(name) }}
	}
	return c.observers[name]
}

// reading returns the deployment of a visitor.
func (c *Console) reading(ctx context.Context, who visitor) (*fleet.Reading, error) {
	reading, err := c.observer(who.fleet).Reading(ctx)
	if err != nil {
		return nil, refuse(http.StatusServiceUnavailable, "The store can't be read: %s", err)
	}
	return reading, nil
}

// changed is called when a command may have written something to a deployment, before its user hears of that.
func (c *Console) changed(name string) { c.observer(name).Changed() }
