package program

import (
	"context"
	"time"

	"sluice/internal/durable"
	"sluice/internal/record"
)

// State returns root's state of the component to work on.
func (c *Common) State() (record.State, error) {
	name, err := c.Name()
	return record.State{Root: c.Root(), Disk: &durable.Disk{}, Name: name}, err
}

// minRun is how long a run that a path unit started lasts at least. An attacker who
// raises markers without end could otherwise keep the machine busy.
const minRun = time.Second

// Exec turns do into the Exec of a command that a path unit starts for one component.
func (c *Common) Exec(do func(ctx context.Context, state record.State) error) func(context.Context, []string) error {
	return Alone(func(ctx context.Context) error {
		state, err := c.State()
		if err != nil {
			return err
		}
		if Started() {
			defer func(begun time.Time) { time.Sleep(time.Until(begun.Add(minRun))) }(time.Now())
		}
		return do(ctx, state)
	})
}
