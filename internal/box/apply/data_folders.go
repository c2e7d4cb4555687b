package apply

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/box/backup"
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

// Which folders hold the data of a build, and who else uses them.

// dataOf returns the folders that a build's manifest and its unit files name.
func dataOf(m contract.Manifest, set string) ([]string, error) {
	folders := slices.Clone(m.Data.Folders)
	for _, name := range m.UnitFiles() {
		data, err := durable.ReadFile(filepath.Join(set, contract.UnitsFolder, name), unit.MaxFile)
		if err != nil {
			return nil, err
		}
		folders = append(folders, unit.State(data)...)
	}
	return folders, nil
}

// owned returns the folders that the services of builds declare, also as the manager resolves them: it knows drop-ins
// and specifiers.
func (a *Applier) owned(ctx context.Context, builds ...node.Build) ([]string, error) {
	var folders, names []string
	for _, b := range builds {
		declared, err := dataOf(b.Manifest, b.Set)
		if err != nil {
			return nil, err
		}
		folders = append(folders, declared...)
		names = slices.Concat(names, b.Manifest.UnitFiles(), b.Manifest.Units.Enable)
		for _, r := range b.Manifest.Units.Restart { // it may be an instance that has never run
			names = append(names, r.Unit)
		}
	}
	for _, at := range a.conf.Adopt {
		names = append(names, path.Base(at))
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if path.Ext(name) != ".service" {
			continue
		}
		resolved, err := a.stateFolders(ctx, name)
		if err != nil {
			return nil, err
		}
		folders = append(folders, resolved...)
	}
	slices.Sort(folders)
	return slices.Compact(folders), nil
}

// stateFolders asks the manager for the folders of a service, or of all instances of a template that it knows. One that
// is at rest counts, because its timer or its socket may start it during the gate.
func (a *Applier) stateFolders(ctx context.Context, service string) ([]string, error) {
	units := []string{service}
	if before, after, template := strings.Cut(service, "@."); template {
		var err error
		units, err = a.Manager.Units(ctx, before+"@*."+after, systemd.AnyState...)
		if err != nil {
			return nil, err
		}
		units = append(units, before+"@"+anyInstance+"."+after)
	}
	var folders []string
	for _, name := range units {
		u, err := a.Manager.Unit(ctx, name)
		if err != nil {
			return nil, err
		}
		folders = append(folders, unit.StateFolders(u.State, u.DynamicUser)...)
	}
	return slices.DeleteFunc(folders, func(at string) bool { return strings.Contains(at, anyInstance) }), nil
}

// anyInstance stands for the instances of a template that are yet to come, such as one for each connection. The manager
// answers for it with the folders that they all share.
const anyInstance = "sluiceanyinstance"

// neededByTarget returns the folders that the target can't go back without. The manager answers by the unit files of
// the good build, so what only these name is left out.
func (r *roll) neededByTarget(ctx context.Context) ([]string, error) {
	needed, err := r.owned(ctx, r.target)
	if err != nil {
		return nil, err
	}
	ofGood, err := dataOf(r.good.Manifest, r.good.Set)
	if err != nil {
		return nil, err
	}
	ofTarget, err := dataOf(r.target.Manifest, r.target.Set)
	return slices.DeleteFunc(needed, func(at string) bool {
		return !slices.Contains(ofTarget, at) && (slices.Contains(ofGood, at) || slices.Contains(ofGood, unit.Twin(at)))
	}), err
}

// isAbsent reports whether a declared folder is known not to be there, with DynamicUser= or without.
func (a *Applier) isAbsent(folder string) bool {
	for _, at := range []string{folder, cmp.Or(unit.Twin(folder), folder)} {
		if _, err := os.Lstat(a.State.Root.Join(at)); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	return true
}

// locate finds declared folders, and makes sure that they are this component's alone. Its error has an outcome.
func (r *roll) locate(declared []string) (backup.Places, error) {
	if len(declared) == 0 {
		return backup.Places{}, nil
	}
	places, err := backup.Locate(r.State.Root, r.State.Disk, declared)
	if err != nil {
		return places, outcome.Defer(reason.OfDisk(err, reason.Data), "%w", err)
	}
	paths := slices.Clone(declared)
	for _, f := range places.Folders {
		paths = append(paths, f.Path())
	}
	return places, r.refuseShared(paths)
}

func overlap(a, b string) bool { return contract.Within(a, b) || contract.Within(b, a) }

// refuseShared refuses folders that another unit or component uses, too: it would lose what it writes. For a component
// that is about to be removed, the roll only waits.
func (r *roll) refuseShared(folders []string) error {
	others, err := r.otherComponents()
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	users := r.declared(func(name string) bool {
		return r.good.Manifest.Ships(name) || r.target.Manifest.Ships(name) ||
			slices.ContainsFunc(r.conf.Adopt, func(at string) bool { return path.Base(at) == name })
	})
	leaving := map[string]contract.Component{}
	for name, m := range others {
		user := "component " + string(name)
		for _, at := range m.Data.Folders {
			users[at] = user
		}
		if config.Gone(r.State.Root, name) {
			for _, user := range append(m.UnitFiles(), user) {
				leaving[user] = name
			}
		}
	}
	for _, at := range slices.Sorted(maps.Keys(users)) {
		aliases := r.aliases(at)
		for _, f := range folders {
			if !slices.ContainsFunc(aliases, func(alias string) bool { return overlap(f, alias) }) {
				continue
			}
			if name, leaves := leaving[users[at]]; leaves {
				return outcome.Defer(reason.Replacing, "%s uses %q, and has to be removed first", name, f)
			}
			return outcome.Refuse(reason.ForeignFile, "%q can't be rolled back with %s, because %s uses it, too: give each a "+
				"folder of its own", f, r.State.Name, users[at])
		}
	}
	return nil
}

// otherComponents returns the good manifests of the other components of the box.
func (a *Applier) otherComponents() (map[contract.Component]contract.Manifest, error) {
	names, err := record.Components(a.State.Root)
	others := map[contract.Component]contract.Manifest{}
	for _, name := range names {
		set := record.State{Root: a.State.Root, Name: name}.Path(layout.Good)
		if m, _, err := record.Manifest(set); err == nil && name != a.State.Name {
			others[name] = m
		}
	}
	return others, err
}

// aliases returns the paths at which a folder of another service may be.
func (a *Applier) aliases(folder string) []string {
	base, name := unit.Base(folder)
	aliases := []string{folder, path.Join(base, "private", name)}
	places, _ := backup.Locate(a.State.Root, nil, []string{folder}) // if it can't be followed, its name has to do
	for _, f := range places.Folders {
		aliases = append(aliases, f.Path())
	}
	return aliases
}

// declared returns the folders that the units on this box declare, except some, and who declares each.
func (a *Applier) declared(except func(unit string) bool) map[string]string {
	out := map[string]string{}
	for _, folder := range unitFolders {
		files, _ := filepath.Glob(a.State.Root.Join(filepath.Join(folder, "*.service")))
		for _, f := range files {
			if data, err := durable.ReadFile(f, unit.MaxFile); err == nil && !except(filepath.Base(f)) {
				for _, at := range unit.Declares(data) {
					out[at] = filepath.Base(f)
				}
			}
		}
	}
	return out
}
