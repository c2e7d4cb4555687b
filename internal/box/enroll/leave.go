package enroll

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/apply"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
)

// A Leaver takes a box out of its deployment. It may be cut and repeated: the box is held first, so
// that nothing that went comes back, and the command and /etc/sluice go last.
type Leaver struct {
	Root    layout.Root
	Disk    *durable.Disk
	Manager systemd.Manager
	Log     *slog.Logger
	Status  func(format string, args ...any)
	Purge   bool // the folders that the units of components declare go, too
}

// A Departure is what goes with one component.
type Departure struct {
	Component contract.Component
	Version   contract.Version
	Units     []string // that run from it
	Data      []string // the folders that go with Purge
}

// Label returns the name of this box.
func (l *Leaver) Label() string {
	box, err := config.LoadBox(l.Root)
	if err != nil || box.Check() != nil {
		return "LABEL"
	}
	return box.Label
}

// Plan returns what would go.
func (l *Leaver) Plan() ([]Departure, error) {
	if !there(l.Root.Path(layout.Opt, "")) && !there(l.Root.Path(layout.Etc, "")) {
		return nil, outcome.Config("this machine is not enrolled, so it can't leave")
	}
	names, err := l.components()
	var out []Departure
	for _, name := range names {
		state := record.State{Root: l.Root, Name: name}
		applied := record.Optional[contract.Applied](state, layout.Applied)
		if j := record.Optional[contract.Journal](state, layout.Journal); applied == nil && j != nil {
			applied = &contract.Applied{Build: j.Target} // it is being installed for the first time
		}
		if applied == nil || name == layout.Box { // which is only what is promoted for the box
			continue
		}
		d := Departure{Component: name, Version: applied.Version}
		if m, _, err := record.Manifest(state.Set(applied.Version)); err == nil {
			d.Units = slices.DeleteFunc(m.UnitFiles(), func(u string) bool { return strings.Contains(u, "@.") })
			good, _ := node.New(state, m, applied.Build) // without its values it owns the same
			d.Data, _ = apply.Owns(l.Root, good)
		}
		out = append(out, d)
	}
	return out, err
}

