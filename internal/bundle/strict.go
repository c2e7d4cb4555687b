package bundle

import (
	"bufio"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/impact"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/internal/unit"
)

// reader returns what reads a small file of the build in dir.
func reader(dir string) func(path string) ([]byte, error) {
	return func(path string) ([]byte, error) {
		return durable.ReadFile(filepath.Join(dir, filepath.FromSlash(path)), unit.MaxFile)
	}
}

// located names the file and the line of an error that is about a member of the manifest in dir.
func located(dir string, err error) error {
	var f *contract.Fault
	if !errors.As(err, &f) {
		return err
	}
	name := filepath.Join(dir, contract.ManifestName)
	data, rerr := durable.ReadFile(name, contract.MaxManifest)
	if rerr != nil {
		return errors.Join(err, rerr)
	}
	return contract.In(name, contract.Locate(data, f))
}

// RightsInstead is what to do with a program that has more rights than its user.
const RightsInstead = "give its rights to the service, with AmbientCapabilities= in the unit"

// checkRights refuses rights of a file that a bundle can't hold. On a box it would silently lack them.
func checkRights(path string, mode fs.FileMode) error {
	switch {
	case mode&(fs.ModeSetuid|fs.ModeSetgid) != 0:
		return fmt.Errorf("is set-user-id or set-group-id, which boxes refuse: run 'chmod ug-s' on it, and %s", RightsInstead)
	case mode&0o400 == 0:
		return errors.New("can't be read by its owner: run 'chmod u+r' on it")
	}
	if n, err := unix.Lgetxattr(path, "security.capability", nil); err == nil && n > 0 {
		return fmt.Errorf("has capabilities, which a bundle can't hold: run 'setcap -r' on it, and %s", RightsInstead)
	}
	return nil
}

// Check finds what a box, or its service manager, would have against a build that Read has read, or would
// do with it that nobody can want. It has runner run the build's version command. It also returns lines
// with what could not be checked on this machine, and with what the build lacks that nothing demands.
func Check(ctx context.Context, runner systemd.Manager, dir string, m contract.Manifest) (notes []string, _ error) {
	return checkOn(ctx, contract.Here(), runner, dir, m)
}

// checkOn is Check on a machine of a platform.
func checkOn(ctx context.Context, host contract.Platform, runner systemd.Manager, dir string,
	m contract.Manifest) (notes []string, _ error) {
	units, err := unit.Open(m, reader(dir))
	if err == nil {
		err = units.Strict()
	}
	if err == nil {
		err = checkScripts(dir, m)
	}
	if err != nil {
		return nil, located(dir, err)
	}
	advice, err := units.Advice(os.DirFS(dir))
	if err != nil {
		return nil, err
	}
	if files := unlisted(dir, m); files != "" {
		advice = append(advice,
			fmt.Sprintf("No service restarts or reloads if these change: %s. If one reads them, add them "+
				"or their folder to its inputs or reload, or a mistake in them shows only at the next boot", files))
	}
	if secrets := secrets(dir, m); len(secrets) > 0 {
		advice = append(advice, fmt.Sprintf("Whoever can read the store can read what looks secret here: %s. Take it out of "+
			`the folder, and declare it under "values" with "secret": true`, phrase.Some(secrets, maxUnlisted)))
	}
	if idle := idle(dir, m); len(idle) > 0 {
		advice = append(advice, fmt.Sprintf("No box can run %s: run 'chmod +x' on each program", strings.Join(idle, ", ")))
	}
	if foreign := forMacOS(dir, m); len(foreign) > 0 {
		advice = append(advice, fmt.Sprintf("No box can run %s: build each for Linux, and not for macOS",
			strings.Join(foreign, ", ")))
	}
	advice = append(advice, platformAdvice(dir, m)...)
	if heavy := heavy(dir, m); len(heavy) > 0 {
		advice = append(advice, fmt.Sprintf("Boxes download much more for each update because of the debug information in "+
			"%s: run 'strip -g' on it, or build a Go program with -ldflags=-w", strings.Join(heavy, ", ")))
	}
	unchecked, err := try(ctx, host, runner, dir, m)
	return append(unchecked, advice...), err
}

