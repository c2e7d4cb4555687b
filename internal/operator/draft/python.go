package draft

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/outcome"
)

// A pythonProject is a folder with an application in Python. Its paths are relative to that folder.
type pythonProject struct {
	dir        string
	virtualenv string          // "" if there is none
	packages   string          // where pip has installed what it needs; "" if nowhere
	brought    map[string]bool // the files and folders at its top that pip has put there
}

const (
	pythonProgram = "/usr/bin/python3"
	// sitePackages is where a bundle has the packages of a virtualenv. The rest of that only works where it was made.
	sitePackages = "site-packages"
	pipForBoxes  = "pip install --target FOLDER --platform manylinux2014_x86_64 --python-version 3.11 " +
		"--only-binary=:all: -r requirements.txt"
)

// glob returns the paths in a project that match a pattern.
func (p pythonProject) glob(pattern string) []string {
	found, _ := fs.Glob(os.DirFS(p.dir), pattern)
	return found
}

// text returns a file of a project; "" if there is none.
func (p pythonProject) text(rel string) string {
	text, _ := readText(filepath.Join(p.dir, rel))
	return text
}

func findPython(dir string) (p pythonProject, found bool) {
	p.dir = dir
	if marks := slices.Concat(p.glob("pyvenv.cfg"), p.glob(".venv/pyvenv.cfg"), p.glob("venv/pyvenv.cfg"),
		p.glob("*/pyvenv.cfg")); len(marks) > 0 {
		p.virtualenv = path.Dir(marks[0])
		libraries, _ := fs.Glob(os.DirFS(filepath.Join(dir, p.virtualenv)), "lib/python*/"+sitePackages)
		if len(libraries) > 0 {
			p.packages = path.Join(p.virtualenv, libraries[0])
		}
		return p, true
	}
	if marks := slices.Concat(p.glob("*.dist-info"), p.glob("*/*.dist-info")); len(marks) > 0 {
		p.packages = path.Dir(marks[0])
		return p, true
	}
	return p, len(p.glob("requirements.txt"))+len(p.glob("pyproject.toml")) > 0
}

var (
	requirement    = regexp.MustCompile(`(?m)^([A-Za-z0-9][\w.-]*)[^;:\n]*$`) // without a marker, and no URL
	projectVersion = regexp.MustCompile(`(?m)^\[(?:project|tool\.poetry)\]\s*\n` +
		`(?:[^\[\n].*\n|\n)*?version *= *["']([^"']+)`)
	seesSystem     = regexp.MustCompile(`(?m)^include-system-site-packages *= *true`)
	installerFile  = regexp.MustCompile(`^pip(-[^/]*)?/|^__editable__`)
	virtualenvFile = regexp.MustCompile(`^((bin|include|lib|lib64)(/|$)|pyvenv\.cfg$)`)
	compiledFor    = regexp.MustCompile(`\.cpython-3([0-9]+)`)
)

// requirements returns the packages that requirements.txt names.
func (p pythonProject) requirements() (names []string) {
	for _, found := range requirement.FindAllStringSubmatch(p.text("requirements.txt"), -1) {
		names = append(names, NameOf(found[1]+".whl"))
	}
	return names
}

// installed returns the versions of the packages in a project, by their names.
func (p pythonProject) installed() map[string]string {
	versions := map[string]string{}
	for _, folder := range []string{".", p.packages} {
		entries, _ := os.ReadDir(filepath.Join(p.dir, folder))
		for _, e := range entries {
			stem, isMetadata := strings.CutSuffix(strings.Replace(e.Name(), ".egg-info", ".dist-info", 1), ".dist-info")
			name, version, _ := strings.Cut(stem, "-")
			if name = NameOf(name + ".whl"); isMetadata || e.IsDir() && versions[name] == "" {
				versions[name] = version
			}
		}
	}
	return versions
}

// python takes an application with its packages. program is the executable file of its folder, if there is just one.
func (d *draft) python(ctx context.Context, p pythonProject, program string) error {
	if err := d.checkRequirements(p); err != nil {
		return err
	}
	searched, err := d.copyPython(ctx, p)
	if err == nil {
		err = d.inspectExtensions()
	}
	if err != nil {
		return err
	}
	start, err := d.startPython(ctx, p, program)
	if err != nil {
		return err
	}
	if found := projectVersion.FindStringSubmatch(p.text("pyproject.toml")); found != nil {
		d.version = cmp.Or(d.version, inVersion(found[1]))
	}
	d.version = cmp.Or(d.version, inVersion(p.installed()[d.name]))
	d.say("it starts with the %s of the box: %s", pythonProgram, start)
	// Without a terminal, Python would keep what the application prints from the journal.
	if err := d.service(start, d.at(""), "PYTHONPATH="+strings.Join(searched, ":"), "PYTHONUNBUFFERED=1"); err != nil {
		return err
	}
	return d.manifest(ctx, "")
}

