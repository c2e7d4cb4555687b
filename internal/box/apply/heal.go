package apply

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/intake"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// Folders puts right every folder of the components that this box follows: any
// that is missing or has another mode or owner keeps the box from being updated
// for ever. fetch is started again if the folder that its sandbox may write to is
// a new one: it still sees the old.
func Folders(ctx context.Context, root layout.Root, manager systemd.Manager, log *slog.Logger) error {
	names, err := config.Components(root)
	errs := []error{err}
	for _, name := range names {
		for _, row := range layout.Folders() {
			wrong, err := intake.Mend(root, row, string(name))
			if err != nil {
				errs = append(errs, fmt.Errorf("repairing %q: %w", root.Path(row.Place, string(name)), err))
			}
			if wrong == "" {
				continue
			}
			log.Warn("repaired a folder", "folder", root.Path(row.Place, string(name)), "was", wrong)
			if row.Place == layout.Data {
				errs = append(errs, Restart(ctx, manager, FetchService))
			}
			for _, step := range layout.Steps { // its path unit may still watch the old folder: see rearm
				if filepath.Dir(string(step.Marker)) == string(row.Place) {
					errs = append(errs, Restart(ctx, manager, step.PathUnit(string(name))))
				}
			}
		}
	}
	return errors.Join(errs...)
}

// Restart restarts a unit that is up.
func Restart(ctx context.Context, manager systemd.Manager, unit string) error {
	u, err := manager.Unit(ctx, unit)
	if err != nil || !u.Active() {
		return err
	}
	_ = manager.ResetFailed(ctx, unit) // one that has used up its start limit would be stopped, and not started
	jobs, err := manager.Restart(ctx, []string{unit})
	return systemd.Done("restarting", unit, jobs[unit], err)
}

// healWait is how long Heal waits for a lock, unless it is urgent.
const healWait = 10 * time.Second

// Heal puts right what nothing else would: path units that the manager gave
// up on, and a roll that nobody is at work on. Unless it is urgent it also takes
// its time for what killed runs left, for a self-update that does not prove
// itself, and has Repair look. It restarts no service of a component. It waits for a lock no
// longer than a look of Repair's takes: whoever holds it longer is at work.
func (a *Applier) Heal(ctx context.Context, urgent bool) error {
	if !urgent && a.State.Name == layout.Pipeline {
		// If a broken pipeline has failed it, its conditions skip it from then on, and a skipped unit stays failed. With a
		// cause that lasts it fails again.
		_ = a.Manager.ResetFailed(ctx, healService) // says nothing if it is not loaded
	}
	revisited := a.revisit(!urgent)
	wait := healWait
	if urgent {
		wait = 0
	}
	locks, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	lock, err := durable.Acquire(locks, a.State.Path(layout.Lock))
	if errors.Is(err, durable.ErrBusy) {
		return revisited
	}
	if err != nil {
		return err
	}
	defer lock.Release()
	if _, err := config.LoadComponent(a.State.Root, a.State.Name); errors.Is(err, fs.ErrNotExist) && !a.State.Open() &&
		a.State.Removed() {
		return a.sweep(ctx)
	}
	errs := []error{revisited, a.rearm(ctx)}
	putBack := false
	if !urgent {
		putBack, err = a.review(ctx)
		errs = append(errs, err)
	}
	open := a.State.Open()
	lock.Release()
	switch {
	case open && putBack:
		errs = append(errs, a.recoverFromPrior(ctx))
	case open:
		errs = append(errs, a.resume(ctx))
	case config.Gone(a.State.Root, a.State.Name) &&
		config.MayRoll(a.State.Root, a.State.Name, false, a.Now()) == nil:
		errs = append(errs, a.Manager.Queue(ctx, fmt.Sprintf("sluice-apply@%s.service", a.State.Name)))
	}
	return errors.Join(errs...)
}

// sweep removes what apply could not remove of a component that is gone: what it has downloaded, and
// what a cut has left. The caller holds the lock.
func (a *Applier) sweep(ctx context.Context) error {
	_, err := intake.Take(a.State.Root, layout.UpkeepRun, layout.LookMark, string(a.State.Name))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, a.unwatch(ctx, false), a.pruneData(ctx), a.State.Clear(),
		a.State.Disk.RemoveTree(a.State.Path(layout.DataOf)))
}

