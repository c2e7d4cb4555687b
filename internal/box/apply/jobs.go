package apply

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/box/node"
	"sluice/internal/box/probe"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/internal/unit"
)

// The jobs of timers and paths have their own turn, perhaps at night, and the gate does not run them: nobody wants a
// backup at each release. But one that could not even start would fail then, with nobody there.

// jobsStart returns an error if a timer or path that the build enables starts a service that can't start here. What
// was like this with the build before is not this one's fault.
func (j *judge) jobsStart(ctx context.Context) error {
	if j.State.Name == layout.Pipeline { // which has a test of its own
		return nil
	}
	m := j.build.Manifest
	for _, trigger := range m.Units.Enable {
		if ext := path.Ext(trigger); ext != ".timer" && ext != ".path" {
			continue
		}
		name := unit.Starts(trigger, j.options(trigger))
		if !m.Ships(name) || strings.Contains(name, "@") || slices.ContainsFunc(m.Units.Restart,
			func(r contract.Restart) bool { return r.Unit == name }) { // which is judged as it runs
			continue
		}
		u, err := j.Manager.Unit(ctx, name)
		if err != nil {
			return outcome.Rollback(codeOf(err, reason.IO), "%w", err)
		}
		if u.LoadState == "masked" || slices.Contains(j.journal.Off, trigger) {
			continue
		}
		if err := j.canStart(ctx, u); err != nil && !j.asBefore(name, u) {
			return outcome.Rollback(reason.Gate, "%s starts %s, which can't start: %w", trigger, name, err)
		}
	}
	return nil
}

// options are those of a unit file of the build.
func (j *judge) options(name string) unit.Opts {
	data, err := durable.ReadFile(filepath.Join(j.build.Set, contract.UnitsFolder, contract.UnitFile(name)), unit.MaxFile)
	if err != nil {
		return nil
	}
	opts, _ := unit.Parse(data)
	return opts
}

// asBefore reports whether the good build has the same unit with the same program.
func (j *judge) asBefore(name string, u systemd.Unit) bool {
	files := []string{contract.UnitsFolder + name}
	if rel, inSet := j.inSet(u.Exec); inSet {
		files = append(files, rel)
	}
	return !slices.ContainsFunc(files, func(file string) bool {
		was, had := j.good.Manifest.File(file)
		is, has := j.build.Manifest.File(file)
		return !had || !has || was.SHA256 != is.SHA256
	})
}

// canStart says why the manager could not start a service. It looks at what systemd does before the program runs, as
// far as that can be seen from here.
func (j *judge) canStart(ctx context.Context, u systemd.Unit) error {
	if u.LoadState != "loaded" {
		return fmt.Errorf("its unit file is %s", u.LoadState)
	}
	opts := j.options(u.Name)
	if len(unit.Options(opts, "Service", "RootDirectory"))+len(unit.Options(opts, "Service", "RootImage")) > 0 {
		return nil // it sees other files
	}
	if users := unit.Options(opts, "Service", "User"); len(users) > 0 && !strings.ContainsAny(users[len(users)-1], "%") &&
		users[len(users)-1] != "" && len(unit.Options(opts, "Service", "DynamicUser")) == 0 {
		user := users[len(users)-1]
		out, err := j.Manager.Run(ctx, systemd.Command{Argv: []string{"getent", "passwd", user}, Profile: systemd.Isolated,
			Timeout: probe.ExecTime, Output: probe.ExecOutput})
		if err == nil && out.Status == noEntry {
			return fmt.Errorf("there is no user %q", user)
		}
	}
	return j.program(u.Exec, 0)
}

// noEntry is the exit status of getent(1) for a name that no database has.
const noEntry = 2

// maxScripts is how many scripts may run one another: the first, and four interpreters (execve(2)).
const maxScripts = 5

// program says why a program can't be run. So many scripts have led to it.
func (j *judge) program(name string, scripts int) error {
	if scripts > maxScripts {
		return errors.New("too many interpreters are scripts themselves")
	}
	if name == "" || node.Hidden(name) {
		return nil
	}
	st, err := os.Stat(j.State.Root.Join(name))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no %q", name)
	}
	if err == nil && (!st.Mode().IsRegular() || st.Mode()&0o111 == 0) {
		return fmt.Errorf("%q is not executable", name)
	}
	f, err := durable.Open(j.State.Root.Join(name))
	if err != nil {
		return nil // it can't be seen from here
	}
	defer f.Close()
	first, _ := bufio.NewReader(f).ReadSlice('\n')
	script, is := strings.CutPrefix(string(first), "#!")
	words := strings.Fields(script)
	if !is || len(words) == 0 || !path.IsAbs(words[0]) {
		return nil
	}
	if err := j.program(words[0], scripts+1); err != nil {
		return fmt.Errorf("%q needs it to run: %w", name, err)
	}
	return nil
}
