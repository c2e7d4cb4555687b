package draft

import (
	"cmp"
	"context"
	"debug/elf"
	"encoding/json"
	"errors"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/unit"
)

// folder takes a folder as it is, if it has a program, or as a package would install it.
func (d *draft) folder(ctx context.Context, source string) error {
	for _, installed := range []string{"usr", "etc/systemd", "lib/systemd"} {
		if _, err := os.Stat(filepath.Join(source, installed)); err == nil {
			return d.tree(ctx, source)
		}
	}
	if _, err := os.Stat(filepath.Join(source, contract.ManifestName)); err == nil {
		return outcome.Guide("%q has a %s already: run 'sluice bundle %[1]s'", source, contract.ManifestName)
	}
	program, start, err := d.starts(source)
	const readOnly = "it starts in the folder of its files, where it can't write: " +
		"what it keeps belongs in $STATE_DIRECTORY"
	// A project in another language may have some Python, too.
	if project, is := findPython(source); is && start == "" && !bundle.Begins(filepath.Join(source, program), elf.ELFMAG) {
		defer d.say(readOnly)
		return d.python(ctx, project, program)
	}
	if err != nil {
		return err
	}
	if err := d.each(ctx, source, ".", d.inPlace); err != nil {
		return err
	}
	d.say(readOnly)
	if program != "" {
		return d.finish(ctx, program, d.at(""))
	}
	return errors.Join(d.service(start, d.at("")), d.manifest(ctx, ""))
}

// inPlace leaves each file of a folder where it is.
func (d *draft) inPlace(rel string) string {
	if unit.Misplaced(rel) {
		d.omitted.samples = append(d.omitted.samples, rel)
		return ""
	}
	return rel
}

// library matches the names of shared libraries, which are often executable.
var library = regexp.MustCompile(`\.so(\.[0-9]+)*$`)

// starts returns the program of a folder, or the command line that starts a Node.js application.
func (d *draft) starts(source string) (program, start string, _ error) {
	var found []string
	for _, in := range []string{"", "bin"} {
		entries, _ := os.ReadDir(filepath.Join(source, in))
		for _, e := range entries {
			if at := filepath.Join(source, in, e.Name()); e.Type().IsRegular() && bundle.IsProgram(at) &&
				!library.MatchString(at) {
				if st, err := e.Info(); err == nil && st.Mode()&0o111 != 0 {
					found = append(found, path.Join(in, e.Name()))
				}
			}
		}
	}
	for _, name := range []func(string) string{path.Base, NameOf} {
		if i := slices.IndexFunc(found, func(f string) bool { return name(f) == d.name }); i >= 0 {
			return found[i], "", nil
		}
	}
	if len(found) == 1 {
		return found[0], "", nil
	}
	app := d.application(source, "")
	if app.start == "" && len(app.Dependencies) == 1 { // as `npm install` leaves it
		for name := range app.Dependencies {
			app = d.application(source, path.Join("node_modules", name))
		}
	}
	if app.start != "" {
		d.version = cmp.Or(d.version, inVersion(app.Version))
		d.say("it starts as package.json says, with the /usr/bin/node of the box")
		arguments, plain := d.unitArguments(app.arguments)
		if !plain {
			d.say("a unit has no shell, so it starts without %q: add what it needs to ExecStart=", app.arguments)
		}
		return "", strings.TrimSpace("/usr/bin/node " + d.at(app.start) + " " + arguments), nil
	}
	if jars, _ := filepath.Glob(filepath.Join(source, "*"+jar)); len(jars) == 1 {
		return "", d.java(filepath.Base(jars[0])), nil
	}
	compiled := slices.DeleteFunc(slices.Clone(found), func(f string) bool {
		return !bundle.Begins(filepath.Join(source, f), elf.ELFMAG)
	})
	if len(compiled) == 1 { // beside scripts such as install.sh
		return compiled[0], "", nil
	}
	if len(found) > 1 {
		return "", "", outcome.Guide("%q has several programs (%s): name the one that is the service, with 'sluice bundle "+
			"-from %[1]s %[3]s'", d.request.Source, strings.Join(found, ", "), NameOf(found[0]))
	}
	if native := filepath.Join(source, d.name); bundle.IsForMacOS(native) {
		return "", "", &outcome.UsageError{Err: bundle.ErrForMacOS(d.request.Source)}
	}
	return "", "", outcome.Usage("%q has no program, neither in it nor in bin/: run 'chmod +x' on that of the service, "+
		"or give the folder that has it. A script needs a first line such as #!/usr/bin/python3, too", d.request.Source)
}

// An application is what a package.json says of it.
type application struct {
	Version, Main string
	Scripts       struct{ Start string }
	Dependencies  map[string]string
	start         string // the script that starts it, in the tree; "" if there is none
	arguments     string // of that, for a shell
}

func (d *draft) application(tree, rel string) (app application) {
	data, err := durable.ReadFile(filepath.Join(tree, rel, "package.json"), unit.MaxFile)
	if err != nil || json.Unmarshal(data, &app) != nil {
		return application{}
	}
	line := strings.TrimSpace(strings.TrimPrefix(cmp.Or(app.Scripts.Start, "node "+app.Main), "node "))
	script := strings.Fields(line + " .")[0]
	app.arguments = strings.TrimSpace(strings.TrimPrefix(line, script))
	if script = path.Join(rel, script); script != path.Clean(rel) && exists(filepath.Join(tree, script)) {
		app.start = script
	}
	return app
}
