// Package selfcheck finds the units of the pipeline that can't start or go on. A program that does not start can't
// say so itself, and fetch, which reports to the operator, may not speak to the service manager.
//
// So upkeep asks the manager, and writes down the answer for fetch (Watch). While upkeep does not run, or has no bus to
// ask on, heal does it (StandIn). If neither does, fetch reports that.
package selfcheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// interval is how often upkeep checks. The file is written each time: its age shows that somebody watches.
const interval = 15 * time.Second

// A Manager is the part of the service manager that a check uses.
type Manager interface {
	Unit(ctx context.Context, name string) (systemd.Unit, error)
	Units(ctx context.Context, pattern string, states ...string) ([]string, error)
	Queue(ctx context.Context, unit string) error
}

// Watch checks the pipeline until ctx ends. It needs no rights.
func Watch(ctx context.Context, root layout.Root, manager Manager, log *slog.Logger) {
	var last record.SelfCheck
	failing := false
	for ctx.Err() == nil {
		next, err := check(ctx, root, manager, last)
		if err == nil {
			last = next
			err = next.Save(root, layout.UpkeepCheck)
		}
		if err != nil && !failing && ctx.Err() == nil {
			// Without the file, systemd starts heal.
			err = errors.Join(err, (&durable.Disk{Scratch: true}).Remove(root.Path(layout.UpkeepCheck, "")))
			log.Warn(fmt.Sprintf("checking the pipeline: %s, ignoring: heal does it", err))
		}
		failing = err != nil
		select {
		case <-ctx.Done():
		case <-time.After(interval):
		}
	}
}

// StandIn checks the pipeline once, as root, and writes down the answer unless upkeep does. It also starts the services
// again that are blocked: nothing else may ask for them, and a fault is over only when a run has succeeded.
func StandIn(ctx context.Context, root layout.Root, manager Manager) error {
	last, _ := record.LoadSelfCheck(root, layout.HealCheck) // without it, faults are confirmed one run later
	next, err := check(ctx, root, manager, last)
	if err != nil {
		return fmt.Errorf("checking the pipeline: %w", err)
	}
	var errs []error
	if _, err := os.Lstat(root.Path(layout.UpkeepCheck, "")); errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, next.Save(root, layout.HealCheck))
	}
	for _, fault := range next.Faults {
		errs = append(errs, retry(ctx, root, manager, fault))
	}
	return errors.Join(errs...)
}

// retry starts a blocked service that has failed and is not about to start.
func retry(ctx context.Context, root layout.Root, manager Manager, fault record.Fault) error {
	if fault.BlockedSince.IsZero() || rolling(root, fault.Component) { // an open roll has a backoff of its own
		return nil
	}
	unit, err := manager.Unit(ctx, fault.Unit)
	if err != nil || unit.Type == "" || unit.LoadState != "loaded" || unit.ActiveState != "failed" || unit.HasJob {
		return err
	}
	return manager.Queue(ctx, fault.Unit)
}

func rolling(root layout.Root, name contract.Component) bool {
	return record.State{Root: root, Name: name}.Open()
}