// checkScripts refuses a command of the manifest that a shell would run, and the kernel does not.
func checkScripts(dir string, m contract.Manifest) error {
	if err := checkScript(dir, m.VersionCommand); err != nil {
		return contract.Blame(err, "version_command")
	}
	for i, probe := range m.Gate.Probes {
		if err := checkScript(dir, probe.Exec); err != nil {
			return contract.Blame(err, "gate", "probes", i, "exec")
		}
	}
	return nil
}

// returnInInterpreter matches a first line whose carriage return counts as a part of the interpreter's name.
var returnInInterpreter = regexp.MustCompile(`^#! *(\S*/env +)?\S+\r\n`)

func checkScript(dir string, command []string) error {
	if len(command) == 0 {
		return nil
	}
	switch line := firstLine(filepath.Join(dir, filepath.FromSlash(command[0]))); {
	case strings.HasPrefix(line, elf.ELFMAG), strings.Contains(line, "\x00"): // no text
	case !strings.HasPrefix(line, "#!"):
		return fmt.Errorf("%q is text that does not begin with #!, so no box can run it: make #!/bin/sh its first bytes",
			command[0])
	case returnInInterpreter.MatchString(line):
		return fmt.Errorf("%q has the line ends of Windows, so no box finds its interpreter: run 'dos2unix' on it",
			command[0])
	}
	return nil
}

// firstLine returns the beginning of a file, up to and with its first line end; "" if it can't be read.
func firstLine(name string) string {
	f, err := os.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	line, _ := bufio.NewReader(io.LimitReader(f, unix.PathMax)).ReadString('\n')
	return line
}

// maxUnlisted is how many files the advice about them names.
const maxUnlisted = 5

// unlisted names the files for which no service restarts or reloads; "" if there are none.
func unlisted(dir string, m contract.Manifest) string {
	files := impact.Unlisted(impact.Build{Manifest: m, UnitFile: func(name string) []byte {
		data, _ := reader(dir)(contract.UnitsFolder + name) // Check has read it before
		return data
	}})
	if more := len(files) - maxUnlisted; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(files[:maxUnlisted], ", "), more)
	}
	return strings.Join(files, ", ")
}

// From when on debug information is worth a word.
const (
	largeProgram = 1 << 20 // bytes
	largePart    = 10      // one in so many bytes
)

// heavy returns the programs of which a large part is debug information. Of that, many bytes differ between two builds.
func heavy(dir string, m contract.Manifest) (out []string) {
	for _, f := range m.Files {
		if f.Size < largeProgram || strings.HasPrefix(f.Path, container.Folder) {
			continue
		}
		program, err := elf.Open(filepath.Join(dir, filepath.FromSlash(f.Path)))
		if err != nil {
			continue
		}
		debug := uint64(0)
		for _, s := range program.Sections {
			if strings.HasPrefix(s.Name, ".debug_") || strings.HasPrefix(s.Name, ".zdebug_") {
				debug += s.FileSize
			}
		}
		program.Close()
		if debug > uint64(f.Size)/largePart {
			out = append(out, f.Path)
		}
	}
	return out
}

// idle returns the programs in bin/ that have lost their mode on the way here.
func idle(dir string, m contract.Manifest) (out []string) {
	for _, f := range m.Files {
		if strings.HasPrefix(f.Path, "bin/") && f.Mode&0o111 == 0 &&
			IsProgram(filepath.Join(dir, filepath.FromSlash(f.Path))) {
			out = append(out, f.Path)
		}
	}
	return out
}

