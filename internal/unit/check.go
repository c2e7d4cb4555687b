package unit

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// A file is a unit file of a build.
type file struct {
	name string
	opts Opts
}

// A Build is a manifest with its unit files.
type Build struct {
	contract.Manifest
	files []file
	read  func(path string) ([]byte, error)
}

// Open reads the unit files of a build. read returns a file of the bundle.
func Open(m contract.Manifest, read func(path string) ([]byte, error)) (Build, error) {
	b := Build{Manifest: m, read: read}
	for _, name := range m.UnitFiles() {
		data, err := read(contract.UnitsFolder + name)
		if err != nil {
			return b, err
		}
		f := file{name: name}
		if f.opts, err = Parse(data); err != nil {
			return b, contract.In(contract.UnitsFolder+name, err)
		}
		b.files = append(b.files, f)
	}
	return b, nil
}

// wrong is an error in a unit file, at the line of a directive with a value. Without that directive, it is an error of
// the whole file.
func (f file) wrong(directive, value, form string, args ...any) error {
	err := fmt.Errorf(form, args...)
	if i := slices.IndexFunc(f.opts, func(o Option) bool { return o.Name == directive && o.Value == value }); i >= 0 {
		err = &contract.Mistake{Line: f.opts[i].Line, Err: err}
	}
	return contract.In(contract.UnitsFolder+f.name, err)
}

// last returns the value of a directive that counts; "" if it is not there.
func (f file) last(section, name string) string { return Last(f.opts, section, name) }

// hasOwnUser reports whether a service runs as another user than root.
func (f file) hasOwnUser() bool {
	user := f.last("Service", "User")
	return user != "" && user != "root" && user != "0" || IsTrue(f.opts, "Service", "DynamicUser")
}

func (b Build) file(unit string) (file, bool) {
	i := slices.IndexFunc(b.files, func(f file) bool { return f.name == contract.UnitFile(unit) })
	if i < 0 {
		return file{}, false
	}
	return b.files[i], true
}

// Check returns why a box refuses the units of a build. read returns a file of the bundle.
func Check(m contract.Manifest, read func(path string) ([]byte, error)) error {
	b, err := Open(m, read)
	if err != nil {
		return err
	}
	if err := b.checkShipped(); err != nil {
		return err
	}
	for i, u := range m.Units.Quiesce {
		if f, _ := b.file(u); strings.HasSuffix(u, ".service") && !Oneshot(f.opts) {
			return contract.Blame(fmt.Errorf("%q is not a oneshot: a long-running service belongs in restart", u), "units",
				"quiesce", i)
		}
	}
	for i, u := range m.Units.Enable {
		if err := b.checkEnabled(u); err != nil {
			return contract.Blame(err, "units", "enable", i)
		}
	}
	for i, r := range m.Units.Restart {
		if f, _ := b.file(r.Unit); len(r.Reload) > 0 && f.last("Service", "ExecReload") == "" &&
			f.last("Service", "Type") != "notify-reload" {
			return contract.Blame(fmt.Errorf("%q has no ExecReload=: add it, or leave this out", r.Unit), "units", "restart", i,
				"reload")
		}
	}
	for _, f := range b.files {
		if err := cmp.Or(b.checkBonds(f), b.checkPair(f), b.checkProgram(f)); err != nil {
			return err
		}
		if m.Data.Kept && path.Ext(f.name) == ".service" && !Oneshot(f.opts) && !restarted(m, f.name) {
			return contract.Blame(fmt.Errorf("restart does not list %q, and so it would go on with the data of another build",
				f.name), "data")
		}
		if len(m.Values) == 0 && ReadsValues(m.Component, f.opts) && !strings.HasPrefix(f.last("Service",
			"EnvironmentFile"), "-") {
			return f.wrong("EnvironmentFile", f.last("Service", "EnvironmentFile"),
				"the manifest declares no values, so this file is not there: add values, or write EnvironmentFile=-/…")
		}
		for _, secret := range Secrets(m.Component, f.opts) {
			if !m.Values[secret].Secret {
				return f.wrong("LoadCredential", f.last("Service", "LoadCredential"),
					"the manifest does not declare secret %q: add it to values", secret)
			}
		}
	}
	return nil
}

// checkShipped refuses a manifest that handles a unit which it does not ship: somebody else's.
func (b Build) checkShipped() error {
	var restart []string
	for _, r := range b.Units.Restart {
		restart = append(restart, r.Unit)
	}
	for _, list := range []struct {
		name  string
		units []string
	}{{"enable", b.Units.Enable}, {"inert", b.Units.Inert}, {"restart", restart}, {"quiesce", b.Units.Quiesce}} {
		for i, u := range list.units {
			if !b.Ships(u) {
				return contract.Blame(fmt.Errorf("there is no file %q: add it, or correct the name",
					contract.UnitsFolder+contract.UnitFile(u)), "units", list.name, i)
			}
		}
	}
	return nil
}

