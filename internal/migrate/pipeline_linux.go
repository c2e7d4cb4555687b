package migrate

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/layout"
	"sluice/internal/unit"
)

// An installation is what a pipeline has outside of its own folder. Paths are as the box sees them.
type installation struct {
	units  []string // names of its unit files
	paths  []string // its files, and the links that enable its units
	edited []string // those of its files that have other bytes than any of its sets
}

// installedPipeline looks at the pipeline whose folder is in its place. It goes by manifests, and not by the name
// sluice-*: the unit of a door may be beside them.
func (c *conversion) installedPipeline() installation {
	var found installation
	var intact []string
	sets := c.state(layout.Pipeline).Path(layout.Sets)
	entries, _ := os.ReadDir(sets) // without sets, nothing is installed
	for _, entry := range entries {
		manifest, _, err := record.Manifest(filepath.Join(sets, entry.Name()))
		if err != nil { // it is being copied
			continue
		}
		found.units = append(found.units, manifest.UnitFiles()...)
		for _, file := range manifest.Files {
			target := node.Target(file.Path)
			if target == "" {
				continue
			}
			found.paths = append(found.paths, target)
			if node.Holds(c.Root.Join(target), file) {
				intact = append(intact, target)
			}
		}
	}
	found.edited = slices.DeleteFunc(slices.Clone(found.paths), func(path string) bool {
		return slices.Contains(intact, path) || node.Masked(c.Root.Join(path))
	})
	for _, name := range found.units {
		links, _ := filepath.Glob(filepath.Join(c.Root.Path(layout.SystemdUnits, ""), "*.wants", instances(name)))
		for _, link := range links {
			found.paths = append(found.paths, filepath.Join("/", strings.TrimPrefix(link, c.Root.Join("/"))))
		}
	}
	slices.Sort(found.units)
	slices.Sort(found.paths)
	found.units = slices.Compact(found.units)
	found.paths = slices.Compact(found.paths)
	return found
}

// instances returns the pattern for the units of a unit file.
func instances(file string) string { return strings.Replace(file, "@.", "@*.", 1) }

// running returns the units of some unit files that are not inactive.
func (c *conversion) running(ctx context.Context, files []string) ([]string, error) {
	var all []string
	for _, file := range files {
		units, err := c.Manager.Units(ctx, instances(file), "active", "activating", "reloading", "deactivating")
		if err != nil {
			return nil, err
		}
		all = append(all, units...)
	}
	return all, nil
}

// active returns the units that keep a pipeline going. All others are started by these.
func (c *conversion) active(ctx context.Context, files []string) ([]string, error) {
	units, err := c.running(ctx, files)
	daemons := []string{fetchService, upkeepService, layout.ProbeService}
	return slices.DeleteFunc(units, func(name string) bool {
		return !unit.Armed(name) && !slices.Contains(daemons, name)
	}), err
}

// stop stops the units of some unit files: first those that would start the others again.
func (c *conversion) stop(ctx context.Context, files []string) error {
	for _, list := range []func(context.Context, []string) ([]string, error){c.active, c.running} {
		units, err := list(ctx, files)
		if err != nil {
			return err
		}
		for _, name := range units {
			if err := c.Manager.Stop(ctx, name); err != nil {
				return err
			}
		}
	}
	for _, file := range files {
		failed, err := c.Manager.Units(ctx, instances(file), "failed")
		if err != nil {
			return err
		}
		for _, name := range failed { // the box would count as degraded for a unit that it does not have
			_ = c.Manager.ResetFailed(ctx, name)
		}
	}
	return nil
}