// forMacOS returns the programs in bin/ that somebody has forgotten to cross-compile.
func forMacOS(dir string, m contract.Manifest) (out []string) {
	for _, f := range m.Files {
		if strings.HasPrefix(f.Path, "bin/") && IsForMacOS(filepath.Join(dir, filepath.FromSlash(f.Path))) {
			out = append(out, f.Path)
		}
	}
	return out
}

// try checks a build with the programs of this machine. It returns lines with what could not be checked.
func try(ctx context.Context, host contract.Platform, runner systemd.Manager, dir string,
	m contract.Manifest) (unchecked []string, _ error) {
	whole, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	why, err := checkVersion(ctx, host, runner, whole, m)
	if err != nil {
		return nil, located(dir, err)
	}
	if why != "" {
		unchecked = append(unchecked, fmt.Sprintf("Not checked: whether %s prints the version. %s", m.VersionCommand[0], why))
	}
	ofUnits, err := checkUnits(ctx, whole, m)
	return append(unchecked, ofUnits...), err
}

// checkVersion runs the version command, or says why it can't run on this machine.
func checkVersion(ctx context.Context, host contract.Platform, runner systemd.Manager, dir string,
	m contract.Manifest) (whyNot string, _ error) {
	if len(m.VersionCommand) == 0 || m.VersionCommand[0] == container.Program { // which checks the box, not the build
		return "", nil
	}
	name := filepath.Join(dir, filepath.FromSlash(m.VersionCommand[0]))
	if IsForMacOS(name) {
		return "", contract.Blame(ErrForMacOS(m.VersionCommand[0]), "version_command")
	}
	if p := PlatformOf(name); p != "" && p != m.Platform {
		return "", contract.Blame(fmt.Errorf(`%q is a program for %s: add "platform": %[2]q, or build it for %s`,
			m.VersionCommand[0], p, m.Platform), "platform")
	}
	if !host.IsLinux() { // a script might run here, but with other tools than on a box
		return "This machine does not run Linux. Each box checks it before it changes anything", nil
	}
	if !m.Platform.Runs(host) {
		return fmt.Sprintf("This machine is %s, and the bundle is for %s", host, m.Platform), nil
	}
	if lacks := MissingInterpreter(name); lacks != "" {
		return "This machine has no " + lacks, nil
	}
	err := systemd.CheckVersion(ctx, runner, m, dir)
	var notRun *outcome.Error
	if errors.As(err, &notRun) && notRun.Code == reason.IO {
		return "Each box does that. Here, " + notRun.Err.Error(), ctx.Err()
	}
	var wrong *systemd.VersionError
	if !errors.As(err, &wrong) {
		return "", err
	}
	do := `correct the version, or add what the program prints, as in "version_text": "1.2"`
	if wrong.Output.Err() != nil {
		if missing := missingLibrary.FindStringSubmatch(wrong.Output.Text); missing != nil {
			return "This machine has no " + missing[1], nil
		}
		do = "correct the command, or the version"
	}
	return "", contract.Blame(fmt.Errorf("%w. Boxes refuse that: %s", wrong, do), "version_command")
}

// missingLibrary matches what the dynamic loader of glibc prints. Its exit status does not tell.
var missingLibrary = regexp.MustCompile(`error while loading shared libraries: ([^:\s]+)`)

// MissingInterpreter returns what runs a script, if this machine does not have that.
func MissingInterpreter(name string) string {
	script, is := strings.CutPrefix(firstLine(name), "#!")
	words := strings.Fields(script)
	if !is || len(words) == 0 {
		return ""
	}
	if len(words) > 1 && filepath.Base(words[0]) == "env" {
		words = words[1:]
		for len(words) > 1 && (words[0][0] == '-' || strings.Contains(words[0], "=")) { // env(1): -S, NAME=VALUE
			words = words[1:]
		}
	}
	if _, err := exec.LookPath(words[0]); err != nil {
		return words[0]
	}
	return ""
}
