package probe

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"sluice/internal/systemd"
)

// Strikes is how often a probe fails in a row until that is a fault.
const Strikes = 3

// Fault says that a probe has failed so often, and how it did the last time.
func Fault(last error) error {
	return fmt.Errorf("the probe has failed %d times in a row: %w", Strikes, last)
}

// A Cause says why a probe fails.
type Cause int

// The causes.
const (
	Hung     Cause = iota // its services run, and have had their time to start
	Starting              // one of them has not had that time yet
	Stopped               // the service does not run. Whether it should is for its own node to say
)

// Running says which services of a target run.
type Running struct {
	Units  []string // that do, with the instances of templates
	Absent []string // the services that don't
}

// None reports whether there are services, and none of them runs.
func (r Running) None() bool { return len(r.Units) == 0 && len(r.Absent) > 0 }

// Running asks the manager. It loads no unit, and costs much less than the properties of one.
func (t Target) Running(ctx context.Context, manager systemd.Manager) (Running, error) {
	var running Running
	if !manager.Live() {
		return running, nil
	}
	for _, service := range t.Services {
		pattern := strings.Replace(service, "@.", "@*.", 1)
		units, err := manager.Units(ctx, pattern, "active", "reloading", "activating", "deactivating")
		if err != nil {
			return Running{}, err
		}
		if len(units) == 0 {
			running.Absent = append(running.Absent, service)
		}
		running.Units = append(running.Units, units...)
	}
	return running, nil
}

// Evidence is what is known of when a probe has passed.
type Evidence struct {
	Age    time.Duration // since it last did
	Absent []string      // services whose absence explains no failure, such as those that it has passed without
}

// GateEvidence is that of a gate that a build has passed at a time. A clock that was set back leaves none.
func GateEvidence(passed time.Time) Evidence {
	if age := time.Since(passed); age >= 0 {
		return Evidence{Age: age}
	}
	return Evidence{Age: math.MaxInt64}
}

// Explain says why a probe fails while these services run.
func (t Target) Explain(ctx context.Context, manager systemd.Manager, running Running, known Evidence) (Cause, error) {
	mayAnswer := func(service string) bool { return !slices.Contains(known.Absent, service) }
	if running.None() || slices.ContainsFunc(running.Absent, mayAnswer) {
		return Stopped, nil
	}
	for _, name := range running.Units {
		u, err := manager.Unit(ctx, name)
		if err != nil {
			return Hung, err
		}
		// A service that has answered since it started has no more time to come up.
		if !u.Active() || systemd.Since(u.ActiveEnter) < min(t.passWithin, known.Age) {
			return Starting, nil
		}
	}
	return Hung, nil
}
