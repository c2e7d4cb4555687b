package draft

import (
	"bufio"
	"bytes"
	"cmp"
	"debug/elf"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/durable"
	"sluice/internal/phrase"
	"sluice/internal/unit"
)

// What a package's services need, and would not find on a box. Only a person can tell what to do about it.

// A survey is what the units of a draft name.
type survey struct {
	*draft
	inUnits  map[string]bool // the paths
	programs []string        // of the draft, first those that a unit runs
	told     map[string]bool // the paths that have been named
}

// sayNeeds names the programs and the configuration that the services of a package would miss.
func (d *draft) sayNeeds() error {
	files, err := d.unitFiles()
	if err != nil {
		return err
	}
	s := &survey{draft: d, inUnits: map[string]bool{}, told: map[string]bool{}}
	on := d.enabled(files)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for _, option := range files[name].options {
			for _, at := range inPackage.FindAllString(option.Value, -1) {
				s.inUnits[at] = true
			}
			if on[name] || !isTemplate(name) && !files[name].installable {
				s.inspectOption(name, option.Name, option.Value)
			}
		}
	}
	var scripts []string
	err = fs.WalkDir(os.DirFS(d.dir), ".", func(rel string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || !e.Type().IsRegular():
		case bundle.Begins(filepath.Join(d.dir, rel), elf.ELFMAG) && s.names(rel):
			s.programs = slices.Insert(s.programs, 0, rel)
		case bundle.Begins(filepath.Join(d.dir, rel), elf.ELFMAG):
			s.programs = append(s.programs, rel)
		case s.names(rel) || serviceSetting.MatchString(rel):
			if at := s.firstMoved(rel); at != "" {
				d.say("%s names %s, which boxes have as %s: correct it if the service reads that", rel, at, d.onBox(at))
			}
		case bundle.IsProgram(filepath.Join(d.dir, rel)) && s.firstMoved(rel) != "":
			scripts = append(scripts, rel)
		}
		return err
	})
	if len(scripts) > 0 {
		d.say("these scripts name files where the package has them, and boxes have those below %s: %s", d.at(""),
			phrase.Some(scripts, maxNamed))
	}
	for _, rel := range s.programs {
		err = cmp.Or(err, s.inspectProgram(rel))
	}
	return err
}

// serviceSetting matches the files of etc/ that are no hooks of other programs.
var serviceSetting = regexp.MustCompile(`^etc/(default/.*|.*(conf|cfg|cnf|\.ini|\.ya?ml|\.toml|\.json|rc)[^/]*)$`)

// names reports whether a unit names a file of the draft.
func (s *survey) names(rel string) bool {
	return s.inUnits[s.at(rel)]
}

// firstMoved returns the first path in a text file, outside of comments, that is another one on boxes.
func (s *survey) firstMoved(rel string) string {
	text, isText := readText(filepath.Join(s.dir, rel))
	for _, at := range inPackage.FindAllString(comment.ReplaceAllString(text, ""), -1) {
		if isText && s.onBox(at) != at {
			return at
		}
	}
	return ""
}

var (
	// inEtc matches the paths at which a program looks for its settings.
	inEtc = regexp.MustCompile(`(?:^|[^\w./])(/etc/[A-Za-z0-9_.@+/-]*[A-Za-z0-9_])`)
	// demandsPath matches the directives with which a unit does not start unless a path is there (systemd.unit(5)).
	demandsPath = regexp.MustCompile(`^(Condition|Assert)(Path|File|Directory)`)
	// ofSystem matches those that every machine has, and the programs of that kind.
	ofSystem = regexp.MustCompile(`^/etc/(passwd|group|shadow|hosts|hostname|services|fstab|machine-id|localtime|` +
		`os-release|(resolv|nsswitch)\.conf|default|ssl(/certs.*)?|init\.d.*|systemd.*)$|` +
		`^(/usr)?/bin/(true|sh|bash|env|kill|pkill|echo|systemctl)$`)
)

// inspectOption names what a line of a unit that boxes start needs, and the package does not have.
func (s *survey) inspectOption(unitName, directive, value string) {
	optional := strings.HasPrefix(value, "-")
	if program := unit.Program(value); directive == "ExecStart" && !optional && path.IsAbs(program) &&
		!strings.HasPrefix(program, s.at("")) && !ofSystem.MatchString(program) {
		s.say("%s starts %s, which is not in the package. Boxes must have it. Or unpack its package and this one into one "+
			"folder, and give the folder", unitName, program)
	}
	if optional || !strings.HasPrefix(directive, "Exec") && !strings.HasPrefix(directive, "Environment") &&
		(!demandsPath.MatchString(directive) || strings.HasPrefix(value, "!")) {
		return
	}
	for _, found := range inEtc.FindAllStringSubmatch(value, -1) {
		if at := found[1]; !ofSystem.MatchString(at) && !s.told[at] {
			s.sayMissing(unitName, at)
		}
	}
}

// inspectProgram names the settings that a compiled program looks for, if no unit tells it where they are.
func (s *survey) inspectProgram(rel string) error {
	paths, err := pathsInEtc(filepath.Join(s.dir, rel))
	var moved []string
	for _, at := range paths {
		to, shipped := s.moved[at]
		switch {
		case s.told[at] || ofSystem.MatchString(at):
		case shipped && !s.inUnits[to]:
			s.told[at] = true
			moved = append(moved, at)
		case !shipped && s.names(rel) && s.onBox(at) == at && (s.scripts.names(at) || s.template(at) != ""):
			s.sayMissing(rel, at)
		}
	}
	if len(moved) > 0 {
		s.say("%s looks for %s, which boxes have below %s: name that in ExecStart=, if the program takes it", rel,
			phrase.Some(moved, maxNamed), s.at(""))
	}
	return err
}

// pathsInEtc returns the paths below /etc that stand in a program, which may be larger than the memory.
func pathsInEtc(name string) (paths []string, _ error) {
	file, err := durable.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	for in := bufio.NewReaderSize(file, 1<<20); ; {
		text, err := in.ReadSlice(0)
		if bytes.Contains(text, []byte("/etc/")) {
			for _, found := range inEtc.FindAllSubmatch(text, -1) {
				paths = append(paths, string(found[1]))
			}
		}
		if err == io.EOF {
			slices.Sort(paths)
			return slices.Compact(paths), nil
		}
		if err != nil && err != bufio.ErrBufferFull {
			return nil, err
		}
	}
}

// sayMissing names a file of /etc that somebody needs, and that the package does not have.
func (s *survey) sayMissing(who, at string) {
	s.told[at] = true
	instead := "" // no advice to pack what has no template: that may be a key
	if template := s.template(at); template != "" {
		instead = fmt.Sprintf(". Or copy %s to %s in this folder, and name %s in the unit", template, at[1:], s.at(at))
	}
	s.say("%s needs %s, which the package does not have: make it on each box%s", who, at, instead)
}

// template returns the file of the draft from which a script would make one in /etc; "" if there is none.
func (s *survey) template(at string) string {
	for _, suffix := range []string{"", ".default", ".in", ".template"} {
		for _, folder := range []string{"share/*/", "share/*/*/"} {
			found, _ := fs.Glob(os.DirFS(s.dir), folder+path.Base(at)+suffix)
			if len(found) > 0 && !hasFiles(filepath.Join(s.dir, found[0])) {
				return found[0]
			}
		}
	}
	return ""
}