// checkRequirements says what the application needs and does not bring along.
func (d *draft) checkRequirements(p pythonProject) error {
	installed, required := p.installed(), p.requirements()
	missing := slices.DeleteFunc(slices.Clone(required), func(name string) bool {
		_, is := installed[name]
		return is
	})
	system := seesSystem.MatchString(p.text(path.Join(p.virtualenv, "pyvenv.cfg")))
	switch {
	case p.virtualenv != "" && !system && len(missing) > 0 && len(missing) == len(required):
		return outcome.Usage("the virtualenv %s of %q has nothing of requirements.txt: run '%[1]s/bin/python -m pip install "+
			"-r requirements.txt' there first", p.virtualenv, d.request.Source)
	case len(missing) > 0:
		d.say("boxes must have these of requirements.txt, which are not in the folder: %s. To bring them along, "+
			"install them into a virtualenv in the folder, or with 'pip install --target'", strings.Join(missing, ", "))
	case system:
		d.say("the virtualenv %s also sees the packages of this machine: boxes must have those that it uses", p.virtualenv)
	}
	return nil
}

// copyPython copies a project, and returns the folders in which Python finds its modules on a box.
func (d *draft) copyPython(ctx context.Context, p pythonProject) (searched []string, _ error) {
	d.virtualenv = p.virtualenv
	if err := makeFolder(d.dir); err != nil { // the project may have nothing but its virtualenv
		return nil, err
	}
	if err := d.each(ctx, p.dir, ".", func(rel string) string {
		if p.virtualenv == "." && virtualenvFile.MatchString(rel) {
			return ""
		}
		return d.inPlace(rel)
	}); err != nil {
		return nil, err
	}
	searched = []string{d.at("")}
	if len(p.glob("src/*/*.py"))+len(p.glob("src/*.py")) > 0 { // which `pip install -e` has put on the path
		searched = append(searched, d.at("src"))
	}
	if p.packages == "" || p.packages == "." {
		return searched, nil
	}
	if p.virtualenv == "" {
		return append(searched, d.at(p.packages)), nil
	}
	d.say("%s/ has the packages from %s. The rest of that virtualenv is left out", sitePackages, p.packages)
	for _, rel := range p.glob(path.Join(p.packages, "*.pth")) {
		if outside := linesOutside(p, rel); len(outside) > 0 {
			d.say("boxes don't have %s, which %s names: install that package without -e", outside[0], path.Base(rel))
		}
	}
	return append(searched, d.at(sitePackages)), d.each(ctx, p.dir, p.packages, func(rel string) string {
		if rel = strings.TrimPrefix(rel, p.packages+"/"); installerFile.MatchString(rel) {
			return ""
		}
		return path.Join(sitePackages, rel)
	})
}

// linesOutside returns the folders outside of a project that a .pth file puts on Python's path.
func linesOutside(p pythonProject, rel string) (outside []string) {
	dir, _ := filepath.Abs(p.dir)
	for line := range strings.FieldsSeq(p.text(rel)) {
		if path.IsAbs(line) && !strings.HasPrefix(line+"/", dir+"/") {
			outside = append(outside, line)
		}
	}
	return outside
}

// inspectExtensions finds out for which boxes the compiled modules of the draft are.
func (d *draft) inspectExtensions() error {
	minor := ""
	err := filepath.WalkDir(d.dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".so" && path.Ext(name) != ".pyd" {
			return err
		}
		if path.Ext(name) == ".pyd" || bundle.IsForMacOS(name) {
			return outcome.Usage("the packages in %q are not built for Linux, as %s shows. Install them for your boxes, "+
				"in place of a virtualenv: '%s'", d.request.Source, e.Name(), pipForBoxes)
		}
		d.platform = cmp.Or(bundle.PlatformOf(name), d.platform)
		if found := compiledFor.FindStringSubmatch(e.Name()); found != nil {
			minor = found[1]
		}
		return nil
	})
	if minor != "" {
		d.say("some packages are compiled for Python 3.%s on %s, so that is what boxes should have", minor, d.platform)
	}
	return err
}
