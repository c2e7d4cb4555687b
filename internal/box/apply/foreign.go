package apply

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// elsewhere is where units come from that Sluice did not install (systemd.unit(5), the system's
// unit search path).
var elsewhere = []string{"/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system",
	"/lib/systemd/system"}

// refuseForeign refuses to touch what is not ours: a target path that exists
// and that no set of ours accounts for, or a unit name that comes from
// elsewhere. For what belongs to a component that is to go, the roll waits. The caller holds host.lock.
func (r *roll) refuseForeign(ctx context.Context) error {
	leavers, leaversErr := r.findLeavers() // first: one that ends in between has no claims any more
	others, err := r.claims()
	if err := errors.Join(leaversErr, err); err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	var wait error
	for _, f := range r.target.Manifest.Files {
		target := node.Target(f.Path)
		if target == "" {
			continue
		}
		if other, taken := others[target]; taken {
			i := slices.IndexFunc(leavers, func(l leaver) bool { return l.Name == other })
			if i < 0 {
				return outcome.Refuse(reason.ForeignFile, "%q belongs to component %s", target, other)
			}
			if wait == nil {
				wait = r.replacing(leavers[i], strconv.Quote(target))
			}
			continue
		}
		if old, ours := r.good.Manifest.File(f.Path); ours {
			if err := r.keepDrift(target, old); err != nil {
				return outcome.Defer(reason.IO, "%w", err)
			}
			continue
		}
		if alias, err := os.Readlink(r.State.Root.Join(target)); err == nil && r.good.Manifest.Ships(filepath.Base(alias)) &&
			slices.Contains([]string{"/", string(layout.SystemdUnits)}, path.Join("/", path.Dir(alias))) {
			continue // enabling the good build made it an alias
		}
		if _, err := os.Lstat(r.State.Root.Join(target)); !errors.Is(err, fs.ErrNotExist) && !r.adopts(target) &&
			!r.reclaims(f) {
			return outcome.Refuse(reason.ForeignFile,
				"%q exists, and no build of %s put it there: move it away, or let the first roll take it over with SLUICE_ADOPT, "+
					"in %q", target, r.State.Name, r.State.Path(layout.ComponentConf))
		}
		if name, isUnit := strings.CutPrefix(target, string(layout.SystemdUnits)+"/"); isUnit {
			if err := r.refuseUnit(ctx, name); err != nil {
				return err
			}
		}
	}
	if wait != nil {
		return wait
	}
	return r.awaitPorts(leavers)
}

func (r *roll) refuseUnit(ctx context.Context, name string) error {
	for _, dir := range elsewhere {
		if at := path.Join(dir, name); exists(r.State.Root.Join(at)) && !r.adopts(at) {
			return outcome.Refuse(reason.ForeignFile, "unit %q is there already, as %q", name, at)
		}
	}
	if strings.Contains(name, "@.") {
		return nil // only instances are loaded
	}
	u, err := r.Manager.Unit(ctx, name)
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	if u.LoadState != "not-found" && u.FragmentPath != "" &&
		u.FragmentPath != path.Join(string(layout.SystemdUnits), name) && !r.adopts(u.FragmentPath) {
		return outcome.Refuse(reason.ForeignFile, "unit %q is loaded already, from %q", name, u.FragmentPath)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// claims returns the target paths that the good set, or the open roll, of
// another component accounts for.
func (r *roll) claims() (map[string]contract.Component, error) {
	others, err := r.State.Others()
	if err != nil {
		return nil, err
	}
	out := map[string]contract.Component{}
	for _, other := range others {
		var builds []contract.Build
		if a, ok, err := record.Load[contract.Applied](other, layout.Applied); ok && err == nil {
			builds = append(builds, a.Build)
		}
		if j, ok, err := record.Load[contract.Journal](other, layout.Journal); ok && err == nil {
			if j.Phase == Removed { // its files are gone, and its sets are going
				continue
			}
			builds = append(builds, j.Target)
			if j.Good != nil { // it may come back
				builds = append(builds, *j.Good)
			}
		}
		for _, b := range builds {
			m, _, err := record.Manifest(other.Set(b.Version))
			if err != nil {
				r.report(fmt.Errorf("component %s: %w, ignoring what it claims", other.Name, err))
				continue
			}
			for _, f := range m.Files {
				if target := node.Target(f.Path); target != "" {
					out[target] = other.Name
				}
			}
		}
	}
	return out, nil
}

// keepDrift saves a file of ours that somebody has changed beside itself,
// before it is replaced.
func (r *roll) keepDrift(target string, want contract.File) error {
	at := r.State.Root.Join(target)
	if !exists(at) || node.Holds(at, want) || node.Masked(at) {
		return nil
	}
	aside, err := node.SetAside(r.State.Disk, at)
	r.Log.Warn(fmt.Sprintf("%q was changed on this box; the changed file is kept as %q", target, aside), "component",
		r.State.Name)
	return err
}
