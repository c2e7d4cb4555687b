package draft

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/phrase"
)

// The scripts of a package don't run on boxes. A service that gives up root by itself needs the account and the folders
// that they make: without the folder, it may run well and lose what it should keep.

var (
	continued = regexp.MustCompile(`\\\n\s*`)
	assigned  = regexp.MustCompile(`(?m)^\s*([A-Za-z_]+)=([\w./-]+)\s*$`)
	gives     = regexp.MustCompile(`\bchown\s+(?:-\S+\s+)*([\w-]+)(?::([\w-]*))?\s+([^\n;&|<>]*)`)
	variable  = regexp.MustCompile(`\$(\w+|\{\w+\})`)
	userName  = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_-]*$`)
	keeps     = regexp.MustCompile(`^/var/(lib|cache|log|spool)/[\w.-]+$`)

	managesUnits = regexp.MustCompile(`\b(deb-systemd-helper|systemctl\s+(-\S+\s+)*(enable|disable|preset))\b`)
	enablesUnit  = regexp.MustCompile(`(?m)(?:^|[;&|]|\bthen|\belse)\s*(?:\S*/)?` +
		`(?:deb-systemd-helper|systemctl)\s+(?:-\S+\s+)*(?:enable|preset)\s+([^\n;&|<>]*)`)
	// What dh_installsystemd --no-enable writes: it enables a unit again only if somebody has enabled it before.
	onlyIfEnabled = regexp.MustCompile(`\bdeb-systemd-helper\s+debian-installed\s+([^\n;&|<>]*)`)
)

// scripts are those that run when a package is installed.
type scripts struct {
	text string // without quotes and comments, and with the variables that are plain
}

var comment = regexp.MustCompile(`(?m)^\s*#.*$`)

func readScripts(control string) *scripts {
	before, _ := durable.ReadFile(filepath.Join(control, "preinst"), maxText)
	after, _ := durable.ReadFile(filepath.Join(control, "postinst"), maxText)
	text := comment.ReplaceAllString(string(before)+"\n"+string(after), "")
	text = describesUser.ReplaceAllString(continued.ReplaceAllString(text, " "), "$1")
	text = strings.NewReplacer(`"`, "", "'", "").Replace(text)
	values := map[string]string{}
	for _, m := range assigned.FindAllStringSubmatch(text, -1) {
		values[m[1]] = cmp.Or(values[m[1]], m[2])
	}
	return &scripts{text: variable.ReplaceAllStringFunc(text, func(use string) string {
		return cmp.Or(values[strings.Trim(use, "${}")], use)
	})}
}

// enables reports whether a first install enables a unit. A source that says nothing about units, in scripts or for
// lack of them, leaves that to its user, who wants them to run.
func (s *scripts) enables(name string) bool {
	if s == nil || !managesUnits.MatchString(s.text) {
		return true
	}
	has := func(command *regexp.Regexp) bool {
		return slices.ContainsFunc(command.FindAllStringSubmatch(s.text, -1), func(m []string) bool {
			units := strings.Fields(m[1])
			return slices.Contains(units, name) || slices.Contains(units, strings.TrimSuffix(name, ".service"))
		})
	}
	return has(enablesUnit) && !has(onlyIfEnabled)
}

// names reports whether the scripts have to do with a path.
func (s *scripts) names(at string) bool {
	return s != nil && slices.Contains(inPackage.FindAllString(s.text, -1), at)
}

// scripted has boxes make what a package's scripts would, for services whose units don't say as whom they run. source
// has the files of the package.
func (d *draft) scripted(source string) error {
	script := ""
	if d.scripts != nil {
		script = d.scripts.text
	}
	for _, name := range d.scripts.accounts() {
		if name == "" {
			d.say("a script of the package makes an account that boxes need, too: read 'dpkg-deb -I FILE postinst', and write "+
				"%s%s.conf", contract.SysusersFolder, d.name)
		} else if err := d.account(name); err != nil {
			return err
		}
	}
	owners := map[string]string{}
	found, _ := fs.Glob(os.DirFS(source), "var/*/*")
	for _, rel := range found {
		st, err := os.Lstat(filepath.Join(source, rel))
		if at := "/" + rel; err == nil && st.IsDir() && keeps.MatchString(at) {
			owners[at] = "root root"
		}
	}
	for _, m := range gives.FindAllStringSubmatch(script, -1) {
		for at := range strings.FieldsSeq(m[3]) {
			if keeps.MatchString(at) {
				owners[at] = m[1] + " " + cmp.Or(m[2], "-")
			}
		}
	}
	maps.DeleteFunc(owners, func(at, _ string) bool { // which belong to others
		return slices.Contains([]string{"systemd", "runit"}, path.Base(at))
	})
	if len(owners) == 0 {
		return nil
	}
	lines, folders := "", slices.Sorted(maps.Keys(owners))
	for _, at := range folders {
		lines += fmt.Sprintf("d %s %04o %s\n", at, d.scripts.mode(at), owners[at])
	}
	d.say(`boxes get %s, from %s. If the service's data is to go back with a release, list its folder in "data"`,
		strings.Join(folders, ", "), contract.TmpfilesFolder)
	if nested := foldersIn(source, folders); len(nested) > 0 { // an unpacked package does not tell their owners
		d.say("boxes don't get %s. If the service needs that, add a line to %s, with the owner and mode that 'dpkg-deb -c "+
			"FILE' shows", phrase.Some(nested, maxNamed), contract.TmpfilesFolder)
	}
	return d.write(strings.NewReader(lines), contract.TmpfilesFolder+d.name+"-folders.conf", 0o644)
}

// foldersIn returns the folders that a package has in some of its folders.
func foldersIn(source string, parents []string) (found []string) {
	for _, parent := range parents {
		entries, _ := os.ReadDir(filepath.Join(source, parent))
		for _, e := range entries {
			if e.IsDir() {
				found = append(found, path.Join(parent, e.Name()))
			}
		}
	}
	return found
}
