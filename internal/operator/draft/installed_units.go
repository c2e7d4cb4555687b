package draft

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/unit"
)

// unitFolders are where a package installs units. A file in a later one replaces that of its name in an earlier one.
var unitFolders = []string{"lib/systemd/system", "usr/lib/systemd/system", "usr/local/lib/systemd/system",
	"etc/systemd/system"}

// installedUnits returns the texts of the files in a tree's folders of units that match a pattern, by their paths.
func installedUnits(tree, pattern string) map[string]string {
	texts := map[string]string{}
	root, err := os.OpenRoot(tree)
	if err != nil {
		return texts
	}
	defer root.Close()
	for _, folder := range unitFolders {
		found, _ := fs.Glob(root.FS(), folder+"/"+pattern)
		for _, rel := range found {
			if info, err := root.Lstat(rel); err == nil && info.Mode().IsRegular() {
				texts[rel], _ = readText(filepath.Join(tree, rel))
			} else if target, _ := root.Readlink(rel); strings.HasSuffix(target, "/dev/null") { // it masks another
				texts[rel] = ""
			}
		}
	}
	return texts
}

// commandsOf returns the files that the services of a tree run. Some are where a bundle has nothing else, as in
// /etc/init.d.
func commandsOf(tree string) map[string]bool {
	commands := map[string]bool{}
	for _, text := range installedUnits(tree, "*.service") {
		options, _ := unit.Parse([]byte(text))
		for _, option := range options {
			if strings.HasPrefix(option.Name, "Exec") {
				commands[belowUsr(strings.TrimPrefix(unit.Program(option.Value), "/"))] = true
			}
		}
	}
	return commands
}

// ofOneInstance matches the name of a unit file such as tor@default.service.
var ofOneInstance = regexp.MustCompile(`^([^@]+)@([^@]+)(\.[a-z]+)$`)

// withoutInstance returns the name that a bundle gives a unit file. In its manifest, an instance means the template.
func withoutInstance(name string) string { return ofOneInstance.ReplaceAllString(name, "$1-$2$3") }

// inPath matches a path with a specifier, up to its end.
var inPath = regexp.MustCompile(`/[A-Za-z0-9_.@+/-]*%[A-Za-z0-9_.@+/%-]*`)

// completeUnits writes into the units of the draft what systemd would take from their surroundings: drop-ins, and what
// their names mean in paths (systemd.unit(5), "Specifiers").
func (d *draft) completeUnits(source string) error {
	units, dropIns := installedUnits(source, "*.*"), installedUnits(source, "*.d/*.conf")
	var renamed []string
	for rel := range units {
		if name := path.Base(rel); withoutInstance(name) != name {
			renamed = append(renamed, name, withoutInstance(name))
		}
	}
	done := map[string]bool{}
	for _, rel := range slices.Sorted(maps.Keys(units)) {
		name := path.Base(rel)
		at := contract.UnitsFolder + withoutInstance(name)
		if done[at] || !exists(filepath.Join(d.dir, at)) {
			continue
		}
		done[at] = true
		if withoutInstance(name) != name {
			d.say("%s is %s now: a bundle has no unit file for one instance", name, at)
		}
		if err := d.edit(at, func(text string) string {
			text += d.dropInsOf(name, dropIns)
			return d.modernize(at, expandName(strings.NewReplacer(renamed...).Replace(text), name))
		}); err != nil {
			return err
		}
	}
	return nil
}

// dropInsOf returns the drop-ins of a unit as one text, in the order of their names (systemd.unit(5)).
func (d *draft) dropInsOf(name string, dropIns map[string]string) (text string) {
	byName := map[string]string{}
	for _, folder := range unitFolders {
		for rel, dropIn := range dropIns {
			if path.Dir(rel) == path.Join(folder, name+".d") {
				byName[path.Base(rel)] = dropIn
				d.omitted.unread = slices.DeleteFunc(d.omitted.unread, func(s string) bool { return s == belowUsr(rel) })
			}
		}
	}
	for _, file := range slices.Sorted(maps.Keys(byName)) {
		text += "\n# From " + file + "\n" + byName[file]
	}
	return text
}

// expandName replaces the specifiers that the name of a unit file decides, where they stand in the way.
func expandName(text, name string) string {
	stem := strings.TrimSuffix(name, path.Ext(name))
	prefix, instance, _ := strings.Cut(stem, "@")
	pairs := []string{"%%", "%%", "%p", prefix}
	if !isTemplate(name) {
		pairs = append(pairs, "%N", stem, "%n", name)
	}
	if instance != "" { // the file is renamed, so that they would mean something else
		return strings.NewReplacer(append(pairs, "%i", instance, "%I", instance)...).Replace(text)
	}
	return inPath.ReplaceAllStringFunc(text, strings.NewReplacer(pairs...).Replace)
}

// deprecated are the lines of which systemd-analyze warns, so that a bundle can't have them, and their successors.
var deprecated = []struct {
	line      *regexp.Regexp
	successor string
}{
	{regexp.MustCompile(`(?m)^KillMode=none`), "KillMode=process"},
	{regexp.MustCompile(`(?m)^(StandardOutput|StandardError)=syslog`), "$1=journal"},
	{regexp.MustCompile(`(?m)^(PIDFile|ListenStream|ListenDatagram)=/var/run/`), "$1=/run/"},
	{regexp.MustCompile(`(?m)^MemoryLimit=`), "MemoryMax="},
}

func (d *draft) modernize(rel, text string) string {
	for _, old := range deprecated {
		text = old.line.ReplaceAllStringFunc(text, func(line string) string {
			successor := old.line.ReplaceAllString(line, old.successor)
			d.say("%s has %s in place of %s, which systemd has deprecated", rel, successor, line)
			return successor
		})
	}
	return text
}