// review is the part of Heal that takes its time. The caller holds the lock.
func (a *Applier) review(ctx context.Context) (putBack bool, _ error) {
	// What a killed apply ran is nobody's any more.
	runs, err := a.Manager.Units(ctx, systemd.RunPattern, "failed")
	errs := []error{err}
	for _, u := range runs {
		if !systemd.Awaited(u) { // by the apply of another component
			errs = append(errs, a.Manager.ResetFailed(ctx, u))
		}
	}
	if !a.State.Open() {
		if conf, cerr := config.LoadComponent(a.State.Root, a.State.Name); cerr == nil { // it is followed
			a.conf = conf
			_, err = a.good() // a damaged applied.json is made again
			errs = append(errs, err)
		}
		if a.State.Name == layout.Pipeline {
			putBack, err = a.tryOn(ctx)
			errs = append(errs, err)
		}
	}
	if !a.State.Open() {
		errs = append(errs, a.tidy(), a.pruneData(ctx), a.goodLink(), a.forgive(ctx), a.ask(ctx), a.remind())
	}
	return putBack, errors.Join(errs...)
}

// forgive has the manager forget a failed roll whose release is not wanted any more: then no apply
// runs that would end well, and the box would count as degraded until the next release.
func (a *Applier) forgive(ctx context.Context) error {
	last := record.Optional[contract.Result](a.State, layout.Result)
	if last == nil || last.Outcome != outcome.Applied && last.Outcome != outcome.Noted {
		return nil
	}
	failed, err := a.Manager.Units(ctx, fmt.Sprintf("sluice-apply@%s.service", a.State.Name), "failed")
	errs := []error{err}
	for _, u := range failed {
		errs = append(errs, a.Manager.ResetFailed(ctx, u))
	}
	return errors.Join(errs...)
}

// resume starts the recovery of a roll that nobody is at work on. It is tried for
// as long as the roll is open, but ever more seldom: a try restarts services. The
// roll may have been cut by hand, or lost its recovery at boot to a disk that
// could not be written yet.
func (a *Applier) resume(ctx context.Context) error {
	unit := fmt.Sprintf("sluice-recover@%s.service", a.State.Name)
	u, err := a.Manager.Unit(ctx, unit)
	if err != nil || u.Wanted() {
		return err
	}
	tries := 0
	if j := record.Optional[contract.Journal](a.State, layout.Journal); j != nil {
		tries = j.Tries
	}
	if tries > 0 && systemd.Since(u.Left) < decide.Backoff(tries) {
		return nil
	}
	a.Log.Warn("a roll is open and no process is working on it: starting its recovery", "component", a.State.Name,
		"tries", tries)
	return a.Manager.Queue(ctx, unit)
}

