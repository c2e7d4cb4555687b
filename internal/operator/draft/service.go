package draft

import (
	_ "embed"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/contract"
)

//go:embed service.unit
var serviceUnit string

// Service returns the unit that From writes for a program.
func Service(name, program, folder string) string {
	return strings.NewReplacer("NAME", name, "PROGRAM", program, "FOLDER", folder).Replace(serviceUnit)
}

// service writes the unit, unless the source has brought one. environment are further variables, as NAME=VALUE.
func (d *draft) service(start, folder string, environment ...string) error {
	rel := contract.UnitsFolder + d.name + ".service"
	if exists(filepath.Join(d.dir, rel)) {
		d.say("%s is that of %q: see that it starts %s", rel, d.request.Source, start)
		return nil
	}
	d.start = start
	text := Service(d.name, start, folder)
	if strings.HasPrefix(start, javaProgram+" ") { // it says so of a clean stop
		text = strings.Replace(text, "\nRestartPrevent", "\nSuccessExitStatus=143\nRestartPrevent", 1)
	}
	for _, name := range slices.Sorted(maps.Keys(d.defaults)) {
		if name != "PORT" { // which is a value
			environment = append(environment, name+"="+d.defaults[name])
		}
	}
	for _, variable := range environment {
		text = strings.Replace(text, "\nEnvironment=HOME", "\nEnvironment="+variable+"\nEnvironment=HOME", 1)
	}
	return d.write(strings.NewReader(text), rel, 0o644)
}
