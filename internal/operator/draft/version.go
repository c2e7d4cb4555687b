package draft

import (
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/confine"
	"sluice/internal/systemd"
)

// askTime is how long a program may take to tell its version. One that takes the question for something else may
// begin to serve. Tests allow more.
var askTime = 5 * time.Second

// inVersion returns a text as a version can have it.
func inVersion(text string) string { return notInVersion.ReplaceAllString(text, "-") }

var (
	notInVersion = regexp.MustCompile(`[^A-Za-z0-9._-]`)
	versionForm  = regexp.MustCompile(`v?[0-9]+(\.[0-9A-Za-z]+)+([-_+~][0-9A-Za-z.]+)*`)
	namedVersion = regexp.MustCompile(`[-_.](v?[0-9]+(\.[0-9]+)+([-.]?(alpha|beta|rc)(\.?[0-9]+)?)?)([-_.+]|$)`)
	linkedIn     = regexp.MustCompile(`-X[ =]['"]?\S*\.[vV]ersion=(v?[0-9][^\s'"]*)`)
)

// versionInName returns the version in the name of a file: 1.2, of hello-1.2.linux-amd64.tar.gz.
func versionInName(name string) string {
	if found := namedVersion.FindStringSubmatch(filepath.Base(name)); found != nil {
		return found[1]
	}
	return ""
}

// versionInProgram returns the version that the Go toolchain has written into a program.
func versionInProgram(name string) string {
	info, err := buildinfo.ReadFile(name)
	if err != nil {
		return ""
	}
	return versionInBuild(info)
}

func versionInBuild(info *debug.BuildInfo) string {
	for _, setting := range info.Settings {
		if found := linkedIn.FindStringSubmatch(setting.Value); setting.Key == "-ldflags" && found != nil {
			return found[1]
		}
	}
	return versionForm.FindString(info.Main.Version)
}

// A versioning is what a manifest says about the version.
type versioning struct {
	version string
	command []string // that prints it
	text    string   // how it is printed, if a version can't be like that
}

// findVersion finds out the version, and with which arguments a program prints it. program may be "".
func (d *draft) findVersion(ctx context.Context, program string) versioning {
	at := filepath.Join(d.dir, filepath.FromSlash(program))
	read := cmp.Or(versionInName(d.request.Source), d.named, versionInProgram(at))
	if program != "" && d.platform.Runs(d.host) && bundle.MissingInterpreter(at) == "" {
		if told, err := d.ask(ctx, program, cmp.Or(d.text, d.version, read)); err != nil {
			d.say(`%s was not run to ask for its version, because %v. If you trust it, add its "version_command" to `+
				`manifest.json`, program, err)
		} else if told.command != nil {
			return told
		}
	}
	switch {
	case d.version != "":
		return versioning{version: d.version}
	case read != "":
		d.say("the version is %s, as its name or its build information says", inVersion(read))
		return versioning{version: inVersion(read)}
	}
	return versioning{version: cmp.Or(d.last.Version, "1.0")}
}

// ask runs a program, confined, with each of the usual arguments. expected is the version that it should print, if
// one is known.
func (d *draft) ask(ctx context.Context, program, expected string) (versioning, error) {
	if !d.host.IsLinux() {
		return versioning{}, confine.ErrImpossible
	}
	for _, argument := range []string{"--version", "version", "-version", "-V", "-v"} {
		command := []string{program, argument}
		out, err := confine.Run(ctx, confine.Command{Folder: d.dir, Argv: command, Timeout: askTime})
		if err != nil {
			return versioning{}, err
		}
		found := versionForm.FindString(out.Text)
		if expected != "" && systemd.HasWord(out.Text, expected) {
			found = expected
		}
		if out.Status != 0 || found == "" || !systemd.HasWord(out.Text, found) {
			continue
		}
		told := versioning{version: cmp.Or(d.version, inVersion(found)), command: command}
		if told.version != found {
			told.text = found
		}
		d.say("the version is %s: '%s %s' says %s", told.version, path.Base(program), argument, found)
		return told, nil
	}
	return versioning{}, nil
}

// VersionRunner returns what may run the version command of a folder. Whoever has written one into the manifest has
// asked for it. One that From has guessed runs confined, or not at all.
func VersionRunner(dir string, m contract.Manifest) systemd.Manager {
	last, err := readRecord(dir)
	guessed := identityOf(last.Files[contract.ManifestName].Text).VersionCommand
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.Equal(guessed, m.VersionCommand) {
		return &systemd.Offline{}
	}
	return &confined{command: confine.Command{Folder: dir, Argv: m.VersionCommand}}
}

// confined runs one command, confined.
type confined struct {
	systemd.Offline
	command confine.Command
}

// Run returns an error also if the command fails: it may lack something in there that it has on a box.
func (c *confined) Run(ctx context.Context, asked systemd.Command) (systemd.Output, error) {
	c.command.Timeout = asked.Timeout
	out, err := confine.Run(ctx, c.command)
	if err == nil && out.Err() != nil {
		err = fmt.Errorf("there it fails: %w", out.Err())
	}
	if err != nil {
		return out, fmt.Errorf("a command that was guessed only runs confined, and %w", err)
	}
	return out, nil
}
