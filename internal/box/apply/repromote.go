package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// A promote of the release that a box runs is usually noted by stage. But it is also what a rollback comes to on a box
// that has gone back by itself, and what an operator tries whose service is dead or whose values wait for a window.
// Then stage leaves it to apply.

// errAllUp ends a roll that only restarts, before it has begun.
var errAllUp = errors.New("no service has failed")

// endRepromote ends such a promote, once the values have had their turn. If services have failed or hang, it is a roll
// from the good build to itself. That is a repair: a hold stops it, and a window does not.
func (a *Applier) endRepromote(ctx context.Context, lock *durable.Lock) error {
	staged := a.State.Repromoted()
	applied := record.Optional[contract.Applied](a.State, layout.Applied)
	if staged == nil || applied == nil || a.State.Open() {
		return nil
	}
	a.revalues = false
	a.withData = nil
	b := staged.Build
	b.Values = applied.Values
	if a.State.Name == layout.Box { // it is urgent now, and so are the values that it has for others
		a.wakeOthers()
	}
	if a.State.Name == layout.Box || config.Held(a.State.Root, a.State.Name, a.Now()) {
		return a.finish(b, outcome.Noted, "", "", time.Now(), -1)
	}
	r := &roll{Applier: a, started: time.Now(), onlyRestarts: true}
	return r.run(ctx, lock, b)
}

// giveUp ends a roll that only restarts and has not brought the services up. There is no other build to go back to, and
// no result is to outlast the trouble: the heartbeat tells of the services for as long as they are down.
func (r *roll) giveUp(why error) error {
	r.report(fmt.Errorf("restarting the failed services did not help: %w", why))
	if err := r.maker().Settle(); err != nil {
		return err
	}
	if err := r.conclude(outcome.Noted, "", -1); err != nil {
		return err
	}
	return r.close(r.old())
}
