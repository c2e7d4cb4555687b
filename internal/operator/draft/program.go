package draft

import (
	"cmp"
	"context"
	"debug/elf"
	"errors"
	"path"
	"path/filepath"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/outcome"
)

func (d *draft) program(ctx context.Context, source string) error {
	if path.Ext(source) == jar {
		stem := strings.TrimSuffix(filepath.Base(source), jar)
		d.version = cmp.Or(d.version, inVersion(versionForm.FindString(stem)))
		rel := d.name + jar
		return errors.Join(d.copy(source, rel, 0o644), d.service(d.java(rel), "%S/"+d.name), d.manifest(ctx, ""))
	}
	if bundle.IsForMacOS(source) {
		return &outcome.UsageError{Err: bundle.ErrForMacOS(d.request.Source)}
	}
	if !bundle.IsProgram(source) {
		return outcome.Usage("%q is no program for Linux, no Debian package, and no archive that Sluice reads (tar, zip): "+
			"unpack it, and give the folder", d.request.Source)
	}
	rel := "bin/" + d.name
	if err := d.copy(source, rel, 0o755); err != nil {
		return err
	}
	return d.finish(ctx, rel, "%S/"+d.name)
}

const jar = ".jar"

// java returns the command line that starts an application of the bundle.
func (d *draft) java(rel string) string {
	d.say("it starts with the /usr/bin/java of the box")
	return javaProgram + " -jar " + d.at(rel)
}

const javaProgram = "/usr/bin/java"

// finish writes a unit for a program of the bundle, and the manifest.
func (d *draft) finish(ctx context.Context, program, folder string) error {
	if err := d.service(d.at(program), folder); err != nil {
		return err
	}
	at := filepath.Join(d.dir, filepath.FromSlash(program))
	if libraries := librariesOf(at); len(libraries) > 0 {
		d.say("boxes must have the libraries that %s needs: %s. One that is linked statically needs none", program,
			strings.Join(libraries, ", "))
	}
	d.say("%s starts without arguments. If it needs some, add them to ExecStart= in units/%s.service", program, d.name)
	return d.manifest(ctx, program)
}

// librariesOf returns the shared libraries that a program needs.
func librariesOf(name string) []string {
	f, err := elf.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	libraries, _ := f.ImportedLibraries()
	return libraries
}
