package draft

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/unit"
)

// manifest writes the manifest of the units that are there. program is the one that is asked for the version;
// "" if there is none.
func (d *draft) manifest(ctx context.Context, program string) error {
	list := func(names []string) string {
		data, _ := json.Marshal(names)
		return strings.ReplaceAll(string(data), `","`, `", "`)
	}
	var lines []string
	add := func(name, value string) { lines = append(lines, fmt.Sprintf("  %q: %s", name, value)) }
	d.platform = cmp.Or(bundle.PlatformOf(filepath.Join(d.dir, filepath.FromSlash(program))), d.platform)
	found := d.findVersion(ctx, program)
	command, text := found.command, found.text
	if command == nil && hasFiles(filepath.Join(d.dir, "bin")) {
		command, text = []string{"bin/version"}, d.name // which stays the same in each release
		if exists(filepath.Join(d.dir, command[0])) {   // the source's own
			command[0] = "bin/version-of-bundle"
		}
		if err := d.write(strings.NewReader("#!/bin/sh\necho "+text+"\n"), command[0], 0o755); err != nil {
			return err
		}
		d.say("no program told its version, so boxes can't compare it with that in manifest.json: %s only says %s",
			command[0], text)
	}
	add("component", fmt.Sprintf("%q", d.name))
	add("version", fmt.Sprintf("%q", found.version))
	if d.platform != d.host {
		add("platform", fmt.Sprintf("%q", d.platform))
	}
	if command != nil {
		add("version_command", list(command))
	}
	if text != "" {
		add("version_text", fmt.Sprintf("%q", text))
	}
	enable, inert, restart, err := d.lists()
	if err != nil {
		return err
	}
	var units []string
	for i, names := range [][]string{enable, inert} {
		if len(names) > 0 {
			units = append(units, fmt.Sprintf("    %q: %s", []string{"enable", "inert"}[i], list(names)))
		}
	}
	if len(restart) > 0 {
		units = append(units, `    "restart": [{"unit": "`+strings.Join(restart, `"}, {"unit": "`)+`"}]`)
	}
	if ready, err := d.ready(restart); err != nil {
		return err
	} else if !ready && !strings.Contains(d.start, portValue) {
		d.say(`a release counts as good if its process stays up. If it listens, have boxes ask its port, in manifest.json: ` +
			`"gate": {"probes": [{"tcp": "127.0.0.1:8080"}]}`)
	}
	if err := d.suggestReload(restart); err != nil {
		return err
	}
	if len(units) > 0 {
		add("units", "{\n"+strings.Join(units, ",\n")+"\n  }")
	}
	if strings.Contains(d.start, portValue) {
		add("values", d.listening())
		// Python compiles all modules at each start, since nothing may write to a release. A small box takes long for it.
		add("gate", `{"pass_within": "1m", "probes": [{"tcp": "127.0.0.1:`+portValue+`"}]}`)
	}
	return d.write(strings.NewReader("{\n"+strings.Join(lines, ",\n")+"\n}\n"), contract.ManifestName, 0o644)
}

// listening returns the values of a server that its command line tells where to listen.
func (d *draft) listening() string {
	port := cmp.Or(d.defaults["PORT"], "8000")
	values := `    "PORT": {"default": "` + port + `", "pattern": "[0-9]{1,5}"}`
	if strings.Contains(d.start, addressValue) {
		values += ",\n" + `    "ADDRESS": {"default": "127.0.0.1", "pattern": "127[.]0[.]0[.]1|0[.]0[.]0[.]0"}`
		d.say("it listens on 127.0.0.1:%s. To change that, run 'sluice set %s.ADDRESS=0.0.0.0 %[2]s.PORT=8080'", port,
			d.name)
	} else {
		d.say("it listens on port %s. To change that, run 'sluice set %s.PORT=8080'", port, d.name)
	}
	return "{\n" + values + "\n  }"
}

// ready reports whether all services say when they are.
func (d *draft) ready(services []string) (bool, error) {
	for _, name := range services {
		data, err := d.read(contract.UnitsFolder + name)
		if err != nil {
			return false, err
		}
		opts, err := unit.Parse(data)
		if types := unit.Options(opts, "Service", "Type"); err != nil || !slices.Contains(types, "notify") {
			return false, err
		}
	}
	return true, nil
}

// suggestReload tells how services that can reload would do so for their configuration. It does not write that into the
// manifest: most ExecReload= lines only send a signal, and then a broken file would pass the gate.
func (d *draft) suggestReload(services []string) error {
	folder := "etc"
	if hasFiles(filepath.Join(d.dir, folder, d.name)) { // the rest of etc/ is for others, as etc/default is for the unit
		folder += "/" + d.name
	}
	if !hasFiles(filepath.Join(d.dir, filepath.FromSlash(folder))) {
		return nil
	}
	for _, name := range services {
		data, err := d.read(contract.UnitsFolder + name)
		if err != nil {
			return err
		}
		if options, _ := unit.Parse(data); len(unit.Options(options, "Service", "ExecReload")) > 0 {
			d.say(`%s restarts if any file changes. To have it reload for its configuration, add "reload": [%q] beside its `+
				`name in manifest.json, and make sure that ExecReload= fails if that is broken`, name, folder)
		}
	}
	return nil
}
