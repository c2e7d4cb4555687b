package draft

import (
	"context"
	"errors"
	"fmt"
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

// unread are the parts of a package that no service needs, or that only work where the package puts them.
var unread = regexp.MustCompile(`^(include/|share/(doc|man|info|locale|lintian|bug|menu|icons|applications|metainfo|` +
	`bash-completion|zsh|fish|doc-base|apport|reportbug)/|etc/(init|init\.d|cron[a-z.]*|logrotate\.d|rc.*\.d|ufw|` +
	`apparmor\.d|network|bash_completion\.d|systemd)/|lib/(systemd|tmpfiles\.d|sysusers\.d|udev)/|var/|run/)`)

// worthNaming are those of them that count on a machine on which the package is installed.
var worthNaming = regexp.MustCompile(`^(etc|var|run|lib/udev|lib/systemd/system(-generators)?)/`)

// belowUsr returns a path of a package as it would be if /usr were the root.
func belowUsr(rel string) string {
	return strings.TrimPrefix(strings.TrimPrefix(rel, "usr/"), "local/")
}

// place is where a bundle has a file that a package installs; "" if nowhere.
func (d *draft) place(rel string) string {
	rel = belowUsr(rel)
	folder, name := path.Split(rel)
	switch folder {
	case "lib/systemd/system/", "etc/systemd/system/":
		return contract.UnitsFolder + withoutInstance(name)
	case "lib/sysusers.d/", "lib/tmpfiles.d/", "etc/sysusers.d/", "etc/tmpfiles.d/":
		if path.Ext(name) != ".conf" { // systemd reads no other
			return ""
		}
		if stem := strings.TrimSuffix(name, ".conf"); stem != d.name && !strings.HasPrefix(stem, d.name+"-") {
			name = d.name + "-" + name
		}
		return path.Base(folder) + "/" + name
	case "sbin/":
		return "bin/" + name
	}
	if unread.MatchString(rel) && !d.commands[rel] || unit.Misplaced(rel) {
		if worthNaming.MatchString(rel) && !slices.Contains(d.omitted.unread, rel) && !d.commands[rel] {
			d.omitted.unread = append(d.omitted.unread, rel)
		}
		return ""
	}
	return rel
}

// keptBelow has where the directives make their folders.
var keptBelow = map[string]string{"StateDirectory": "var/lib", "CacheDirectory": "var/cache",
	"LogsDirectory": "var/log"}

// tree takes what a package installs, and has its units name the files where boxes have them.
func (d *draft) tree(ctx context.Context, source string) error {
	d.commands = commandsOf(source)
	if err := d.each(ctx, source, ".", d.place); err != nil {
		return err
	}
	if err := d.completeUnits(source); err != nil {
		return err
	}
	kept := map[string][]string{} // by the directive that makes it
	for directive, base := range keptBelow {
		entries, _ := os.ReadDir(filepath.Join(source, base))
		for _, e := range entries {
			if e.IsDir() && base+"/"+e.Name() != "var/lib/systemd" {
				kept[directive] = append(kept[directive], e.Name())
			}
		}
	}
	files, _ := filepath.Glob(filepath.Join(d.dir, contract.UnitsFolder, "*.service"))
	if len(files) == 0 {
		program, start, err := d.starts(d.dir)
		if err != nil {
			return err
		}
		if start != "" {
			return errors.Join(d.service(start, "%S/"+d.name), d.manifest(ctx, ""))
		}
		return d.finish(ctx, program, "%S/"+d.name)
	}
	program, owned := "", false
	for _, file := range files {
		started, err := d.adapt(file, kept)
		if err != nil {
			return err
		}
		if program == "" || filepath.Base(file) == d.name+".service" {
			program = started
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		owned = owned || len(unit.Declares(data)) > 0
	}
	if !owned {
		if err := d.scripted(source); err != nil {
			return err
		}
	}
	if err := d.sayNeeds(); err != nil {
		return err
	}
	return d.manifest(ctx, program)
}

// service matches the line that begins the section. Comments may name it, too.
var service = regexp.MustCompile(`(?m)^\[Service\][ \t]*\n`)

// withLines adds lines where the section of a service begins, so that the unit's own override them.
func withLines(text string, lines ...string) string {
	if at := service.FindStringIndex(text); at != nil {
		return text[:at[1]] + strings.Join(lines, "\n") + "\n" + text[at[1]:]
	}
	return text
}

// distPackages is where a bundle has the Python modules of a Debian package.
const distPackages = "lib/python3/dist-packages"

// adapt changes a unit of a package: its paths, and what the package's scripts would have made. It returns the
// program of the bundle that the unit starts.
func (d *draft) adapt(file string, kept map[string][]string) (program string, _ error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	text := d.onBox(string(data))
	opts, err := unit.Parse([]byte(text))
	if err != nil {
		return "", fmt.Errorf("%s: %w", filepath.Base(file), err)
	}
	last := func(name string) string {
		all := unit.Options(opts, "Service", name)
		return append([]string{""}, all...)[len(all)]
	}
	var more []string
	if user := last("User"); userName.MatchString(user) && user != "root" && last("DynamicUser") == "" {
		own := maps.Clone(kept) // another unit may have another user
		if len(own["StateDirectory"]) == 0 {
			own["StateDirectory"] = []string{user}
		}
		for directive, names := range own {
			if last(directive) == "" {
				more = append(more, d.folderLines(directive, names)...)
			}
		}
		if err := d.account(user); err != nil {
			return "", err
		}
	}
	if hasFiles(filepath.Join(d.dir, distPackages)) {
		text = withLines(text, "Environment=PYTHONPATH="+d.at(distPackages))
		d.say("its units have a PYTHONPATH for the modules in %s", distPackages)
	}
	if len(more) > 0 {
		slices.Sort(more)
		text = withLines(text, more...)
		d.say("units/%s has %s now, since no script of the package runs on boxes", filepath.Base(file),
			strings.Join(more, ", "))
	}
	for _, variables := range unit.Options(opts, "Service", "EnvironmentFile") { // as arguments, often
		if rel, ours := strings.CutPrefix(strings.TrimPrefix(variables, "-"), d.at("")+"/"); ours && filepath.IsLocal(rel) &&
			exists(filepath.Join(d.dir, rel)) {
			if err := d.edit(rel, d.onBox); err != nil {
				return "", err
			}
		}
	}
	for _, text := range slices.Concat(unit.Options(opts, "Service", "ExecStart"),
		unit.Options(opts, "Service", "Environment")) {
		if err := d.configuration(text); err != nil {
			return "", err
		}
	}
	for _, start := range unit.Options(opts, "Service", "ExecStart") {
		if rel, ours := strings.CutPrefix(unit.Program(start), d.at("")+"/"); ours {
			program = rel
		}
	}
	return program, os.WriteFile(file, []byte(text), 0o644)
}

// folderLines returns the lines of a unit that make some folders, as private as the package's scripts would.
func (d *draft) folderLines(directive string, names []string) []string {
	lines, mode := []string{directive + "=" + strings.Join(names, " ")}, uint64(usualMode)
	for _, name := range names {
		mode &= d.scripts.mode(path.Join("/", keptBelow[directive], name))
	}
	if mode != usualMode {
		lines = append(lines, fmt.Sprintf("%sMode=%04o", directive, mode))
	}
	return lines
}

// account has boxes make an account, if the package has its scripts do that.
func (d *draft) account(name string) error {
	fragments, _ := filepath.Glob(filepath.Join(d.dir, contract.SysusersFolder, "*"))
	for _, f := range fragments {
		if data, err := os.ReadFile(f); err != nil || slices.Contains(unit.Users(data), name) {
			return err
		}
	}
	if slices.Contains([]string{"root", "nobody", "www-data", "daemon"}, name) {
		return nil
	}
	d.say("boxes get the account %s, from %s", name, contract.SysusersFolder)
	return d.write(strings.NewReader(fmt.Sprintf("u %s - \"Runs %s\" /var/lib/%[1]s\n", name, d.name)),
		fmt.Sprintf("%s%s-%s.conf", contract.SysusersFolder, d.name, name), 0o644)
}
