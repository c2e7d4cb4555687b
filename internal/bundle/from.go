package bundle

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
	"sluice/internal/unit"
)

// FolderSuffix ends the name of the folder that From makes, if nobody names it.
const FolderSuffix = "-bundle"

// beside ends the name of a folder that stands beside that of the last release.
const beside = ".new"

// NameOf returns the component that a file or folder would be: hello, of ./Hello_1.0_linux_amd64.deb.
func NameOf(source string) string {
	name := strings.TrimSuffix(strings.ToLower(filepath.Base(source)), beside)
	name = besideName.ReplaceAllString(strings.TrimSuffix(name, FolderSuffix), "")
	return strings.Trim(notInName.ReplaceAllString(name, "-"), "-")
}

var (
	besideName = regexp.MustCompile(`[-_.]v?[0-9].*|[-_.](linux|amd64|arm64|x86_64|aarch64|armhf|armv7l?)\b.*|\.[a-z]+$`)
	notInName  = regexp.MustCompile(`[^a-z0-9]+`)
)

// A draft is a folder in the making, of what somebody has.
type draft struct {
	source   string // what it is made of, as the operator has named it
	dir      string // where it is made
	name     string
	version  string            // which the operator or the package says; "" if only the program can tell
	text     string            // how the program prints that
	host     contract.Platform // of this machine
	platform contract.Platform // of the program; that of this machine if there is none
	enabled  []string          // the units that the package enables; all that can be, if it does not say
	moved    map[string]string // paths of the package, and where they are on a box
	said     []string          // what was guessed
	script   string            // the one that the package runs once it is installed
}

func (d *draft) say(form string, args ...any) {
	if text := fmt.Sprintf(form, args...); !slices.Contains(d.said, text) {
		d.said = append(d.said, text)
	}
}

// at is where a file of the bundle is on a box.
func (d *draft) at(rel string) string {
	return path.Join(layout.Root("/").Path(layout.Current, d.name), rel)
}

// From writes the folder of a bundle: the files of source, a manifest and units. source is a program, a Debian
// package, or a folder with a program or with what a package installs. version is that of the bundle; "" to find
// it out. From returns what it guessed, a line each. If it fails, there is no folder.
func From(ctx context.Context, source, dir string, version contract.Version) (said []string, err error) {
	return fromOn(ctx, contract.Here(), source, dir, version)
}

// fromOn is From on a machine of a platform.
func fromOn(ctx context.Context, host contract.Platform, source, dir string, version contract.Version) (said []string,
	err error) {
	if _, err := os.Lstat(dir); err == nil {
		return nil, outcome.Guide("there is a %q already: edit it, and run 'sluice bundle %[1]s'. For what is new in %q, "+
			"run 'sluice bundle -from %[2]s %[1]s%[3]s', and compare the two folders", dir, source, beside)
	}
	name, err := contract.Parse[contract.Component](NameOf(dir))
	if err != nil {
		return nil, outcome.Guide("%w. The folder's name is that of the component: 'sluice bundle -from %s NAME'", err,
			source)
	}
	st, err := os.Stat(source)
	if err != nil {
		return nil, outcome.Usage("there is no %q", source)
	}
	in, _ := filepath.Abs(source)
	if to, err := filepath.Abs(dir); err != nil || strings.HasPrefix(to, in+"/") { // it would copy itself
		return nil, outcome.Guide("%q would be in %q itself: choose another place, such as 'sluice bundle -from "+
			"%[2]s ../%[3]s'", dir, source, name)
	}
	// Nobody can guess its name: others may write there, too, and what they have made must not get into the bundle.
	work, err := os.MkdirTemp(filepath.Dir(filepath.Clean(dir)), ".sluice-from-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)
	d := &draft{source: source, dir: filepath.Join(work, "bundle"), name: string(name), version: string(version),
		host: host, platform: host, moved: map[string]string{}}
	switch {
	case st.IsDir():
		err = d.folder(ctx, source)
	case isDeb(source):
		err = d.deb(ctx, source, filepath.Join(work, "package"))
	default:
		err = d.program(ctx, source)
	}
	if ctx.Err() != nil { // no program could tell its version
		err = outcome.Stopped
	}
	if err != nil {
		return nil, err
	}
	return d.said, os.Rename(d.dir, dir)
}

func isDeb(source string) bool {
	return begins(source, "!<arch>\ndebian-binary")
}

func begins(name, with string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, len(with))
	_, err = io.ReadFull(f, head)
	return err == nil && string(head) == with
}

