package unit

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/phrase"
)

// Advice returns what a build lacks that nothing demands: a line each. Each line needs evidence that it applies, or
// people learn to skip all of them. tree has the files of the build.
func (b Build) Advice(tree fs.FS) ([]string, error) {
	out := b.comments()
	users, err := b.accounts()
	if err != nil {
		return nil, err
	}
	if len(users) > 0 {
		out = append(out, "Boxes must have the account "+strings.Join(users, ", ")+" already: no file in "+
			"sysusers.d/ makes it")
	}
	closed, err := b.closed()
	if err != nil {
		return nil, err
	}
	if len(closed) > 0 {
		out = append(out, fmt.Sprintf("Only root can read %s on a box, and no service runs as root: run 'chmod a+r' on what "+
			"is no secret, and make a value of what is", phrase.Some(closed, maxNamed)))
	}
	if units := b.unitsThat(b.mayCutOff); len(units) > 0 {
		out = append(out, strings.Join(units, ", ")+" may change the network. So that no release cuts a box off for good, "+
			`add the probe {"store": "5m"} to the gate in manifest.json`)
	}
	if units := b.unitsThat(b.staysDown); len(units) > 0 {
		out = append(out, "No Restart= in "+strings.Join(units, ", ")+": if it fails, only Sluice starts it again, which "+
			"takes longer than the service manager would")
	}
	if units := b.unitsThat(func(f file) bool { return b.needsSocket(f, tree) }); len(units) > 0 {
		out = append(out, "Each roll drops the connections of "+strings.Join(units, ", ")+". With a socket unit, clients "+
			"wait instead: see sluice-manifest(5)")
	}
	if uses := b.Novelties(); len(uses) > 0 {
		out = append(out, fmt.Sprintf("Only boxes that read manifest %s take this bundle, because of %s",
			contract.NoveltiesSince, phrase.Some(uses, maxNamed)))
	}
	return out, nil
}

// maxNamed is how many things a line of advice names, if there may be many.
const maxNamed = 3

func (b Build) unitsThat(are func(file) bool) (names []string) {
	for _, f := range b.files {
		if are(f) {
			names = append(names, f.name)
		}
	}
	return names
}

// quotedOrComment matches a quoted word, or else what other formats take for a comment at the end of a line.
var quotedOrComment = regexp.MustCompile(`"(?:\\.|[^"\\])*"|'[^']*'|\s(#\s.*)`)

// trailingComment returns what looks like a comment at the end of a value; "" if nothing does.
func trailingComment(value string) string {
	for _, m := range quotedOrComment.FindAllStringSubmatch(value, -1) {
		if m[1] != "" {
			return m[1]
		}
	}
	return ""
}

func commentInValue(o Option) string {
	return fmt.Sprintf("the service manager takes %.80q for a part of %s=: put a comment on a line of its own",
		trailingComment(o.Value), o.Name)
}

// freeText are directives in whose value # can be meant.
var freeText = []string{"Description", "SetCredential", "StandardInputText"}

// comments tells of each comment that is none to systemd.
func (b Build) comments() (lines []string) {
	for _, f := range b.files {
		for _, o := range f.opts {
			if trailingComment(o.Value) != "" && !slices.Contains(freeText, o.Name) && !isExtension(o.Section) &&
				!isExtension(o.Name) {
				lines = append(lines, fmt.Sprintf("%s%s, line %d: %s", contract.UnitsFolder, f.name, o.Line, commentInValue(o)))
			}
		}
	}
	return lines
}

// staysDown reports whether systemd would leave a long-running service down. A socket starts it for the next client.
func (b Build) staysDown(f file) bool {
	return restarted(b.Manifest, f.name) && !Oneshot(f.opts) && len(Options(f.opts, "Service", "Restart")) == 0 &&
		!b.hasSocket(f)
}

// accounts returns the accounts that services run as, and that the build does not make.
func (b Build) accounts() (out []string, _ error) {
	lines, err := b.fragmentLines(contract.SysusersFolder)
	if err != nil {
		return nil, err
	}
	made := []string{"root", "nobody"}
	for _, l := range lines {
		if l.Kind[0] == 'u' || l.Kind[0] == 'm' { // m makes its user, too
			made = append(made, l.Name)
		}
	}
	for _, f := range b.files {
		user := f.last("Service", "User")
		// A number needs no account, and only systemd knows what a specifier stands for.
		named := strings.Trim(user, "0123456789") != "" && !strings.Contains(user, "%")
		if named && !slices.Contains(made, user) && !slices.Contains(out, user) && !truth(f.last("Service", "DynamicUser")) {
			out = append(out, user)
		}
	}
	return out, nil
}

// fragmentLines returns the lines of all files in the build's sysusers.d/ or tmpfiles.d/.
func (b Build) fragmentLines(folder string) (lines []Line, _ error) {
	for _, f := range b.Files {
		if strings.HasPrefix(f.Path, folder) {
			data, err := b.read(f.Path)
			if err != nil {
				return nil, err
			}
			lines = append(lines, Lines(data)...)
		}
	}
	return lines, nil
}

// closed returns files that only root can read, if the build has services and none of them runs anything as root. What
// a unit or a line of tmpfiles.d names, systemd may read for them.
func (b Build) closed() (out []string, _ error) {
	services := b.unitsThat(func(f file) bool { return path.Ext(f.name) == ".service" })
	if len(services) == 0 || slices.ContainsFunc(b.files, file.runsAsRoot) {
		return nil, nil
	}
	lines, err := b.fragmentLines(contract.TmpfilesFolder)
	if err != nil {
		return nil, err
	}
	var named strings.Builder
	for _, l := range lines {
		named.WriteString(l.Argument + "\n")
	}
	for _, f := range b.files {
		for _, o := range f.opts {
			named.WriteString(o.Value + "\n")
		}
	}
	for _, f := range b.Files {
		if f.Mode&0o004 == 0 && !IsForManager(f.Path) && !strings.Contains(named.String(), f.Path) {
			out = append(out, f.Path)
		}
	}
	return out, nil
}

// privileged matches a command line that runs as root whatever User= says (systemd.service(5)).
var privileged = regexp.MustCompile(`^[-@:|]*[+!]`)

// runsAsRoot reports whether any command of a service does.
func (f file) runsAsRoot() bool {
	if path.Ext(f.name) != ".service" {
		return false
	}
	return !f.hasOwnUser() || slices.ContainsFunc(f.opts, func(o Option) bool {
		return command.MatchString(o.Name) && privileged.MatchString(o.Value)
	})
}
