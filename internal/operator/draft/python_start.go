package draft

import (
	"context"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// A webApplication is an object that a server calls for each request.
type webApplication struct {
	module, object string
	factory        bool // the object is a function that returns the application
	asgi           bool // and not WSGI
}

// The files in which projects have their application, the most likely first.
var applicationFiles = []string{"wsgi.py", "*/wsgi.py", "asgi.py", "*/asgi.py", "app.py", "main.py", "application.py",
	"server.py", "*.py", "*/__init__.py", "*/main.py", "*/app.py"}

var (
	builtApplication = regexp.MustCompile(`(?m)^(\w+) *(?::[^=\n]+)?= *(?:\w+\.)?` +
		`(?:Flask|Bottle|FastAPI|Starlette|Quart|Litestar|get_[aw]sgi_application|create_app|make_app)\(`)
	namedApplication   = regexp.MustCompile(`(?m)^(?:(?:async +)?def +|from +\S+ +import +)?(app|application) *(?:=|\(|$)`)
	applicationFactory = regexp.MustCompile(`(?m)^def +(create_app|make_app) *\(`)
	speaksASGI         = regexp.MustCompile(`\b(FastAPI|Starlette|Quart|Litestar|get_asgi_application)\(|async +def +app`)
	webProcess         = regexp.MustCompile(`(?m)^web: *(gunicorn|uvicorn|hypercorn|daphne|flask|python3?) +(.+)$`)
	bindsItself        = regexp.MustCompile(`(^| )(-b|--bind|-c|--config)\b|(?m:^bind *=)`)
)

// ownFiles returns the files of a project that match a pattern, without those of packages and tests.
func (p pythonProject) ownFiles(pattern string) []string {
	return slices.DeleteFunc(append(p.glob(pattern), p.glob("src/"+pattern)...), func(rel string) bool {
		top, _, _ := strings.Cut(rel, "/")
		return p.brought[top] || top == p.packages || top == p.virtualenv || strings.HasPrefix(top, "test") ||
			top == "conftest.py" || !moduleFile.MatchString(rel)
	})
}

var moduleFile = regexp.MustCompile(`^(\w+/)*\w+\.py$`)

// findBrought returns what pip has installed beside the application's own files.
func (p pythonProject) findBrought(own string) map[string]bool {
	brought := map[string]bool{}
	for _, name := range p.requirements() {
		brought[strings.ReplaceAll(name, "-", "_")] = true
	}
	for _, metadata := range p.glob("*.dist-info") {
		name, _, _ := strings.Cut(metadata, "-")
		if NameOf(name+".whl") == own {
			continue
		}
		brought[strings.ToLower(name)] = true
		files, _ := durable.ReadFile(filepath.Join(p.dir, metadata, "RECORD"), contract.MaxManifest)
		for line := range strings.Lines(string(files)) {
			brought[line[:strings.IndexAny(line+",", "/,")]] = true
		}
	}
	return brought
}

func moduleOf(rel string) string {
	rel = strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(rel, "src/"), ".py"), "/__init__")
	return strings.ReplaceAll(rel, "/", ".")
}

// webApplications returns what looks like one in a project, the most likely first.
func (p pythonProject) webApplications() (all []webApplication) {
	for _, form := range []*regexp.Regexp{builtApplication, applicationFactory, namedApplication} {
		for _, pattern := range applicationFiles {
			for _, rel := range p.ownFiles(pattern) {
				text := p.text(rel)
				if found := form.FindStringSubmatch(text); found != nil {
					all = append(all, webApplication{module: moduleOf(rel), object: found[1],
						factory: form == applicationFactory, asgi: speaksASGI.MatchString(text) || path.Base(rel) == "asgi.py"})
				}
			}
		}
	}
	return all
}

// has reports whether a package is in a project, or is one that boxes must have.
func (p pythonProject) has(name string) bool {
	_, installed := p.installed()[name]
	return installed || slices.Contains(p.requirements(), name)
}

// The values by which the operator says where a server listens.
const (
	addressValue = "${ADDRESS}"
	portValue    = "${PORT}"
	hostAndPort  = " --host " + addressValue + " --port " + portValue + " "
)

// gunicorn returns Python's arguments for that server, given its own.
func (p pythonProject) gunicorn(arguments string) string {
	if bindsItself.MatchString(arguments) || bindsItself.MatchString(p.text("gunicorn.conf.py")) {
		return "-m gunicorn " + arguments
	}
	return "-m gunicorn --bind " + addressValue + ":" + portValue + " " + arguments
}