// checkEnabled returns why a unit can't be enabled, or would never start or stop.
func (b Build) checkEnabled(u string) error {
	f, _ := b.file(u)
	if !slices.ContainsFunc(section(f.opts, "Install"), func(o Option) bool {
		return o.Name != "Also" && o.Name != "DefaultInstance"
	}) {
		return fmt.Errorf("the [Install] section of %q makes no link: add WantedBy=multi-user.target, or list it in inert", u)
	}
	for _, also := range strings.Fields(strings.Join(Options(f.opts, "Install", "Also"), " ")) {
		// systemctl enable follows Also=. Going back disables only what enable lists.
		if !slices.Contains(b.Units.Enable, also) {
			return fmt.Errorf("%q has Also=%s, but enable does not list that unit, so nothing would ever disable it: add it",
				u, also)
		}
	}
	if strings.HasSuffix(u, ".service") && !restarted(b.Manifest, u) && !Oneshot(f.opts) {
		return fmt.Errorf("%q runs for long, but restart does not list it, so nothing would ever start it: add it there", u)
	}
	return nil
}

func section(opts Opts, name string) (out Opts) {
	for _, o := range opts {
		if o.Section == name {
			out = append(out, o)
		}
	}
	return out
}

// checkBonds refuses dependencies between a component's units and Sluice's own. When
// apply restarts the service, systemd would stop apply with it.
func (b Build) checkBonds(f file) error {
	for _, directive := range []string{"Requires", "Requisite", "BindsTo", "PartOf", "Upholds"} {
		for _, v := range Options(f.opts, "Unit", directive) {
			for _, u := range strings.Fields(v) {
				if strings.HasPrefix(u, "sluice-") && b.Component != "sluice" {
					return f.wrong(directive, v, "with %s=%s, an update of this unit would stop the updater: leave it out",
						directive, u)
				}
			}
		}
	}
	return nil
}

// Starts returns the unit that a timer, path or socket starts; "" for any other unit.
func Starts(name string, opts Opts) string {
	return file{name: name, opts: opts}.starts()
}

// starts returns the unit that a timer, path or socket starts; "" if the unit is none of these.
func (f file) starts() string {
	kind, directive := "", "Unit"
	switch path.Ext(f.name) {
	case ".path":
		kind = "Path"
	case ".timer":
		kind = "Timer"
	case ".socket":
		kind, directive = "Socket", "Service"
	default:
		return ""
	}
	if set := f.last(kind, directive); set != "" {
		return set
	}
	service := strings.TrimSuffix(f.name, path.Ext(f.name))
	if truth(f.last(kind, "Accept")) {
		service += "@"
	}
	return service + ".service"
}

// checkPair refuses a timer, path or socket without the unit that it starts.
// systemd-analyze verify (252) does not notice that.
func (b Build) checkPair(f file) error {
	target := f.starts()
	if target == "" {
		return nil
	}
	if !strings.Contains(target, "%") && !b.Ships(target) {
		return contract.In(contract.UnitsFolder+f.name, fmt.Errorf("it starts %q, which the bundle does not have: add it to "+
			"units/", target))
	}
	if service, there := b.file(target); there && !Oneshot(service.opts) && !strings.Contains(target, "@") &&
		!restarted(b.Manifest, target) {
		return contract.Blame(fmt.Errorf("%q starts the long-running service %q: add that here, or after an update it would "+
			"go on with the old program", f.name, target), "units", "restart")
	}
	return nil
}

// truth reads a boolean as systemd does (systemd.syntax(7)).
func truth(value string) bool {
	return slices.Contains([]string{"1", "yes", "y", "true", "t", "on"}, strings.ToLower(value))
}

func restarted(m contract.Manifest, unit string) bool {
	return slices.ContainsFunc(m.Units.Restart, func(r contract.Restart) bool { return r.Unit == unit })
}

// commandPrefixes may stand before the program of a command line (systemd.service(5)).
const commandPrefixes = "@-:+!| "

// Program returns the program of a command line of systemd.
func Program(line string) string {
	first := strings.TrimLeft(line, commandPrefixes)
	if end := strings.IndexAny(first, " \t"); end >= 0 {
		first = first[:end]
	}
	return strings.Trim(first, `"'`)
}

// checkProgram refuses a service whose program should be in the bundle, and is not.
func (b Build) checkProgram(f file) error {
	for _, start := range Options(f.opts, "Service", "ExecStart") {
		rel, inside := strings.CutPrefix(path.Clean(Program(start)), b.current()+"/")
		if _, there := b.File(rel); inside && !there && !strings.ContainsAny(rel, "%$") {
			return f.wrong("ExecStart", start, "%q is not in the bundle: add it, or correct the name", rel)
		}
	}
	return nil
}