// runs reports whether a file is a program: one may have lost its mode on the way here.
func runs(name string) bool { return begins(name, "\x7fELF") || begins(name, "#!") }

func (d *draft) program(ctx context.Context, source string) error {
	if path.Ext(source) == jar {
		d.version = cmp.Or(d.version, inVersion(versionForm.FindString(strings.TrimSuffix(filepath.Base(source), jar))))
		rel := d.name + jar
		return errors.Join(d.copy(source, rel, 0o644), d.service(d.java(rel), "%S/"+d.name), d.manifest(ctx, ""))
	}
	if isForMacOS(source) {
		return &outcome.UsageError{Err: errForMacOS(source)}
	}
	if !runs(source) {
		return outcome.Usage("%q is no program for Linux, and no Debian package: unpack it, and give the folder", source)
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

func (d *draft) copy(from, rel string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	return d.write(in, rel, mode)
}

func (d *draft) write(in io.Reader, rel string, mode fs.FileMode) error {
	at := filepath.Join(d.dir, filepath.FromSlash(rel))
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	out, err := os.OpenFile(at, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Chmod(mode), out.Close()) // whatever the umask
}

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

//go:embed service.unit
var serviceUnit string

// Service returns the unit that From writes for a program.
func Service(name, program, folder string) string {
	return strings.NewReplacer("NAME", name, "PROGRAM", program, "FOLDER", folder).Replace(serviceUnit)
}

func (d *draft) service(start, folder string) error {
	text := Service(d.name, start, folder)
	if strings.HasPrefix(start, javaProgram+" ") { // it says so of a clean stop
		text = strings.Replace(text, "\nRestartPrevent", "\nSuccessExitStatus=143\nRestartPrevent", 1)
	}
	return d.write(strings.NewReader(text), contract.UnitsFolder+d.name+".service", 0o644)
}

// manifest writes the manifest of the units that are there. program is the one that is asked for the version;
// "" if there is none.
func (d *draft) manifest(ctx context.Context, program string) error {
	list := func(names []string) string {
		data, _ := json.Marshal(names)
		return strings.ReplaceAll(string(data), `","`, `", "`)
	}
	var lines []string
	add := func(name, value string) { lines = append(lines, fmt.Sprintf("  %q: %s", name, value)) }
	d.platform = cmp.Or(platformOf(filepath.Join(d.dir, filepath.FromSlash(program))), d.platform)
	command, version, text := d.asks(ctx, program)
	if command == nil && hasFiles(filepath.Join(d.dir, "bin")) {
		command, text = []string{"bin/version"}, d.name // which stays the same in each release
		if err := d.write(strings.NewReader("#!/bin/sh\necho "+text+"\n"), command[0], 0o755); err != nil {
			return err
		}
		d.say("no program told its version, so boxes can't compare it with that in manifest.json: bin/version only says %s",
			text)
	}
	add("component", fmt.Sprintf("%q", d.name))
	add("version", fmt.Sprintf("%q", version))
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
	} else if !ready {
		d.say(`a release counts as good if its process stays up. If it listens, have boxes ask its port, in manifest.json: ` +
			`"gate": {"probes": [{"tcp": "127.0.0.1:8080"}]}`)
	}
	if err := d.suggestReload(restart); err != nil {
		return err
	}
	if len(units) > 0 {
		add("units", "{\n"+strings.Join(units, ",\n")+"\n  }")
	}
	return d.write(strings.NewReader("{\n"+strings.Join(lines, ",\n")+"\n}\n"), contract.ManifestName, 0o644)
}

// ready reports whether all services say when they are.
func (d *draft) ready(services []string) (bool, error) {
	for _, name := range services {
		data, err := reader(d.dir)(contract.UnitsFolder + name)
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

func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return len(entries) > 0
}

// lists says what boxes do with the units that are in the folder.
func (d *draft) lists() (enable, inert, restart []string, _ error) {
	entries, err := os.ReadDir(filepath.Join(d.dir, contract.UnitsFolder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil, err
	}
	for _, e := range entries {
		data, err := reader(d.dir)(contract.UnitsFolder + e.Name())
		if err != nil {
			return nil, nil, nil, err
		}
		opts, err := unit.Parse(data)
		if err != nil {
			return nil, nil, nil, fmt.Errorf("%s: %w", e.Name(), err)
		}
		template := strings.Contains(e.Name(), "@.")
		on := !template && unit.Install(data) != "" && (len(d.enabled) == 0 || slices.Contains(d.enabled, e.Name()))
		if on {
			enable = append(enable, e.Name())
		} else {
			inert = append(inert, e.Name())
		}
		// A restart starts what is not running, too.
		stem := filepath.Join(d.dir, contract.UnitsFolder, strings.TrimSuffix(e.Name(), ".service"))
		if path.Ext(e.Name()) == ".service" && !unit.Oneshot(opts) && (on || template || exists(stem+".socket") ||
			exists(stem+".timer") || exists(stem+".path")) {
			restart = append(restart, e.Name())
		}
	}
	return enable, inert, restart, nil
}

// askTime is how long a program may take to tell its version. One that takes the question for something else may
// begin to serve.
const askTime = 5 * time.Second

// inVersion returns a text as a version can have it.
func inVersion(text string) string { return notInVersion.ReplaceAllString(text, "-") }

var notInVersion = regexp.MustCompile(`[^A-Za-z0-9._-]`)

var versionForm = regexp.MustCompile(`v?[0-9]+(\.[0-9A-Za-z]+)+([-_+~][0-9A-Za-z.]+)*`)

// asks finds out with which arguments a program prints its version, and which that is. text is how it prints
// it, if a version can't be like that.
func (d *draft) asks(ctx context.Context, program string) (command []string, version, text string) {
	version = cmp.Or(d.version, "1.0")
	expects := cmp.Or(d.text, d.version)
	at, err := filepath.Abs(filepath.Join(d.dir, filepath.FromSlash(program)))
	if program == "" || err != nil || !d.host.IsLinux() || !d.platform.Runs(d.host) || interpreter(at) != "" {
		return nil, version, ""
	}
	for _, arg := range []string{"--version", "version", "-version", "-V", "-v"} {
		out, err := (&systemd.Offline{}).Run(ctx, systemd.Command{Argv: []string{at, arg}, Profile: systemd.Isolated,
			Timeout: askTime, Output: systemd.VersionOutput})
		found := versionForm.FindString(out.Text)
		if expects != "" && systemd.HasWord(out.Text, expects) {
			found = expects
		}
		if err != nil || out.Status != 0 || found == "" || !systemd.HasWord(out.Text, found) {
			continue
		}
		if version = cmp.Or(d.version, inVersion(found)); version != found {
			text = found
		}
		d.say("the version is %s: '%s %s' says %s", version, path.Base(program), arg, found)
		return []string{program, arg}, version, text
	}
	return nil, version, ""
}

var (
	ofDebian = regexp.MustCompile(`([+~.](dfsg|ds)[0-9.]*)?(-[^-]+)?$`) // what it adds to a version
	enables  = regexp.MustCompile(`deb-systemd-helper enable '?([^'\s]+)`)
)

// deb takes a Debian package apart. Its scripts don't run on boxes.
func (d *draft) deb(ctx context.Context, source, to string) error {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		return outcome.Config("this machine has no dpkg-deb, which reads %q: install dpkg, or unpack it elsewhere and give "+
			"the folder", source)
	}
	if out, err := exec.CommandContext(ctx, "dpkg-deb", "-x", source, to).CombinedOutput(); err != nil {
		return fmt.Errorf("unpacking %q: %w: %s", source, err, strings.TrimSpace(string(out)))
	}
	field := func(name string) string {
		out, _ := exec.CommandContext(ctx, "dpkg-deb", "-f", source, name).Output()
		return strings.Join(strings.Fields(string(out)), " ")
	}
	// The program does not know what Debian adds. But there a new revision is another build, which needs another version.
	full := field("Version")
	full = full[strings.Index(full, ":")+1:] // without the epoch
	d.text = ofDebian.ReplaceAllString(full, "")
	d.version = cmp.Or(d.version, inVersion(full))
	script, _ := exec.CommandContext(ctx, "dpkg-deb", "-I", source, "postinst").Output()
	d.script = string(script)
	for _, m := range enables.FindAllStringSubmatch(d.script, -1) {
		d.enabled = append(d.enabled, m[1])
	}
	if needs := field("Depends"); needs != "" {
		d.say("boxes must have what the package depends on: %s", needs)
	}
	return d.tree(ctx, to)
}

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
	if err != nil {
		return err
	}
	if err := d.each(source, func(rel string) string { return rel }); err != nil {
		return err
	}
	d.say("it starts in the folder of its files, where it can't write: what it keeps belongs in $STATE_DIRECTORY")
	if program != "" {
		return d.finish(ctx, program, d.at(""))
	}
	return errors.Join(d.service(start, d.at("")), d.manifest(ctx, ""))
}

// starts returns the program of a folder, or the command line that starts a Node.js application.
func (d *draft) starts(source string) (program, start string, _ error) {
	var found []string
	for _, in := range []string{"", "bin"} {
		entries, _ := os.ReadDir(filepath.Join(source, in))
		for _, e := range entries {
			if at := filepath.Join(source, in, e.Name()); e.Type().IsRegular() && runs(at) {
				if st, err := e.Info(); err == nil && st.Mode()&0o111 != 0 {
					found = append(found, path.Join(in, e.Name()))
				}
			}
		}
	}
	if i := slices.IndexFunc(found, func(f string) bool { return path.Base(f) == d.name }); i >= 0 {
		return found[i], "", nil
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
		d.version = cmp.Or(d.version, app.Version)
		d.say("it starts as package.json says, with the /usr/bin/node of the box")
		return "", "/usr/bin/node " + d.at(app.start), nil
	}
	if jars, _ := filepath.Glob(filepath.Join(source, "*"+jar)); len(jars) == 1 {
		return "", d.java(filepath.Base(jars[0])), nil
	}
	if len(found) > 1 {
		return "", "", outcome.Guide("%q has several programs (%s): name the one that is the service, with 'sluice bundle "+
			"-from %[1]s %[3]s'", d.source, strings.Join(found, ", "), path.Base(found[0]))
	}
	return "", "", outcome.Usage("%q has no program, neither in it nor in bin/: run 'chmod +x' on that of the service, "+
		"or give the folder that has it. A script needs a first line such as #!/usr/bin/python3, too", d.source)
}

// An application is what a package.json says of it.
type application struct {
	Version, Main string
	Scripts       struct{ Start string }
	Dependencies  map[string]string
	start         string // the script that starts it, in the tree; "" if there is none
}

func (d *draft) application(tree, rel string) (app application) {
	data, err := durable.ReadFile(filepath.Join(tree, rel, "package.json"), unit.MaxFile)
	if err != nil || json.Unmarshal(data, &app) != nil {
		return application{}
	}
	script := strings.Fields(strings.TrimPrefix(cmp.Or(app.Scripts.Start, "node "+app.Main), "node ") + " .")[0]
	if script = path.Join(rel, script); script != path.Clean(rel) && exists(filepath.Join(tree, script)) {
		app.start = script
	}
	return app
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// each copies the files of a tree to where place says; "" leaves one out. Where a link leads counts only if that is in
// the tree: who made a package could otherwise have files of this machine packed.
func (d *draft) each(tree string, place func(rel string) string) error {
	root, err := os.OpenRoot(tree)
	if err != nil {
		return err
	}
	defer root.Close()
	const missing = "left out: %s, which leads to no file here. If another package has that, unpack both into one " +
		"folder, and give the folder"
	links := map[string]string{} // of the bundle, and where they were
	if err := fs.WalkDir(root.FS(), ".", func(rel string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			if err == nil && e.Name() == ".git" {
				return fs.SkipDir
			}
			if err == nil && rel != "." && exists(filepath.Join(tree, rel, "pyvenv.cfg")) {
				d.say("left out: %s, a virtual environment of Python, which only works where it was made. Put the packages beside "+
					"your program instead: 'pip install --target FOLDER -r requirements.txt'", rel)
				return fs.SkipDir
			}
			return err
		}
		to := place(rel)
		if to == "" || isFinderFile(d.host, filepath.Join(tree, rel)) {
			return nil
		}
		from, link := rel, e.Type()&fs.ModeSymlink != 0
		if link {
			text, _ := root.Readlink(rel)
			if from = strings.TrimPrefix(text, "/"); from == text {
				from = path.Join(path.Dir(rel), text)
			}
		}
		st, err := root.Stat(from)
		if err != nil || !st.Mode().IsRegular() && !st.IsDir() {
			d.say(missing, rel)
			return nil
		}
		at := filepath.Join(d.dir, filepath.FromSlash(to))
		if link {
			there := place(from)
			if !st.IsDir() && strings.HasPrefix(to, contract.UnitsFolder) && strings.HasPrefix(there, contract.UnitsFolder) {
				return d.alias(root, rel, from) // as a file, it would be a second service
			}
			// What finds others beside itself must be the same file under both names.
			if there != "" && there != "." && (st.IsDir() || to == rel && there == from) && contract.MayLink(to) &&
				!exists(at) && links[to] == "" {
				links[to], d.moved["/"+rel] = rel, d.at(to)
				return d.link(to, there)
			}
		}
		if st.IsDir() {
			d.say("left out: %s, since the bundle does not have the folder that it leads to", rel)
			return nil
		}
		d.moved["/"+rel] = d.at(to)
		if exists(at) { // such as that of bin/, which is in sbin/, too
			d.say("left out: %s, since %s is there already", rel, to)
			return nil
		}
		in, err := root.OpenFile(from, os.O_RDONLY|durable.LargeFile, 0)
		if err != nil {
			return err
		}
		defer in.Close()
		if st.Mode()&(fs.ModeSetuid|fs.ModeSetgid) != 0 {
			d.say("%s is no longer set-user-id or set-group-id, which boxes refuse: %s", to, rightsInstead)
		}
		mode := st.Mode().Perm() &^ 0o022
		if d.text != "" && mode&0o004 == 0 { // of a package, which everybody can get
			if mode |= 0o444; mode&0o111 != 0 {
				mode |= 0o111
			}
			d.say("everybody on a box can read %s: what is secret belongs in values", to)
		}
		return d.write(in, to, mode)
	}); err != nil {
		return err
	}
	for to, rel := range links {
		if at := filepath.Join(d.dir, filepath.FromSlash(to)); !exists(at) { // all that it leads to was left out
			d.say(missing, rel)
			if err := os.Remove(at); err != nil {
				return err
			}
		}
	}
	return nil
}

// alias says what becomes of another name of a unit, which is a link to it.
func (d *draft) alias(root *os.Root, rel, of string) error {
	text, err := root.ReadFile(of)
	opts, _ := unit.Parse(text)
	if !slices.Contains(strings.Fields(strings.Join(unit.Options(opts, "Install", "Alias"), " ")), path.Base(rel)) {
		d.say("left out: %s, another name of %s. To keep it, name it with Alias= in the unit's [Install]", rel, path.Base(of))
	}
	return err
}

// link writes a link from one place of the bundle to another.
func (d *draft) link(at, to string) error {
	text, err := filepath.Rel(path.Dir(at), to)
	name := filepath.Join(d.dir, filepath.FromSlash(at))
	return errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o755), os.Symlink(text, name))
}