// components returns those that are to be removed, in that order: Sluice's own last.
func (l *Leaver) components() ([]contract.Component, error) {
	names, err := record.Components(l.Root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	names = slices.DeleteFunc(names, func(c contract.Component) bool {
		return record.State{Root: l.Root, Name: c}.Removed()
	})
	for _, last := range []contract.Component{layout.Box, layout.Pipeline} {
		if i := slices.Index(names, last); i >= 0 {
			names = append(slices.Delete(names, i, i+1), last)
		}
	}
	return names, err
}

// stay ends an interrupted leave the other way: all of Sluice runs again, and then nothing says any more that the box
// leaves. What was removed comes back as a first install.
func (e *Enroller) stay(ctx context.Context) error {
	if !Leaving(e.Root) {
		return nil
	}
	kept := filepath.Join(string(layout.Etc), leaving)
	if to, err := os.Readlink(e.Root.Join(command)); err == nil && to == kept {
		if err := e.Disk.Symlink(filepath.Join(string(layout.Opt), string(layout.Pipeline), "current/bin/sluice"),
			e.Root.Join(command)); err != nil {
			return err
		}
	}
	if err := e.applier(layout.Pipeline).Repair(ctx, true); err != nil {
		return err
	}
	return e.Disk.Remove(e.Root.Join(kept))
}

// Run takes the box out. It returns what stays of each component.
func (l *Leaver) Run(ctx context.Context) (stays []string, _ error) {
	if l.Root.Live() && os.Geteuid() != 0 {
		return nil, outcome.Config("leaving changes the whole system: run it as root")
	}
	if err := errors.Join(l.Disk.Mkdir(l.Root.Path(layout.Etc, ""), 0o755), l.keepCommand(),
		l.Disk.WriteFile(l.Root.Path(layout.Hold, ""), nil, 0o644), l.quiet(ctx)); err != nil {
		return nil, fmt.Errorf("%w. What stopped it: %w", ErrLeaving, err)
	}
	for {
		names, err := l.components()
		if err != nil {
			return nil, err
		}
		if len(names) == 0 {
			break
		}
		if err := l.remove(ctx, names); err != nil {
			return nil, fmt.Errorf("%w. What stopped it: %w", ErrLeaving, err)
		}
	}
	stays = l.stays()
	return stays, l.sweep(ctx)
}

// remove removes the first component that no other needs.
func (l *Leaver) remove(ctx context.Context, names []contract.Component) error {
	next := names[0]
	for _, name := range names {
		if by, err := (record.State{Root: l.Root, Name: name}).NeededBy(); err == nil && by == "" {
			next = name
			break
		}
	}
	state := record.State{Root: l.Root, Disk: l.Disk, Name: next}
	if state.Open() {
		l.Log.Info("a roll is open: it ends first", "component", next)
	}
	a := &apply.Applier{State: state, Manager: l.Manager, Log: l.Log, Status: l.Status, Now: time.Now, Leaving: true,
		Purge: l.Purge}
	return a.Remove(ctx)
}

// command is where people on a box find the command: a link into the pipeline's set.
const command = "/usr/local/bin/sluice"

// leaving is where the command is until the box has left. It is there, and may be empty, as long as that is not
// done.
const leaving = "leave"

// ErrLeaving says that a box has begun to leave, and what its owner can do.
var ErrLeaving = errors.New("this box has begun to leave its deployment, and that was interrupted. Until it has " +
	"ended, nothing updates or repairs it. To go on, run 'sluice leave'. To stay, run 'sluice enroll FILE' with the " +
	"deployment file")

// Leaving reports whether a box has begun to leave, and has not ended.
func Leaving(root layout.Root) bool { return there(filepath.Join(root.Path(layout.Etc, ""), leaving)) }

// keepCommand keeps the command at hand when its set goes, so that this can be run again.
func (l *Leaver) keepCommand() error {
	kept := filepath.Join(string(layout.Etc), leaving)
	if to, err := os.Readlink(l.Root.Join(command)); err != nil || !strings.HasPrefix(to, string(layout.Opt)+"/") {
		if Leaving(l.Root) {
			return nil
		}
		return l.Disk.WriteFile(l.Root.Join(kept), nil, 0o644) // the command is somebody's own
	}
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer self.Close()
	if err := l.Disk.CopyFile(l.Root.Join(kept), self, 0o755); err != nil {
		return err
	}
	return l.Disk.Symlink(kept, l.Root.Join(command))
}

// quiet stops what would start a roll or a repair. A roll that runs ends by itself.
func (l *Leaver) quiet(ctx context.Context) error {
	for _, pattern := range []string{"sluice-*.timer", "sluice-*.path", "sluice-heal*.service", "sluice-trial.service",
		"sluice-fetch.service", "sluice-upkeep.service", layout.ProbeService} {
		units, err := l.Manager.Units(ctx, pattern, "active", "activating", "reloading")
		if err != nil {
			return err
		}
		for _, u := range units {
			if err := l.Manager.Stop(ctx, u); err != nil {
				return err
			}
		}
	}
	return nil
}

// stays returns what the removed components have left, a line each.
func (l *Leaver) stays() []string {
	names, _ := record.Components(l.Root)
	var out []string
	for _, name := range names {
		r := record.Optional[contract.Result](record.State{Root: l.Root, Name: name}, layout.Result)
		if r != nil && r.Outcome == outcome.Removed && r.Reason != "" && name != layout.Pipeline { // whose folders go now
			out = append(out, fmt.Sprintf("%s: %s", name, r.Reason))
		}
	}
	for _, name := range Unmanaged(l.Root) {
		out = append(out, fmt.Sprintf("%s: it stays in %s, with its units: no component can have this name", name,
			l.Root.Path(layout.OptOf, name)))
	}
	return out
}

// Unmanaged returns the names of what is installed like a component, under a name that none can have. Sluice's programs
// pass over it, and its services may run from there.
func Unmanaged(root layout.Root) []string {
	var names []string
	links, _ := filepath.Glob(root.Path(layout.Current, "*"))
	for _, link := range links {
		name := filepath.Base(filepath.Dir(link))
		if _, err := contract.Parse[contract.Component](name); err != nil && !strings.HasPrefix(name, ".") {
			names = append(names, name)
		}
	}
	return names
}

// sweep removes Sluice's own folders and files. By now none of its programs is left.
func (l *Leaver) sweep(ctx context.Context) error {
	kept, err := l.edited()
	kept = append(kept, Unmanaged(l.Root)...)
	err = errors.Join(err, l.empty(l.Root.Path(layout.Opt, ""), kept...), l.empty(l.Root.Path(layout.Data, "")))
	for _, dropIn := range layout.DropIns {
		err = errors.Join(err, removeDropIn(l.Disk, l.Root.Path(dropIn, "")))
	}
	for _, run := range []layout.Place{layout.FetchRun, layout.VerifyRun, layout.UpkeepRun, layout.ProbeRun,
		layout.HealRun, layout.IdentityCopies,
		layout.Place(filepath.Dir(string(layout.PointerRun)))} {
		err = errors.Join(err, l.Disk.RemoveTree(l.Root.Path(run, "")))
	}
	failed, uerr := l.Manager.Units(ctx, "sluice-*", "failed")
	for _, u := range failed { // systemd would list them until the next boot
		_ = l.Manager.ResetFailed(ctx, u)
	}
	etc := l.Root.Path(layout.Etc, "")
	if err := errors.Join(err, uerr, l.Manager.Reload(ctx), l.Disk.Only(etc, leaving)); err != nil {
		return err
	}
	if to, err := os.Readlink(l.Root.Join(command)); err == nil && strings.HasPrefix(to, string(layout.Etc)+"/") {
		if err := l.Disk.Remove(l.Root.Join(command)); err != nil {
			return err
		}
	}
	return l.empty(etc)
}

// edited removes all of the components but what somebody has changed there, or had here before Sluice.
// It returns the names of those that have such. Nobody else has a copy.
func (l *Leaver) edited() (names []string, err error) {
	components, _ := record.Components(l.Root)
	for _, name := range components {
		s := record.State{Root: l.Root, Name: name}
		if edits := s.Edits(); len(edits) > 0 && name != layout.Pipeline {
			names = append(names, string(name))
			err = errors.Join(err, l.Disk.Only(s.Path(layout.OptOf), edits...))
		}
	}
	return names, err
}

// empty removes a folder and all in it, except what has one of these names. What the owner of the box has
// put in its place, a link or a mount, stays, and only what is in there goes.
func (l *Leaver) empty(path string, except ...string) error {
	folder, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = l.Disk.Only(folder, except...)
	}
	if err != nil || folder != path || len(except) > 0 {
		return err
	}
	if err := l.Disk.Remove(path); !errors.Is(err, unix.EBUSY) {
		return err
	}
	return nil
}

func there(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
