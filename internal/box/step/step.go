// Package step runs a program of the pipeline for one component, as its path unit starts it.
package step

import (
	"context"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/durable"
	"sluice/internal/program"
)

// State returns root's state of the component to work on.
func State(c *program.Common) (record.State, error) {
	name, err := c.Name()
	return record.State{Root: c.Root(), Disk: &durable.Disk{}, Name: name}, err
}

// minRun is how long a run that a path unit started lasts at least. An attacker who
// raises markers without end could otherwise keep the machine busy.
const minRun = time.Second

// Exec turns do into the Exec of a command that a path unit starts for one component.
func Exec(c *program.Common, do func(context.Context, record.State) error) func(context.Context, []string) error {
	return program.Alone(func(ctx context.Context) error {
		state, err := State(c)
		if err != nil {
			return err
		}
		if program.Started() {
			defer func(begun time.Time) { time.Sleep(time.Until(begun.Add(minRun))) }(time.Now())
		}
		return do(ctx, state)
	})
}