// rearm starts the path units that should watch and do not: the box may follow the component since
// a moment ago. A failed one never comes back by itself: its service has to be reset first.
func (a *Applier) rearm(ctx context.Context) error {
	if _, err := config.LoadComponent(a.State.Root, a.State.Name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var errs []error
	for _, step := range layout.Steps {
		path := step.PathUnit(string(a.State.Name))
		u, err := a.Manager.Unit(ctx, path)
		if err != nil {
			return err
		}
		if u.LoadState == "not-found" {
			continue
		}
		if u.UnitFileState != "enabled" {
			changed, err := a.Manager.Enable(ctx, []string{path})
			if err == nil && changed { // new links are dependencies that the manager has to read
				err = a.Manager.Reload(ctx)
			}
			errs = append(errs, err)
		}
		// A folder that is removed while a service has a file open below it sends no IN_DELETE_SELF until that is closed.
		// The path unit then watches a folder that is gone, and never sees the marker in the new one.
		if u.SubState == "waiting" && exists(a.State.Path(step.Marker)) {
			a.Log.Warn("a path unit does not see its marker: restarting it", "component", a.State.Name, "unit", path)
			errs = append(errs, Restart(ctx, a.Manager, path))
		}
		if u.Active() {
			continue
		}
		a.Log.Warn("a path unit is not watching: starting it", "component", a.State.Name, "unit", path,
			"state", u.ActiveState)
		// says nothing if it is not loaded
		_ = a.Manager.ResetFailed(ctx, step.Service(string(a.State.Name)))
		_ = a.Manager.ResetFailed(ctx, path)
		errs = append(errs, a.Manager.Start(ctx, path))
	}
	if a.State.Name == layout.Pipeline {
		u, err := a.Manager.Unit(ctx, bootService)
		if err == nil && u.LoadState == "loaded" && u.UnitFileState != "enabled" {
			a.Log.Warn("recovery at boot is not enabled: enabling it", "unit", bootService, "state", u.UnitFileState)
			_, err = a.Manager.Enable(ctx, []string{bootService})
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// revisit has apply look again if values have changed since it did. It needs no lock: whoever holds it
// may have read the old ones.
func (a *Applier) revisit(retry bool) error {
	if due, _ := a.State.Revisit(a.Now(), retry); !due {
		return nil
	}
	return intake.Raise(a.State.Path(layout.Staged))
}

// ask has the box compared with the good build: that needs more rights than heal has.
func (a *Applier) ask(ctx context.Context) error {
	unit := fmt.Sprintf("sluice-repair@%s.service", a.State.Name)
	u, err := a.Manager.Unit(ctx, unit)
	if err != nil || u.LoadState == "not-found" {
		return err
	}
	return a.Manager.Queue(ctx, unit)
}

// remind has apply look again at what is staged, if that may roll now. As soon as it may, fetch asks
// for it; but fetch may be dead, or can't reach the store.
func (a *Applier) remind() error {
	staged := record.Optional[contract.Staged](a.State, layout.StagedRecord)
	if staged == nil || config.MayRoll(a.State.Root, a.State.Name, staged.Urgent, a.Now()) != nil {
		return nil
	}
	// A release that needs the store would use up its tries during an outage. fetch asks for it when the store is back.
	last := record.Optional[contract.Result](a.State, layout.Result)
	if last != nil && last.Tuple.Equal(staged.Tuple) && last.Outcome == outcome.RolledBack &&
		last.Reason.Code() == reason.Store {
		return nil
	}
	if why, err := a.outdated(staged); why != "" || err != nil { // apply has told of it
		return nil
	}
	return intake.Raise(a.State.Path(layout.Staged))
}

// goodLink has the link good follow applied.json.
func (a *Applier) goodLink() error {
	applied, ok, err := record.LoadOrQuarantine[contract.Applied](a.State, layout.Applied, a.report)
	if err != nil || !ok {
		return err
	}
	if _, _, err := record.Manifest(a.State.Set(applied.Version)); err != nil {
		return nil // Repair tells of it
	}
	return a.State.Disk.Symlink(filepath.Join("sets", string(applied.Version)), a.State.Path(layout.Good))
}

// tidy removes what killed runs left among root's files of the component. The
// caller holds the lock, so that none of it is in use.
func (a *Applier) tidy() error {
	base := a.State.Path(layout.OptOf)
	entries, err := os.ReadDir(base)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") && strings.HasSuffix(e.Name(), durable.TempSuffix) {
			errs = append(errs, a.State.Disk.Remove(filepath.Join(base, e.Name())))
		}
	}
	// Cut before its journal was open, a roll leaves what it kept for going back.
	errs = append(errs, a.State.Disk.Remove(a.State.Path(layout.Reserve)))
	// An older pipeline that has recovered a roll does not know this file.
	errs = append(errs, a.State.Disk.Remove(a.State.Path(layout.SpareJournal)))
	back := contract.BeforeSluice // a first roll's way
	if applied := record.Optional[contract.Applied](a.State, layout.Applied); applied != nil {
		back = applied.Version
	}
	if m, _, err := record.Manifest(a.State.Set(back)); err == nil {
		errs = append(errs, node.Maker{State: a.State}.DropWayBack(m))
	}
	sets, err := os.ReadDir(a.State.Path(layout.Sets))
	if err != nil {
		return err
	}
	for _, e := range sets {
		if strings.HasPrefix(e.Name(), ".") { // being built, or being removed
			errs = append(errs, a.State.Disk.RemoveTree(filepath.Join(a.State.Path(layout.Sets), e.Name())))
		}
	}
	return errors.Join(errs...)
}
