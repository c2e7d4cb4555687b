package apply

import (
	"context"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// What a box was like before a roll decides what the roll may be blamed for. It
// is in the journal, so that recovery knows it too.

// lookBefore notes which units of the good build are active, and which its owner has
// turned off.
func (r *roll) lookBefore(ctx context.Context) error {
	units := map[string]systemd.Unit{}
	names := r.good.Manifest.UnitFiles()
	restarts := r.good.Manifest.Units.Restart
	for _, d := range r.dependants {
		for _, u := range d.build.Manifest.Units.Restart {
			names, restarts = append(names, u.Unit), append(restarts[:len(restarts):len(restarts)], u)
		}
	}
	for _, name := range names {
		names := []string{name}
		if before, after, template := strings.Cut(name, "@."); template {
			// Of others the instances are nobody's to start: this very program is one.
			if !slices.Contains(r.good.Manifest.Units.Quiesce, name) &&
				!slices.ContainsFunc(restarts, func(u contract.Restart) bool { return u.Unit == name }) {
				continue
			}
			var err error
			if names, err = r.Manager.Units(ctx, before+"@*."+after, "active", "activating", "reloading"); err != nil {
				return err
			}
		}
		for _, name := range names {
			u, err := r.Manager.Unit(ctx, name)
			if err != nil {
				return err
			}
			if units[name] = u; r.wasActive(u) {
				r.journal.WasActive = append(r.journal.WasActive, name)
			}
		}
	}
	r.journal.Off = r.turnedOff(units)
	return ctx.Err()
}

// examine notes in the journal what is wrong with the good build: the services that have failed or hang, the probes
// that fail while its services are up, and the services that a drop-in on this box starts by another program.
func (r *roll) examine(ctx context.Context) error {
	if !r.Manager.Live() {
		return nil
	}
	for _, d := range r.leaning() {
		r.journal.Failing = append(r.journal.Failing, d.failingProbes(ctx)...)
	}
	j, down := r.newJudge(r.good), map[string]systemd.Unit{}
	for _, name := range r.maker().Restarts(r.good, node.Build{}) {
		u, err := r.Manager.Unit(ctx, name)
		if err != nil {
			return err
		}
		if !u.Active() {
			down[name] = u
		}
		if j.started(u) != nil {
			r.journal.Failing = append(r.journal.Failing, name)
		}
	}
	for _, name := range r.maker().EnabledSockets(r.good) { // one that is down explains a probe, as a service does
		u, err := r.Manager.Unit(ctx, name)
		if err != nil {
			return err
		}
		if !u.Active() && !u.Unmet {
			down[name] = u
		}
	}
	r.reviveFailed(ctx)
	off := len(r.turnedOff(down))
	masked := slices.ContainsFunc(r.good.Manifest.Units.Restart, func(s contract.Restart) bool {
		return node.Masked(r.State.Root.Join(node.Target(contract.UnitsFolder + contract.UnitFile(s.Unit))))
	})
	// One that loops may be up just now, and must not get the time of a whole gate to prove that it is not to blame.
	return r.examineProbes(ctx, off < len(down) || len(r.revived()) > 0, off > 0 || masked)
}

// turnedOff are the units of both builds that the owner of the box has masked, or
// disabled although both builds enable them. Those of Sluice itself are kept by heal;
// `sluice hold` is the owner's no for them. A unit that could not be enabled is nobody's
// wish.
func (r *roll) turnedOff(units map[string]systemd.Unit) []string {
	if r.State.Name == layout.Pipeline {
		return nil
	}
	var unarmed []string
	if a := record.Optional[contract.Applied](r.State, layout.Applied); a != nil {
		unarmed = a.Unarmed
	}
	var off []string
	for _, name := range slices.Sorted(maps.Keys(units)) {
		enabled := slices.Contains(r.good.Manifest.Units.Enable, name) &&
			slices.Contains(r.target.Manifest.Units.Enable, name)
		switch units[name].UnitFileState {
		case "disabled":
			if !enabled || slices.Contains(unarmed, name) {
				continue
			}
		case "masked", "masked-runtime":
		default:
			continue
		}
		if r.target.Manifest.Ships(name) {
			off = append(off, name)
		}
	}
	return off
}

// excused reports whether a probe decides nothing: the good build has the same one,
// and it failed before anything changed, while its services were up. What it asks
// for depends on something else on this box. Once it passes, a build is held to it. failed is how it fails now.
func (r *roll) excused(p contract.Probe, failed error) bool {
	if e, known := r.excuses[p.String()]; known && !e.covers(failed) {
		return false
	}
	return slices.Contains(r.journal.Failing, p.String()) &&
		slices.ContainsFunc(r.good.Manifest.Gate.Probes, func(o contract.Probe) bool {
			return o.String() == p.String() && o.Status == p.Status
		})
}

// aside is the reason that is recorded with a build that stays: what of it could
// not be armed, what is off on this box, and which probes decided nothing.
func (r *roll) aside(arming error) reason.Text {
	var all reason.List
	if arming != nil {
		all = append(all, reason.Of(reason.Arm, "%s", arming))
	}
	for _, u := range r.journal.Off {
		all = append(all, reason.Of(reason.Off, "%s is disabled or masked on this box, and stays so", u))
	}
	all = append(all, r.packaged(r.target.Manifest)...)
	for _, at := range r.unread() {
		all = append(all, reason.Of(reason.Unread,
			"this box's %s differs from the release's, and the service reads the release's", at))
	}
	for _, p := range r.journal.Failing {
		unproved := reason.Of(reason.Unproved, "probe %s failed before the roll too, so the gate ignored it", p)
		if r.target.Manifest.Ships(p) {
			unproved = reason.Of(reason.Unproved, "%s is started by another program, as a drop-in on this box says", p)
		}
		all = append(all, unproved)
	}
	return all.Text()
}

// packaged names the units of a build that a package on this box has, too.
func (a *Applier) packaged(m contract.Manifest) reason.List {
	var all reason.List
	for _, name := range m.UnitFiles() {
		for _, dir := range elsewhere {
			at := path.Join(dir, name)
			if !exists(a.State.Root.Join(at)) {
				continue
			}
			if owner := node.PackageOf(a.State.Root, at); owner != "" {
				all = append(all, reason.Of(reason.Package, "%s of package %s is still there. If you remove the package, "+
					"this box keeps its own %[1]s running", name, owner))
			}
			break
		}
	}
	return all
}

// maxOwn is how much of a configuration file is compared, in bytes.
const maxOwn = 1 << 20

// unread are the configuration files of a box that the service has read until it was taken over, and that the release
// has otherwise. Whoever leads this elsewhere by a link learns only that something differs.
func (r *roll) unread() (out []string) {
	if r.good.Manifest.Version != contract.BeforeSluice {
		return nil
	}
	// What a bundle is made of has had its paths changed.
	paths := strings.NewReplacer(layout.Root("/").Path(layout.Current, string(r.State.Name))+"/", "/", "/usr/", "/")
	for _, f := range r.target.Manifest.Files {
		if !strings.HasPrefix(f.Path, "etc/") {
			continue
		}
		own, err := durable.ReadFile(r.State.Root.Join("/"+f.Path), maxOwn)
		if err != nil {
			continue
		}
		its, err := durable.ReadFile(filepath.Join(r.target.Set, filepath.FromSlash(f.Path)), maxOwn)
		if err == nil && paths.Replace(string(own)) != paths.Replace(string(its)) {
			out = append(out, "/"+f.Path)
		}
	}
	return out
}

// unpackaged takes back what aside has said of a package whose unit is gone by now. The caller holds the lock.
func (a *Applier) unpackaged() error {
	last := record.Optional[contract.Result](a.State, layout.Result)
	if last == nil || !last.Reason.List().Has(reason.Package) {
		return nil
	}
	m, _, err := record.Manifest(a.State.Set(last.Version))
	if err != nil {
		return nil // Repair tells of a damaged set
	}
	before := last.Reason.List()
	now := append(before.Without(reason.Package), a.packaged(m)...)
	if len(now) >= len(before) {
		return nil
	}
	last.Reason = now.Text()
	return a.State.Save(layout.Result, *last)
}
