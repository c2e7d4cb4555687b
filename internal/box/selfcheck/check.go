package selfcheck

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// confirmAfter is how long a unit must stay blocked to be reported. Until then it may be between a stop and a start.
const confirmAfter = 10 * time.Second

// A role says which states of a unit are faults.
type role int

const (
	resident role = iota // a daemon, path unit or timer, which is always active
	carrier              // a service that carries a promote: fetch asks again, and knows whether it gets an answer
	restorer             // recover and heal, whose own errors are reported with the roll or as drift
	repairer             // repair, which fails only if it can't write down what it has seen
)

// A member is one unit of the pipeline.
type member struct {
	component contract.Component
	unit      string
	role      role
	backoff   string // the unit that delays its next start; "" if no path unit starts it
}

// members lists the units of the pipeline. fetch is not among them: its heartbeat speaks for it.
func members(root layout.Root) []member {
	all := []member{
		{component: layout.Pipeline, unit: "sluice-upkeep.service", role: resident},
		{component: layout.Pipeline, unit: layout.ProbeService, role: resident},
		{component: layout.Pipeline, unit: "sluice-heal.service", role: restorer},
		{component: layout.Pipeline, unit: "sluice-heal-urgent.service", role: restorer},
		{component: layout.Pipeline, unit: "sluice-heal.timer", role: resident},
		{component: layout.Pipeline, unit: "sluice-heal-urgent.timer", role: resident},
	}
	followed, _ := config.Components(root) // fetch reports a wrong configuration
	gone, _ := record.Gone(root)
	for _, name := range slices.Concat(followed, gone) {
		state := record.State{Root: root, Name: name}
		isFollowed := slices.Contains(followed, name)
		if _, err := os.Stat(state.Path(layout.OptOf)); err != nil || !isFollowed && state.Removed() {
			continue // heal has yet to set it up, or nothing is left to do
		}
		for _, step := range layout.Steps {
			service := member{name, step.Service(string(name)), carrier, step.Backoff(string(name))}
			if step.Marker == layout.LookMark {
				service.role = repairer
			}
			all = append(all, service)
			if isFollowed {
				all = append(all, member{component: name, unit: step.PathUnit(string(name)), role: resident})
			}
		}
		all = append(all,
			member{component: name, unit: fmt.Sprintf("sluice-pointer@%s.service", name), role: carrier},
			member{component: name, unit: fmt.Sprintf("sluice-recover@%s.service", name), role: restorer})
	}
	return all
}

// check asks the manager for the faults of the pipeline. On a sound box that takes two calls, however many components
// it has: the properties of a unit cost milliseconds, so it asks only for those of suspects.
func check(ctx context.Context, root layout.Root, manager Manager, last record.SelfCheck) (record.SelfCheck, error) {
	const pattern = "sluice-*"
	bad, err := manager.Units(ctx, pattern, "failed", "auto-restart", "masked", "not-found", "bad-setting", "error")
	if err != nil {
		return record.SelfCheck{}, err
	}
	up, err := manager.Units(ctx, pattern, "active", "activating")
	if err != nil {
		return record.SelfCheck{}, err
	}
	next := record.SelfCheck{At: time.Now()}
	earlier := map[string]record.Fault{}
	if last.Valid(next.At) {
		for _, fault := range last.Faults {
			earlier[fault.Unit] = fault
		}
	}
	// A run that defers counts as a success with the manager. It matters only while fetch waits in vain.
	_, err = os.Lstat(root.Path(layout.Stuck, ""))
	stuck := err == nil
	// These rolls start the units of the pipeline, with a daemon-reload for each, which takes long on a busy box. If one
	// of them does not end, that is reported by itself.
	settingUp := rolling(root, layout.Box) || rolling(root, layout.Pipeline)
	for _, m := range members(root) {
		before, wasFaulty := earlier[m.unit]
		suspect := wasFaulty || slices.Contains(bad, m.unit) ||
			m.role == resident && !slices.Contains(up, m.unit) && !settingUp || m.role == carrier && stuck
		if !suspect {
			continue
		}
		unit, err := manager.Unit(ctx, m.unit)
		if err != nil {
			return record.SelfCheck{}, err
		}
		found := diagnose(m.role, unit, slices.Contains(up, m.backoff))
		switch {
		case found.text != "":
			next.Faults = append(next.Faults, m.fault(found, unit, before, next.At))
		case wasFaulty && retrying(unit, before):
			before.Retry = unit.InvocationID
			next.Faults = append(next.Faults, before)
		}
	}
	return next, nil
}

// fault records a diagnosis. before is what the last check has found of the unit.
func (m member) fault(found diagnosis, unit systemd.Unit, before record.Fault, now time.Time) record.Fault {
	fault := record.Fault{Component: m.component, Unit: m.unit, Text: found.text}
	if unit.Began != 0 {
		fault.Started = time.UnixMicro(int64(unit.Began))
	}
	if found.blocked {
		fault.BlockedSince = before.BlockedSince
		if fault.BlockedSince.IsZero() {
			fault.BlockedSince = now
		}
		fault.Confirmed = before.Confirmed || now.Sub(fault.BlockedSince) >= confirmAfter
	}
	return fault
}

// retrying reports whether a service has started again since the last check. Its fault stands until that run ends or
// outlasts a check: a service that fails at once each time is running now and then, too.
func retrying(unit systemd.Unit, before record.Fault) bool {
	return unit.Type != "" && unit.Wanted() && unit.InvocationID != before.Retry
}
