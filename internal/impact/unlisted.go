package impact

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// A file that no service lists changes on the disk, and the services go on with what they have read before. The gate
// then proves nothing about the file, and a mistake in it shows only at the next restart or boot.

// Unlisted returns the files of a build for which no service restarts or reloads, although one may read them.
func Unlisted(b Build) []string {
	return needed(b, unlisted(b.Manifest))
}

// Unloaded returns the files of Unlisted that a roll changes, adds or removes. changes are those of that roll.
func Unloaded(from, to Build, changes []Change) []string {
	restarted := 0
	for _, c := range changes {
		if _, service := to.Manifest.RestartOf(c.Unit); service && (c.Action == Start || c.Action == Restart) {
			restarted++
		}
	}
	if restarted == len(to.Manifest.Units.Restart) {
		return nil
	}
	files := compare(from.Manifest, to.Manifest)
	before, after := setOf(unlisted(from.Manifest)), setOf(unlisted(to.Manifest))
	return needed(to, slices.DeleteFunc(files.changed, func(file string) bool {
		return files.inOld(file) && !before[file] || files.inNew(file) && !after[file] || !before[file] && !after[file]
	}))
}

// forPeople matches documentation and licences.
var forPeople = regexp.MustCompile(`(?i)(^|/)(docs?|man|info|licen[cs]es?)/|\.(md|rst)$|(^|/)` +
	`(readme|licen[cs]e|copying|copyright|notice|authors|changelog|changes|news)(-[a-z0-9.]+)?(\.(txt|gz|html))?$`)

// unlisted returns the files that are in no list of a manifest, and that are neither for people nor for systemd.
func unlisted(m contract.Manifest) []string {
	// The programs of Sluice itself start anew for each job.
	if len(m.Units.Restart) == 0 || m.Data.Kept || m.Component == layout.Pipeline {
		return nil
	}
	index, listed := m.Index(), map[string]bool{}
	for _, service := range m.Units.Restart {
		if len(service.Inputs) == 0 {
			return nil
		}
		for _, name := range slices.Concat(service.Inputs, service.Reload) {
			file, _ := index.File(name)
			listed[file.Path] = true
		}
	}
	var files []string
	for _, f := range m.Files {
		top, _, _ := strings.Cut(f.Path, "/")
		installed := slices.Contains([]string{contract.UnitsFolder, contract.SysusersFolder, contract.TmpfilesFolder},
			top+"/")
		if !listed[f.Path] && !installed && !forPeople.MatchString(f.Path) {
			files = append(files, f.Path)
		}
	}
	return files
}

// needed leaves out the files that are read anew at each use: the programs of the gate, and what only the units of jobs
// name.
func needed(b Build, files []string) []string {
	if len(files) == 0 {
		return nil
	}
	m := b.Manifest
	ofServices, ofOthers := map[string]bool{}, map[string]bool{}
	inSet := regexp.MustCompile(regexp.QuoteMeta(layout.Root("/").Path(layout.Current, string(m.Component))) +
		`/([^\s"';]+)`)
	for _, name := range m.UnitFiles() {
		named := ofOthers
		if slices.ContainsFunc(m.Units.Restart, func(r contract.Restart) bool { return contract.UnitFile(r.Unit) == name }) {
			named = ofServices
		}
		for _, option := range b.options(name) {
			for _, match := range inSet.FindAllStringSubmatch(option.Value, -1) {
				file, _ := m.File(path.Clean(match[1]))
				named[file.Path] = true
			}
		}
	}
	commands := [][]string{m.VersionCommand}
	for _, probe := range m.Gate.Probes {
		commands = append(commands, probe.Exec)
	}
	for _, command := range commands {
		if len(command) > 0 {
			ofOthers[command[0]] = true
		}
	}
	return slices.DeleteFunc(files, func(file string) bool { return ofOthers[file] && !ofServices[file] })
}