// server returns Python's arguments for a server of the project that can run an application; "" if it has none.
func (p pythonProject) server(app webApplication) string {
	target := app.module + ":" + app.object
	either := func(plain, factory string) string {
		if app.factory {
			return factory
		}
		return plain
	}
	switch {
	case !app.asgi && p.has("gunicorn"):
		return p.gunicorn(either(target, target+"()"))
	case !app.asgi && p.has("waitress"):
		return "-m waitress --listen=" + addressValue + ":" + portValue + either(" ", " --call ") + target
	case (app.asgi || p.has("fastapi")) && p.has("uvicorn"):
		return "-m uvicorn" + hostAndPort + either("", "--factory ") + target
	case app.asgi && p.has("hypercorn"):
		return "-m hypercorn --bind " + addressValue + ":" + portValue + " " + either(target, target+"()")
	}
	return ""
}

// procfile returns Python's arguments for the web process of a Procfile, if that needs no shell.
func (d *draft) procfile(p pythonProject) string {
	found := webProcess.FindStringSubmatch(p.text("Procfile"))
	if found == nil {
		return ""
	}
	arguments, plain := d.unitArguments(found[2])
	if !plain {
		return ""
	}
	switch program := found[1]; program {
	case "gunicorn":
		return p.gunicorn(arguments)
	case "python", "python3":
		return arguments
	default:
		return "-m " + program + " " + arguments
	}
}

// startPython returns the command line of a project's service.
func (d *draft) startPython(ctx context.Context, p pythonProject, program string) (string, error) {
	p.brought = p.findBrought(d.name)
	if strings.TrimSuffix(program, ".py") == d.name { // the user has chosen it
		return d.script(program), nil
	}
	if arguments := d.procfile(p); arguments != "" {
		return pythonProgram + " " + arguments, nil
	}
	applications := p.webApplications()
	for _, app := range applications {
		if arguments := p.server(app); arguments != "" {
			return pythonProgram + " " + arguments, nil
		}
	}
	if command, err := d.installedCommand(ctx, p); command != "" || err != nil {
		return pythonProgram + " " + d.at(command), err
	}
	// pip puts the commands of all packages into bin/.
	ofPackage := path.Dir(program) == "bin" && p.packages == "." && path.Base(program) != d.name
	if program != "" && program != "manage.py" && !ofPackage {
		return d.script(program), nil
	}
	if len(applications) > 0 && p.has("flask") {
		d.say("Flask's own server is meant for development: install gunicorn beside it, and run this command again")
		return pythonProgram + " -m flask --app " + applications[0].module + " run" + strings.TrimRight(hostAndPort, " "), nil
	}
	module := strings.ReplaceAll(d.name, "-", "_")
	for _, pattern := range []string{module + ".py", "__main__.py", "main.py", "app.py", "server.py", "run.py"} {
		if found := p.ownFiles(pattern); len(found) > 0 {
			return pythonProgram + " " + d.at(found[0]), nil
		}
	}
	if found := p.ownFiles("*/__main__.py"); len(found) == 1 {
		return pythonProgram + " -m " + moduleOf(path.Dir(found[0])), nil
	}
	if found := p.ownFiles("*.py"); len(found) == 1 && found[0] != "manage.py" && found[0] != "setup.py" {
		return pythonProgram + " " + d.at(found[0]), nil
	}
	return "", outcome.Usage("%q is a Python application, but does not say how it starts: install its server beside it, "+
		"such as gunicorn or uvicorn, or add a file Procfile with a line such as 'web: python -m %s'", d.request.Source,
		module)
}

// installedCommand copies the command that pip has installed under the component's name, and returns where the bundle
// has it; "" if there is none.
func (d *draft) installedCommand(ctx context.Context, p pythonProject) (string, error) {
	command := "bin/" + d.name
	installed := path.Join(p.virtualenv, command)
	if p.virtualenv == "" || !exists(filepath.Join(p.dir, installed)) {
		return "", nil
	}
	err := d.each(ctx, p.dir, path.Dir(installed), func(rel string) string {
		if rel != installed {
			return ""
		}
		return command
	})
	if !exists(filepath.Join(d.dir, command)) {
		return "", err
	}
	return command, err
}

// script returns the command line of an executable file. A script in Python may name an interpreter of this machine.
func (d *draft) script(rel string) string {
	text, _ := readText(filepath.Join(d.dir, rel))
	if first, _, _ := strings.Cut(text, "\n"); strings.Contains(first, "python") {
		return pythonProgram + " " + d.at(rel)
	}
	return d.at(rel)
}
