package draft

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/unit"
)

// A unitFile is one of the draft.
type unitFile struct {
	options     unit.Opts
	installable bool
}

func (d *draft) unitFiles() (map[string]unitFile, error) {
	entries, err := os.ReadDir(filepath.Join(d.dir, contract.UnitsFolder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	files := map[string]unitFile{}
	for _, e := range entries {
		data, err := d.read(contract.UnitsFolder + e.Name())
		if err != nil {
			return nil, err
		}
		options, err := unit.Parse(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.Name(), err)
		}
		file := unitFile{options: options}
		for _, directive := range []string{"WantedBy", "RequiredBy", "UpheldBy", "Alias"} {
			file.installable = file.installable || unit.Last(options, "Install", directive) != ""
		}
		files[e.Name()] = file
	}
	return files, nil
}

func (f unitFile) keepsRunning(name string) bool {
	return path.Ext(name) == ".service" && !unit.Oneshot(f.options)
}

func isTemplate(name string) bool { return strings.Contains(name, "@.") }

// enabled returns the units that boxes enable: those that installing the package would, with what they name in Also=.
func (d *draft) enabled(files map[string]unitFile) map[string]bool {
	on := map[string]bool{}
	var enable func(name string)
	enable = func(name string) {
		if _, seen := on[name]; seen {
			return
		}
		on[name] = files[name].installable && !isTemplate(name)
		for _, also := range strings.Fields(strings.Join(unit.Options(files[name].options, "Install", "Also"), " ")) {
			enable(also)
		}
	}
	for name := range files {
		if d.scripts.enables(name) {
			enable(name)
		}
	}
	return on
}

// lists says what boxes do with the units that are in the folder.
func (d *draft) lists() (enable, inert, restart []string, _ error) {
	files, err := d.unitFiles()
	if err != nil {
		return nil, nil, nil, err
	}
	on := d.enabled(files)
	names := slices.Sorted(maps.Keys(files))
	triggered := map[string]bool{}
	for _, name := range names {
		if on[name] {
			triggered[unit.Starts(name, files[name].options)] = true
		}
	}
	// A restart starts what is not running, too. Of a template it only means the instances that run.
	runs := func(name string) bool { return on[name] || triggered[name] || isTemplate(name) }
	var disabled, idle []string
	for _, name := range names {
		target := unit.Starts(name, files[name].options)
		service, shipped := files[target]
		switch {
		case on[name]:
			enable = append(enable, name)
		case shipped && !runs(target) && !unit.Oneshot(service.options):
			d.say("left out: %s, which is not enabled. With it, boxes would have to start %s", name, target)
			if err := os.Remove(filepath.Join(d.dir, contract.UnitsFolder, name)); err != nil {
				return nil, nil, nil, err
			}
			continue
		default:
			inert = append(inert, name)
			if files[name].installable && !runs(name) {
				disabled = append(disabled, name)
			} else if files[name].keepsRunning(name) && !runs(name) {
				idle = append(idle, name)
			}
		}
		if files[name].keepsRunning(name) && runs(name) {
			restart = append(restart, name)
		}
	}
	if len(disabled) > 0 {
		d.say(`the package does not enable %s, and so boxes don't. To have one run, move it from "inert" to "enable" in `+
			`manifest.json, and list a service that keeps running in "restart"`, strings.Join(disabled, ", "))
	}
	if len(idle) > 0 {
		d.say(`nothing enables %s, for lack of WantedBy=. To have one run, add that to its [Install], and list it in `+
			`"enable" and "restart"`, strings.Join(idle, ", "))
	}
	return enable, inert, restart, nil
}
