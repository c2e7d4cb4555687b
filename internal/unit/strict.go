package unit

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/plaintext"
)

// Strict returns what else is wrong with the units of a new bundle. A box would take it, and then switch
// something off, or find that a service can't start. Releases that are older than a rule may break it, so
// boxes don't ask.
func (b Build) Strict() error {
	named := []string{}
	for _, f := range b.files {
		if err := cmp.Or(b.checkListed(f), f.checkLoads(), b.checkPrograms(f)); err != nil {
			return err
		}
		in, err := b.checkNamed(f)
		if err != nil {
			return err
		}
		named = append(named, in...)
	}
	if err := b.checkPlaces(named); err != nil {
		return err
	}
	if b.Data.Kept && len(b.Data.Folders) == 0 && !slices.ContainsFunc(b.files, func(f file) bool {
		return f.last("Service", "StateDirectory") != ""
	}) {
		return contract.Blame(fmt.Errorf("no unit has StateDirectory=, so nothing would go back: list the folders, as in "+
			`"data": ["/var/lib/%s"]`, b.Component), "data")
	}
	for _, f := range b.Files {
		if err := checkFragment(f.Path, b.read); err != nil {
			return err
		}
	}
	return nil
}

// checkListed refuses a unit that no list names and no other unit starts: boxes would disable and stop it, if
// an older release has enabled it.
func (b Build) checkListed(f file) error {
	for _, u := range slices.Concat(b.Units.Enable, b.Units.Inert) {
		if contract.UnitFile(u) == f.name {
			return nil
		}
	}
	if slices.ContainsFunc(b.files, func(other file) bool { return other.startsFile(f) }) {
		return nil
	}
	if contract.UnitFile(f.name) != f.name {
		return contract.Blame(fmt.Errorf("%q is for one instance, and a list means its template: rename the file to %q",
			f.name, strings.Replace(f.name, "@", "-", 1)), "units")
	}
	return contract.Blame(fmt.Errorf("%q is in neither enable nor inert, so boxes would switch it off: add it to enable, "+
		"or to inert if something else starts it", f.name), "units")
}

// effective returns the values of a list that count: an empty one takes back those before it.
func (f file) effective(section, name string) []string {
	all := Options(f.opts, section, name)
	for i := len(all) - 1; i >= 0; i-- {
		if all[i] == "" {
			return all[i+1:]
		}
	}
	return all
}

// checkLoads returns why the service manager would not load a unit. It is what systemd says in
// service_verify() and its like, for machines that have no systemd-analyze.
func (f file) checkLoads() error {
	must := func(section string, names ...string) error {
		if slices.ContainsFunc(names, func(n string) bool { return len(f.effective(section, n)) > 0 }) {
			return nil
		}
		return contract.In(contract.UnitsFolder+f.name, fmt.Errorf("the service manager would not load it: add %s= to [%s]",
			names[0], section))
	}
	switch path.Ext(f.name) {
	case ".timer":
		return must("Timer", "OnCalendar", "OnActiveSec", "OnBootSec", "OnStartupSec", "OnUnitActiveSec", "OnUnitInactiveSec",
			"OnClockChange", "OnTimezoneChange")
	case ".path":
		return must("Path", "PathExists", "PathExistsGlob", "PathChanged", "PathModified", "DirectoryNotEmpty")
	case ".socket":
		if truth(f.last("Socket", "Accept")) && f.last("Socket", "Service") != "" {
			return f.wrong("Service", f.last("Socket", "Service"), "with Accept=yes the service is %q: leave this out",
				f.starts())
		}
		return must("Socket", "ListenStream", "ListenDatagram", "ListenSequentialPacket", "ListenFIFO", "ListenSpecial",
			"ListenNetlink", "ListenMessageQueue", "ListenUSBFunction")
	case ".mount":
		where := f.last("Mount", "Where")
		if name := unit.UnitNamePathEscape(where) + ".mount"; where != "" && name != f.name {
			return f.wrong("Where", where, "the unit of this place must be named %q", name)
		}
		return must("Mount", "What")
	case ".service":
		return f.checkService(must)
	}
	return nil
}

