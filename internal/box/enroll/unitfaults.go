package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"sluice/internal/box/apply"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// explainTime is how long the manager and the journal may take to explain all units that can't start.
const explainTime = 30 * time.Second

// systemBus is where everybody may ask the manager, on a machine that has a bus.
const systemBus = "/run/dbus/system_bus_socket"

// ExplainUnits adds the services that systemd can't start to what the owner should do. Unlike View, it asks the
// service manager and the journal.
func (v *BoxView) ExplainUnits(ctx context.Context, root layout.Root) {
	isRoot := os.Geteuid() == 0
	if !root.Live() || Leaving(root) || !isRoot && !there(systemBus) {
		return
	}
	manager := &systemd.Live{Bus: !isRoot}
	defer manager.Close()
	for _, fault := range unitFaults(ctx, root, manager) {
		v.Todo = append(v.Todo, "mend: "+fault)
	}
}

// unitFaults explains each service of the running builds that systemd can't start. Without an answer of the manager
// there are none: whoever asks has more to tell.
func unitFaults(ctx context.Context, root layout.Root, manager systemd.Manager) []string {
	ctx, cancel := context.WithTimeout(ctx, explainTime)
	defer cancel()
	down, err := manager.Units(ctx, "*.service", "failed", "auto-restart")
	if err != nil || len(down) == 0 {
		return nil
	}
	slices.Sort(down)
	components, _ := config.Components(root)
	var faults []string
	for _, component := range components {
		manifest, err := runningManifest(record.State{Root: root, Name: component})
		if err != nil {
			continue
		}
		for _, name := range down {
			if !manifest.Ships(name) {
				continue
			}
			if fault := unitFault(ctx, manager, name); fault != "" {
				faults = append(faults, fault)
			}
		}
	}
	return faults
}

func runningManifest(state record.State) (contract.Manifest, error) {
	manifest, _, err := record.Manifest(state.Set(contract.Version(link(state, layout.Current))))
	return manifest, err
}

// unitFault says why systemd can't start a service; "" if that is not what is wrong with it.
func unitFault(ctx context.Context, manager systemd.Manager, name string) string {
	unit, err := manager.Unit(ctx, name)
	if err != nil || !unit.SetupFailed() {
		return ""
	}
	fault := fmt.Sprintf("%s can't start: %s", name, unit.Ended())
	failure := manager.SetupFailure(ctx, unit)
	if why := failure.String(); why != "" {
		fault += ": " + why
	}
	if len(failure.Said) == 0 {
		fault += ". As root, see: journalctl -u " + name
	}
	return fault
}

// fetchCantStart returns why systemd can't start fetch, without which no enrolment ends.
func (e *Enroller) fetchCantStart(ctx context.Context) error {
	if fault := unitFault(ctx, e.Manager, apply.FetchService); fault != "" {
		return errors.New(fault)
	}
	return nil
}

// restartFetch has fetch read anew what it proves itself with. One that could not start is tried again: the cause may
// be gone, and if not, heard tells it.
func (e *Enroller) restartFetch(ctx context.Context) error {
	if e.fetchCantStart(ctx) != nil {
		_ = e.Manager.ResetFailed(ctx, apply.FetchService)
		_, _ = e.Manager.Restart(ctx, []string{apply.FetchService})
		return nil
	}
	// One that is still starting has its copy of the identity, too.
	if fetch, err := e.Manager.Unit(ctx, apply.FetchService); err != nil || !fetch.Wanted() {
		return err
	}
	_ = e.Manager.ResetFailed(ctx, apply.FetchService) // it may have used up its start limit
	jobs, err := e.Manager.Restart(ctx, []string{apply.FetchService})
	if err := systemd.Done("restarting", apply.FetchService, jobs[apply.FetchService], err); err != nil {
		return cmp.Or(e.fetchCantStart(ctx), err)
	}
	return nil
}
