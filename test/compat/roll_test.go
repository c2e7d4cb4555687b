package compat

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

var components = []contract.Component{layout.Box, layout.Pipeline, notes}

// pathUnits says which program systemd starts at which marker.
var pathUnits = []struct {
	marker  layout.Place
	program string
}{{layout.Fetched, "verify"}, {layout.Requested, "stage"}, {layout.Staged, "apply"}}

// cutFile, in the folder for temporary files, has the probe of notes kill apply.
const cutFile = "cut"

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// settle does for the box what systemd would, until it has reported and has nothing left to do, or until a roll is cut.
func (w *world) settle() {
	w.t.Helper()
	const maxRounds = 10
	for range maxRounds {
		w.onBox("fetch", "once")
		idle := true
		for _, component := range components {
			for _, unit := range pathUnits {
				if !exists(w.place(unit.marker, component)) {
					continue
				}
				idle = false
				c := w.prepareOnBox(unit.program, "-component", string(component))
				if component == notes && unit.program == "apply" && exists(w.path(workFolder, cutFile)) {
					out, _ := c.CombinedOutput()
					w.expect("how apply ended, after "+string(out), c.ProcessState, "signal: killed")
					return
				}
				w.output(c)
			}
		}
		if idle {
			return
		}
	}
	w.t.Fatalf("the box is still busy after %d rounds: %s", maxRounds, w.onBox("sluice", "box"))
}

// A recipe is what a version of notes is packed from.
type recipe struct {
	version  int
	manifest object
	values   object // of the manifest
	probe    object // of the manifest
	service  []string
	files    map[string]string
}

// promote promotes the next version of notes, with all features that command and box have.
func (w *world) promote() {
	w.t.Helper()
	w.sluice("update", "-file", w.pack(), "-yes")
}

// pack returns the bundle of that version.
func (w *world) pack() string {
	w.t.Helper()
	w.version++
	w.used = featuresOf(w.command.release, w.box.release, w.oldest, w.heir)
	r := &recipe{
		version: w.version,
		manifest: object{"component": notes, "version": fmt.Sprint(w.version),
			"platform":        contract.Any, // a stored copy serves on every machine
			"version_command": []string{"bin/notes"},
			"units":           object{"enable": []string{"notes.service"}, "restart": []object{{"unit": "notes.service"}}}},
		values:  object{},
		probe:   object{"exec": []string{"bin/probe"}},
		service: []string{"[Service]", "ExecStart=/bin/sleep infinity"},
		files: map[string]string{
			"bin/notes": fmt.Sprintln("#!/bin/sh\necho notes", w.version),
			"bin/probe": "#!/bin/sh\n! rm \"$TMPDIR/" + cutFile + "\" || kill -9 $PPID\n",
		},
	}
	for _, f := range w.used {
		if f.pack != nil {
			f.pack(r)
		}
	}
	r.manifest["values"] = r.values
	// On a busy machine the probe may run out of time, and has to be asked again.
	r.manifest["gate"] = object{"pass_within": "2m", "soak": "1ms", "probes": []object{r.probe}}
	r.files["units/notes.service"] = strings.Join(append(r.service, "[Install]", "WantedBy=multi-user.target\n"), "\n")

	dir := filepath.Join(workFolder, fmt.Sprint("notes-", w.version))
	w.writeJSON(dir+"/manifest.json", r.manifest)
	for name, text := range r.files {
		mode := fs.FileMode(0o644)
		if filepath.Dir(name) == "bin" {
			mode = 0o755
		}
		w.write(filepath.Join(dir, name), text, mode)
	}
	w.sluice("bundle", w.path(dir), "-o", w.path(dir+".tar.zst"))
	return w.path(dir + ".tar.zst")
}

// advance takes the box to the next version of notes, and sees all features work.
func (w *world) advance() {
	w.t.Helper()
	w.promote()
	for _, f := range w.used {
		if f.use != nil {
			f.use(w)
		}
	}
	w.settle()
	w.migrateData()
	w.expectRunning(w.version)
	w.expectCurrent()
}

// cutRoll leaves the journal of the next version open, with the data as that version has changed it.
func (w *world) cutRoll() {
	w.t.Helper()
	w.promote()
	w.write(filepath.Join(workFolder, cutFile), "", 0o644)
	w.settle()
	w.migrateData()
	w.expect("whether a journal is open", exists(w.place(layout.Journal, notes)), true)
}

func (w *world) linked(p layout.Place, c contract.Component) string {
	w.t.Helper()
	target, err := os.Readlink(w.place(p, c))
	w.must(err)
	return filepath.Base(target)
}

// expectRunning checks that the box rests at a version of notes, with all that was set for it.
func (w *world) expectRunning(version int) {
	w.t.Helper()
	w.expect("the current version", w.linked(layout.Current, notes), version)
	w.expect("the good version", w.linked(layout.Good, notes), version)
	w.expect("whether a journal is open", exists(w.place(layout.Journal, notes)), false)
	// A box sets a record aside that it can't read, and goes on without it.
	w.expect("the list of damaged records", w.glob(boxFolder, string(layout.Opt), "*/*.damaged-*"), []string{})
	for _, f := range w.used {
		f.check(w, version)
	}
}

// expectCurrent checks that the command can read the box's heartbeat, and finds nothing wrong.
func (w *world) expectCurrent() {
	w.t.Helper()
	type row struct{ Label, Component, Running, State, Reason string }
	var want []row
	for _, c := range []contract.Component{layout.Box, notes, layout.Pipeline} {
		want = append(want, row{label, string(c), w.linked(layout.Current, c), "current", ""})
	}
	w.expect("the status", decode[struct{ Boxes []row }](w, w.sluice("status", "-json")).Boxes, want)
}
