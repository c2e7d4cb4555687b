// Package fetch is the only part of a box that talks to the network all day.
// It reads pointers, downloads what they name, and tells verify by a marker;
// it publishes what root recorded.
//
// It runs as a user that can write incoming/ and nothing else. Taken over, it
// can make the box install exactly what the operator signed for this box's
// channel, or nothing. It decides nothing that root does not decide again.
//
// Every component has a goroutine of its own, which owns all that is known of
// it (component.go). What comes next is decided by decide.Errand.
package fetch

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/store"
)

// requestLimit is how long one small request may take.
const requestLimit = 60 * time.Second

// A Fetcher follows the components of a box.
type Fetcher struct {
	Root   layout.Root
	Disk   *durable.Disk
	Store  store.Store
	Box    config.Box
	Only   contract.Component                 // by hand: look at this component alone; "" for all
	Key    func() (ed25519.PrivateKey, error) // signs heartbeats
	Log    *slog.Logger
	Status func(format string, args ...any)
	Beat   func() // tells a watchdog that all is well

	// Supervised says that systemd runs this fetch, so that upkeep or heal must check the pipeline.
	Supervised bool
	// Salvaged says that Box has only what it takes to report a mistake in box.conf. Watch returns when that is gone.
	Salvaged bool

	began      time.Time // of Watch
	components map[contract.Component]*component
	heart      heart
	uptime     func() time.Duration // nil: record.Uptime. A test has a clock of its own
	witness    witness
	rate       rate
	stirred    chan struct{} // a component has told something new: the box may follow others now; of one
	returns    atomic.Int64  // how often the store was back after a silence
	inspection atomic.Pointer[inspection]
}

// Once looks at every component, reading all pointers anew, brings what they
// promote to verify, and publishes.
func (f *Fetcher) Once(ctx context.Context) error {
	followed, err := f.followed()
	if err != nil {
		return err
	}
	errs := make([]error, len(followed)+1)
	var all sync.WaitGroup
	for i, c := range followed {
		all.Go(func() {
			if err := c.once(ctx); err != nil {
				errs[i] = fmt.Errorf("component %s: %w", c.state.Name, err)
			}
		})
	}
	all.Wait()
	errs[len(followed)] = f.publish(ctx)
	return errors.Join(errs...)
}

// followed returns the components to look at.
func (f *Fetcher) followed() ([]*component, error) {
	names, err := config.Components(f.Root)
	if f.Only != "" {
		names = []contract.Component{f.Only}
	}
	if f.components == nil {
		f.components = map[contract.Component]*component{}
	}
	var out []*component
	for _, name := range names {
		if f.components[name] == nil {
			f.components[name] = f.newComponent(name)
		}
		out = append(out, f.components[name])
	}
	return out, err
}