func (f file) checkService(must func(section string, names ...string) error) error {
	starts, bus := f.effective("Service", "ExecStart"), f.last("Service", "BusName")
	once := Oneshot(f.opts) || len(starts) == 0 && bus == "" && f.last("Service", "Type") == ""
	stops := truth(f.last("Service", "RemainAfterExit")) && len(f.effective("Service", "ExecStop")) > 0
	if !once || !stops && f.last("Unit", "SuccessAction") == "" {
		if err := must("Service", "ExecStart"); err != nil {
			return err
		}
	}
	if len(starts) > 1 && !once {
		return f.wrong("ExecStart", starts[1], "only Type=oneshot can have a second ExecStart=: write ExecStartPre= for "+
			"what comes before the service")
	}
	if r := f.last("Service", "Restart"); once && (r == "always" || r == "on-success") {
		return f.wrong("Restart", r, "a oneshot can't have Restart=%s: use on-failure", r)
	}
	if f.last("Service", "Type") == "dbus" {
		return must("Service", "BusName")
	}
	return nil
}

// command matches the directives that run one.
var command = regexp.MustCompile(`^Exec(Condition|StartPre|Start|StartPost|Reload|Stop|StopPost)$`)

// checkPrograms refuses a command that the service manager could not run.
func (b Build) checkPrograms(f file) error {
	for _, o := range section(f.opts, "Service") {
		name := Program(o.Value)
		if !command.MatchString(o.Name) || name == "" {
			continue
		}
		rel, inside := strings.CutPrefix(path.Clean(name), b.current()+"/")
		at, there := b.File(rel)
		_, ours := b.File("bin/" + path.Base(name))
		switch {
		case strings.Contains(name, "/") && !path.IsAbs(name) && !strings.ContainsAny(name[:1], "%$"):
			return f.wrong(o.Name, o.Value, "%q must be an absolute path: %s/%s", name, b.current(), path.Clean(name))
		case !inside && ours && !strings.HasPrefix(name, path.Dir(b.current())) && !strings.ContainsAny(name, "%$"):
			return f.wrong(o.Name, o.Value, "%q is a program of the box, and not that of the bundle: write %s/bin/%s", name,
				b.current(), path.Base(name))
		case there && f.hasOwnUser() && at.Mode&0o005 != 0o005:
			return f.wrong(o.Name, o.Value, "%q has mode %04o, but the service does not run as root: run 'chmod 755' on it", rel,
				uint32(at.Mode))
		case there && at.Mode&0o111 == 0:
			return f.wrong(o.Name, o.Value, "%q is not executable: run 'chmod 755' on it", rel)
		}
	}
	return nil
}

// current is where the files of a build are on a box.
func (b Build) current() string { return layout.Root("/").Path(layout.Current, string(b.Component)) }

// inSluice matches the paths below a component's folder that stand in a value.
var inSluice = regexp.MustCompile(`/opt/sluice/([a-z0-9-]+)(/[A-Za-z0-9_.@+=\\%$/{}-]*)?`)

// checkNamed refuses a path that a unit names and that boxes will not have. It returns the folders of the
// bundle in which something is named: what stands beside that, a program can find.
func (b Build) checkNamed(f file) (folders []string, _ error) {
	for _, o := range f.opts {
		may := strings.HasPrefix(o.Name, "Condition") || strings.HasPrefix(o.Name, "Assert") ||
			strings.HasPrefix(o.Value, "-")
		for _, m := range inSluice.FindAllStringSubmatch(o.Value, -1) {
			if m[1] != string(b.Component) || strings.ContainsAny(m[2], "%$") {
				continue
			}
			rel, inside := strings.CutPrefix(path.Clean(m[0])+"/", b.current()+"/")
			rel = strings.TrimSuffix(rel, "/")
			_, isFile := b.File(rel)
			_, forgot := b.File(strings.TrimPrefix(path.Clean(m[2]), "/"))
			switch {
			case isFile:
				folders = append(folders, path.Dir(rel))
			case inside && (rel == "" || b.folder(rel)):
				folders = append(folders, cmp.Or(rel, "."))
			case may:
			case inside:
				return nil, f.wrong(o.Name, o.Value, "%q is not in the bundle: add it, or correct the name", rel)
			case forgot:
				return nil, f.wrong(o.Name, o.Value, "boxes have no %q: write %s%s", m[0], b.current(), m[2])
			}
		}
	}
	return folders, nil
}

