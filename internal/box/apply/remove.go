package apply

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/backup"
	"sluice/internal/box/graph"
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
	"sluice/internal/unit"
)

// A component that nobody wants on the box any more is taken off it by the walk that undoes a first
// install. What its services own stays.

// Remove takes the component off the box, whoever wants it there. It waits for the component's lock
// until ctx ends, and ends an open roll first.
func (a *Applier) Remove(ctx context.Context) error {
	lock, err := durable.Acquire(ctx, a.State.Path(layout.Lock))
	if err != nil {
		return err
	}
	defer lock.Release()
	if a.State.Open() {
		if err := a.recover(ctx, lock, false); err != nil {
			return err
		}
	}
	if a.State.Removed() {
		return nil
	}
	return a.remove(ctx, lock)
}

// remove is Remove with the component's lock held, and no roll open.
func (a *Applier) remove(ctx context.Context, _ *durable.Lock) error {
	var err error
	if a.conf, err = config.LoadComponent(a.State.Root, a.State.Name); !a.conf.Channel.Valid() {
		a.conf.Channel = "stable" // if applied.json has to be made again, it needs one
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.report(fmt.Errorf("%w, ignoring", err))
	}
	a.revalues = false
	r := &roll{Applier: a, started: time.Now()}
	if r.follows, err = record.Components(a.State.Root); err != nil {
		return err
	}
	build, err := a.good()
	if err == nil && build != nil {
		if r.target = r.read(build); r.target.None() {
			err = fmt.Errorf("the set %s can't be read", build.Version)
		}
	}
	switch {
	case err != nil && !a.Leaving:
		return outcome.Defer(reason.BadGoodSet, "can't tell what %s installed on this box: promote it here once more, "+
			"so that its set is made again: %w", a.State.Name, err)
	case err != nil: // nobody will make it again
		a.report(fmt.Errorf("what %s has put on this box stays there: %w", a.State.Name, err))
	case build != nil:
		if err := r.claimRemoval(ctx, *build); err != nil {
			return err
		}
		return r.takeAway(ctx)
	}
	// Of what was never good here, nothing is outside root's state.
	return errors.Join(a.unwatch(ctx, false), a.State.Disk.Remove(a.State.Path(layout.Result)), a.State.Clear())
}

// claimRemoval opens the journal of a removal. host.lock keeps another component that needs this one
// from opening its own at the same moment.
func (r *roll) claimRemoval(ctx context.Context, b contract.Build) error {
	lock, err := durable.Acquire(ctx, r.State.Path(layout.HostLock))
	if err != nil {
		return err
	}
	defer lock.Release()
	by, err := r.State.NeededBy()
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	if by != "" && !r.Leaving {
		return outcome.Defer(reason.Needs, "%s stays on this box, because %s needs it", r.State.Name, by)
	}
	r.journal = contract.Journal{Schema: contract.One, ID: rand.Text(), Component: r.State.Name, Target: b,
		WasActive: []string{}, StartedAt: contract.At(r.Now()), Worker: record.Worker()}
	if err := r.findBefore(); err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	for _, f := range r.target.Manifest.Files {
		if target := node.Target(f.Path); target != "" {
			if err := r.keepDrift(target, f); err != nil {
				return outcome.Defer(codeOf(err, reason.IO), "%w", err)
			}
		}
	}
	return r.enter(Removing)
}

// findBefore finds what the first roll has taken over from the owner of the box: that comes back,
// unless another component has a file there now.
func (r *roll) findBefore() error {
	m, digest, err := record.Manifest(r.State.Set(contract.BeforeSluice))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	others, err := r.claims()
	if err != nil {
		return err
	}
	for _, f := range m.Files {
		if other, taken := others[node.Target(f.Path)]; taken {
			r.Log.Warn("the files from before Sluice can't be restored", "component", r.State.Name, "file", f.Path,
				"belongs to", other)
			return nil
		}
	}
	r.journal.Good = &contract.Build{Tuple: contract.Tuple{Channel: r.journal.Target.Channel, Version: m.Version},
		ManifestSHA256: digest}
	r.good = r.built(m, r.journal.Good)
	return nil
}

// takeAway removes all that the build has made outside of root's state.
func (r *roll) takeAway(ctx context.Context) error {
	if r.target.None() && !r.Leaving {
		return fmt.Errorf("the set %s of %s can't be read any more, so it is unknown what it installed on this box: remove "+
			"that, and then %q", r.journal.Target.Version, r.State.Name, r.State.Path(layout.Journal))
	}
	r.Log.Warn("removing", "component", r.State.Name, "version", r.journal.Target.Version)
	k := r.maker()
	k.Back = true
	move, walk := k.Graph(r.good, r.target), graph.Walk{Before: r.note}
	err := errors.Join(r.unwatch(ctx, r.boot), graph.Err(append(r.undo(ctx, move, walk), move.Finish(ctx, walk)...)))
	if err == nil {
		err = errors.Join(k.DropWayBack(r.target.Manifest), k.Settle())
	}
	if err == nil && r.Purge {
		err = r.purge(ctx)
	}
	if err != nil {
		return fmt.Errorf("removing %s: %w: the journal stays, and the box tries again", r.State.Name,
			errors.Join(ctx.Err(), err))
	}
	r.journal.Reason = r.stays(k)
	if err := r.enter(Removed); err != nil {
		return err
	}
	return r.forget(ctx)
}

