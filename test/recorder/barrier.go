package recorder

import (
	"context"
	"slices"

	"sluice/internal/systemd"
)

// Raise is recorded.
func (r *Manager) Raise(_ context.Context, b systemd.Barrier) error {
	if err := r.call("raise", b.Name); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if u := r.unit(b.Name); !u.Wanted() {
		u.ActiveState, u.SubState = "activating", "start"
		r.barrier = b
	}
	return nil
}

// Barred returns the services whose start would wait now.
func (r *Manager) Barred() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.barred()
}

func (r *Manager) barred() []string {
	if u := r.units[r.barrier.Name]; u != nil && u.Wanted() {
		return slices.Concat(r.copying, r.barrier.Services)
	}
	return r.copying
}

// bar has services wait for the program that copies their data.
func (r *Manager) bar(services []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.copying = services
}

// StartByItself lets the program of a service run once, as after a crash or for its timer, unless its start has to
// wait. It is no call and no fault point, and leaves the state of the unit as it is.
func (r *Manager) StartByItself(service string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.barred(), service) {
		return nil
	}
	return r.own(service)
}