func (b Build) folder(at string) bool {
	return slices.ContainsFunc(b.Files, func(f contract.File) bool { return strings.HasPrefix(f.Path, at+"/") })
}

// usual are the folders in which programs look for what is theirs.
var usual = []string{"bin", "etc", "lib", "libexec", "sbin", "share"}

// forManager matches files that are for systemd, where it reads none of a bundle. Deeper in a tree, a program may
// have such files as samples.
var forManager = regexp.MustCompile(`^(((usr/)?(etc|lib)/)?systemd/.*|(unit|services?)/[^/]*|[^/]*)` +
	`\.(service|socket|timer|path|target|mount|slice)$|^((usr/)?(etc|lib)/)?(sysusers|tmpfiles)(\.d)?/`)

// Misplaced reports whether a file of a bundle is for systemd, which would not read it there.
func Misplaced(at string) bool { return contract.MayLink(at) && forManager.MatchString(at) }

// checkPlaces refuses files that nobody reads. named are the folders that units name. Where there are none,
// another component may read anything.
func (b Build) checkPlaces(named []string) error {
	for _, command := range append([][]string{b.VersionCommand}, probes(b.Gate)...) {
		if len(command) > 0 {
			named = append(named, path.Dir(command[0]))
		}
	}
	for _, f := range b.Files {
		top, _, below := strings.Cut(f.Path, "/")
		if IsForManager(f.Path) {
			continue
		}
		if found := forManager.FindString(f.Path); found != "" {
			folder := contract.UnitsFolder
			if strings.Contains(found, "sysusers") {
				folder = contract.SysusersFolder
			} else if strings.Contains(found, "tmpfiles") {
				folder = contract.TmpfilesFolder
			}
			return fmt.Errorf("%q: the service manager does not read it there: move it to %s", f.Path, folder)
		}
		if len(b.files) > 0 && below && !slices.Contains(usual, top) && !slices.ContainsFunc(named, func(n string) bool {
			return n == "." || n == top || strings.HasPrefix(n, top+"/")
		}) {
			return fmt.Errorf("%q: nobody reads the folder %s/: move it to share/, or name it in a unit", f.Path, top)
		}
	}
	return nil
}

func probes(g contract.Gate) (out [][]string) {
	for _, p := range g.Probes {
		out = append(out, p.Exec)
	}
	return out
}

var (
	sysuser = regexp.MustCompile(`^([ugm]!?\s+"?[A-Za-z_][A-Za-z0-9_-]{0,30}"?(\s+\S+(\s[^:]*)?)?$|r\s+-\s+\d)`)
	tmpfile = regexp.MustCompile(`^[fFwdDevqQpLcbCxXrRzZtThHaAm][-+!=~^$?]* [/%]`)
)

// checkFragment refuses a line of sysusers.d(5) or tmpfiles.d(5) that systemd's tools can't read: a roll ends
// there.
func checkFragment(at string, read func(path string) ([]byte, error)) error {
	good, like := sysuser.MatchString, `u NAME - "What it is for"`
	if strings.HasPrefix(at, contract.TmpfilesFolder) {
		good = func(line string) bool {
			l, ok := parseLine(line)
			return ok && tmpfile.MatchString(l.Kind+" "+l.Name)
		}
		like = "d /path 0755 USER GROUP -"
	} else if !strings.HasPrefix(at, contract.SysusersFolder) {
		return nil
	}
	data, err := read(at)
	if err != nil {
		return err
	}
	n := 0
	for line := range strings.Lines(string(plaintext.Clean(data))) {
		n++
		line = strings.TrimSpace(line)
		columns := line
		if l, _ := parseLine(line); strings.HasPrefix(at, contract.TmpfilesFolder) { // its argument is free text
			columns = strings.TrimSuffix(line, l.Argument)
		}
		switch comment := trailingComment(columns); {
		case line == "" || line[0] == '#':
		case comment != "":
			err = fmt.Errorf("systemd takes %.80q for columns of this line: put a comment on a line of its own", comment)
		case !good(line):
			err = fmt.Errorf("%.80q must be like %s", line, like)
		}
		if err != nil {
			return contract.In(at, &contract.Mistake{Line: n, Err: err})
		}
	}
	return nil
}