// forget removes root's state of the component, and the journal last.
func (r *roll) forget(ctx context.Context) error {
	if err := r.conclude(outcome.Removed, r.journal.Reason, -1); err != nil {
		return err
	}
	if err := r.State.Clear(); err != nil {
		return err
	}
	if !r.Leaving { // while the journal is there, so that a crash repeats it
		r.wakeOthers()
	}
	if err := r.State.Disk.Remove(r.State.Path(layout.Journal)); err != nil {
		return err
	}
	if r.Leaving || r.boot {
		return nil
	}
	// What it has downloaded, this program may not remove. If heal can't start, it comes within an hour.
	if err := r.Manager.Queue(ctx, fullHealService); err != nil {
		r.report(fmt.Errorf("%w, ignoring", err))
	}
	return nil
}

// unwatch disables the path units of the component, and stops them. At boot, heal stops them later.
func (a *Applier) unwatch(ctx context.Context, boot bool) error {
	var enabled []string
	for _, step := range layout.Steps {
		path := step.PathUnit(string(a.State.Name))
		u, err := a.Manager.Unit(ctx, path)
		if err == nil && u.Wanted() && !boot {
			err = a.Manager.Stop(ctx, path)
		}
		if err != nil {
			return err
		}
		if u.UnitFileState == "enabled" {
			enabled = append(enabled, path)
		}
	}
	if len(enabled) == 0 {
		return nil
	}
	_, err := a.Manager.Disable(ctx, enabled)
	return err
}

// stays says what is left of the component, and whether what was here before it runs again.
func (r *roll) stays(k node.Maker) reason.Text {
	var said []string
	declared, made := Owns(r.State.Root, r.target)
	if left := slices.Concat(declared, made); len(left) > 0 {
		said = append(said, "its data, in "+strings.Join(left, ", "))
	}
	if holders := r.copyHolders(); len(holders) > 0 {
		said = append(said, "copies of its data, in "+strings.Join(holders, ", "))
	}
	for _, at := range slices.Sorted(maps.Keys(k.Left)) {
		said = append(said, k.Left[at])
	}
	for _, name := range r.State.Edits() {
		if len(k.Left) > 0 && r.State.Path(layout.Edited) == filepath.Join(r.State.Path(layout.OptOf), name) {
			continue // it has been named
		}
		said = append(said, "locally changed files, in "+
			filepath.Join(layout.Root("/").Path(layout.OptOf, string(r.State.Name)), name))
	}
	for _, u := range slices.Sorted(maps.Keys(k.Jobs)) {
		if k.Jobs[u] != systemd.JobDone {
			said = append(said, fmt.Sprintf("%s, which was here before, and did not start: %s", u, k.Jobs[u]))
		}
	}
	if len(said) == 0 {
		return ""
	}
	return reason.Of(reason.Kept, "%s", strings.Join(said, "; ")).Text()
}

// Owns returns what the services of a build have on this box: the folders that their units declare,
// and what their temporary files are.
func Owns(root layout.Root, b node.Build) (declared, made []string) {
	for _, f := range b.Manifest.Files {
		data, err := durable.ReadFile(filepath.Join(b.Set, filepath.FromSlash(f.Path)), unit.MaxFile)
		switch {
		case err != nil:
		case strings.HasPrefix(f.Path, contract.UnitsFolder):
			declared = append(declared, unit.Declares(data)...)
		case strings.HasPrefix(f.Path, contract.TmpfilesFolder):
			made = append(made, unit.Makes(data)...)
		}
	}
	there := func(paths []string) []string {
		slices.Sort(paths)
		return slices.DeleteFunc(slices.Compact(paths), func(p string) bool { return !exists(root.Join(p)) })
	}
	return there(declared), there(made)
}

// eraseTime is how long the removal of one folder may take. Somebody may fill it meanwhile.
const eraseTime = 15 * time.Minute

// purge removes the folders that the units have declared, unless another unit on this box declares
// one, too. What can't be removed stays, and the result names it.
func (r *roll) purge(ctx context.Context) error {
	declared, _ := Owns(r.State.Root, r.target)
	others := slices.Collect(maps.Keys(r.declared(func(string) bool { return false })))
	for _, at := range declared {
		if slices.ContainsFunc(others, func(o string) bool { return o == at || strings.HasPrefix(o, at+"/") }) {
			continue
		}
		// With DynamicUser= the folder is below private/, and what the unit declares is a link to it.
		base, name := unit.Base(at)
		private := path.Join(base, "private", name)
		var err error
		for _, at := range []string{backup.Holder(private), private, backup.Holder(at), at} {
			if err == nil {
				err = r.erase(ctx, at)
			}
		}
		if err != nil {
			r.report(fmt.Errorf("%q stays: %w", at, err))
		}
	}
	for _, at := range r.copyHolders() { // of folders that are listed, behind a link, or of an earlier release
		if err := r.erase(ctx, at); err != nil {
			r.report(fmt.Errorf("%q stays: %w", at, err))
		}
	}
	return ctx.Err()
}

// erase removes a folder of a service and all in it, but follows no link on the way there: whoever
// owns a folder above it could otherwise lead root to anything.
func (r *roll) erase(ctx context.Context, at string) error {
	ctx, cancel := context.WithTimeout(ctx, eraseTime)
	defer cancel()
	top, err := intake.OpenFolder(string(r.State.Root))
	if err != nil {
		return err
	}
	defer top.Close()
	parent, err := top.Sub(strings.TrimPrefix(path.Dir(at), "/"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer parent.Close()
	return parent.Erase(ctx, path.Base(at))
}
