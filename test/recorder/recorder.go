// Package recorder stands in for the service manager in tests: it keeps the
// units in memory and writes down every call that changes something.
package recorder

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/coreos/go-systemd/v22/unit"

	"sluice/internal/box/backup"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
	sdunit "sluice/internal/unit"
	"sluice/test/fault"
)

// A Manager stands in for the manager in tests: it keeps unit states in
// memory, reads unit files where a box has them, makes the links of [Install]
// there (as systemd does, without an fsync), and writes down every call that
// changes something, in order.
type Manager struct {
	Root      layout.Root
	Component contract.Component // whose values services read when they start
	Fault     *fault.Points
	// OnStart decides how a start of a unit ends: the job's result, and what
	// becomes of the unit, which is active otherwise. nil: all is well.
	OnStart func(unit string, u *systemd.Unit) (job string)
	// OnReread decides how a reload of a unit ends. nil: all is well.
	OnReread func(unit string) (job string)
	// OnRun decides how a command ends. nil: it prints its own arguments.
	OnRun func(c systemd.Command) systemd.Output

	mu    sync.Mutex
	calls []string
	units map[string]*systemd.Unit
	lives int
	read  map[string]string // what a unit has read, by its name
	boots bool              // what is active has only been queued by the boot

	barrier systemd.Barrier // the last one that was raised
	copying []string        // services that wait for a command
}

// Calls returns what was called, in order.
func (r *Manager) Calls() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.calls)
}

// Read returns the values with which a unit runs, as the link led to them when it started. After a
// power cycle that is where the link leads when the boot is done.
func (r *Manager) Read(unit string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if read, started := r.read[unit]; started {
		return read
	}
	return r.values()
}

func (r *Manager) values() string {
	target, _ := os.Readlink(r.Root.Path(layout.Environment, string(r.Component)))
	return target
}

// Forget forgets the calls.
func (r *Manager) Forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = nil
}

// Enabled returns the enabled units, sorted.
func (r *Manager) Enabled() []string {
	var out []string
	for _, link := range r.Links() {
		out = append(out, filepath.Base(link))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Links returns the links of enablement, sorted, as target.wants/unit.
func (r *Manager) Links() []string {
	links, _ := filepath.Glob(r.Root.Join(filepath.Join(string(layout.SystemdUnits), "*.wants", "*")))
	for i, l := range links {
		links[i] = filepath.Join(filepath.Base(filepath.Dir(l)), filepath.Base(l))
	}
	return links
}

// wanted are the links that enabling a unit makes.
func (r *Manager) wanted(name string) []string {
	data, err := os.ReadFile(r.Root.Join(r.file(name)))
	if err != nil {
		return nil
	}
	opts, _ := unit.DeserializeOptions(bytes.NewReader(data))
	var out []string
	for _, o := range opts {
		if o.Section == "Install" && o.Name == "WantedBy" {
			out = append(out, filepath.Join(o.Value+".wants", name))
		}
	}
	return out
}

// Active returns the active units, sorted.
func (r *Manager) Active() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []string
	for name, u := range r.units {
		if u.Active() {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// call is told of every call that changes something before it is done.
func (r *Manager) call(op string, objects ...string) error {
	object := strings.Join(objects, " ")
	if err := r.Fault.Hit("manager: "+op, object); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, strings.TrimSpace(op+" "+object))
	return nil
}

func (r *Manager) unit(name string) *systemd.Unit {
	if r.units == nil {
		r.units = map[string]*systemd.Unit{}
	}
	if r.units[name] == nil {
		r.units[name] = &systemd.Unit{Name: name, ActiveState: "inactive", SubState: "dead", Result: "success"}
	}
	return r.units[name]
}

// file is where the unit file of a unit is.
func (r *Manager) file(name string) string {
	if at := strings.Index(name, "@"); at >= 0 {
		name = name[:at+1] + filepath.Ext(name)
	}
	return filepath.Join(string(layout.SystemdUnits), name)
}

// Live says that units can be judged.
func (r *Manager) Live() bool { return true }

// Close does nothing.
func (r *Manager) Close() {}

// Unit returns a unit's state.
func (r *Manager) Unit(_ context.Context, name string) (systemd.Unit, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	u := *r.unit(name)
	u.LoadState = "not-found"
	path := r.file(name)
	if to, err := os.Readlink(r.Root.Join(path)); err == nil && to == os.DevNull {
		u.LoadState, u.UnitFileState = "masked", "masked"
	} else if _, err := os.Lstat(r.Root.Join(path)); err == nil {
		u.LoadState, u.FragmentPath, u.UnitFileState = "loaded", path, "disabled"
		if slices.Contains(r.Enabled(), name) {
			u.UnitFileState = "enabled"
		}
	}
	return u, nil
}

// Reload is recorded.
func (r *Manager) Reload(context.Context) error {
	if err := r.call("reload"); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, u := range r.units { // a start that is queued ends if there is no file any more
		transient := name == r.barrier.Name
		if _, err := os.Lstat(r.Root.Join(r.file(name))); r.boots && err != nil && !transient {
			u.ActiveState, u.SubState = "inactive", "dead"
		}
	}
	return nil
}

// Enable is recorded.
func (r *Manager) Enable(_ context.Context, units []string) (bool, error) {
	if err := r.call("enable", units...); err != nil {
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	changed := false
	for _, u := range units {
		r.unit(u)
		for _, link := range r.wanted(u) {
			at := r.Root.Join(filepath.Join(string(layout.SystemdUnits), link))
			if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
				return changed, err
			}
			err := os.Symlink(r.file(u), at)
			changed = changed || err == nil
			if err != nil && !errors.Is(err, fs.ErrExist) {
				return changed, err
			}
		}
	}
	return changed, nil
}

// Disable is recorded.
func (r *Manager) Disable(_ context.Context, units []string) (bool, error) {
	if err := r.call("disable", units...); err != nil {
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	changed, missing := false, false
	for _, u := range units {
		r.unit(u)
		for _, link := range r.Links() {
			if filepath.Base(link) == u {
				changed = true
				if err := os.Remove(r.Root.Join(filepath.Join(string(layout.SystemdUnits), link))); err != nil {
					return changed, err
				}
			}
		}
		_, err := os.Lstat(r.Root.Join(r.file(u)))
		missing = missing || err != nil
	}
	if missing && !changed {
		return false, systemd.ErrNoUnit // as systemd 252 does
	}
	return changed, nil
}

// ResetFailed is recorded.
func (r *Manager) ResetFailed(_ context.Context, unit string) error {
	return r.call("reset-failed", unit)
}

func (r *Manager) begin(op, name string) (string, error) {
	if err := r.call(op, name); err != nil {
		return "", err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.barred(), name) {
		return systemd.JobTimeout, nil
	}
	u := r.unit(name)
	r.lives++
	u.ActiveState, u.SubState, u.Result = "active", "running", "success"
	u.InvocationID, u.ActiveEnter, u.MainPID, u.NRestarts = fmt.Sprint("life-", r.lives), uint64(r.lives), r.lives, 0
	u.ExitCode, u.ExitStatus, u.NeedReload, u.Exec = 0, 0, false, ""
	if r.read == nil {
		r.read = map[string]string{}
	}
	r.read[name] = r.values()
	if err := r.own(name); err != nil {
		return "", err
	}
	if r.OnStart != nil {
		return r.OnStart(name, u), nil
	}
	return systemd.JobDone, nil
}

// own does with the folders of a service what its program does: it brings their data to its own version, and can't read
// that of a newer one.
func (r *Manager) own(name string) error {
	data, err := os.ReadFile(r.Root.Join(r.file(name)))
	if err != nil {
		return nil
	}
	target, err := os.Readlink(r.Root.Path(layout.Current, string(r.Component)))
	if err != nil {
		return nil
	}
	for _, folder := range sdunit.State(data) {
		db, version := r.Root.Join(filepath.Join(folder, "db")), filepath.Base(target)
		if is, err := os.ReadFile(db); err == nil && string(is) >= version {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(db), 0o755); err != nil {
			return err
		}
		if err := (&durable.Disk{}).WriteFile(db, []byte(version), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// Start is recorded.
func (r *Manager) Start(_ context.Context, unit string) error {
	job, err := r.begin("start", unit)
	return systemd.Done("starting", unit, job, err)
}

// Restart is recorded, unit by unit.
func (r *Manager) Restart(_ context.Context, units []string) (map[string]string, error) {
	jobs := map[string]string{}
	for _, u := range units {
		job, err := r.begin("restart", u)
		if err != nil {
			return jobs, err
		}
		jobs[u] = job
	}
	return jobs, nil
}

// Queue is recorded.
func (r *Manager) Queue(_ context.Context, unit string) error {
	_, err := r.begin("queue", unit)
	return err
}

// Break lets a unit fail with an exit status.
func (r *Manager) Break(unit string, status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	u := r.unit(unit)
	u.ActiveState, u.SubState, u.Result, u.MainPID = "failed", "failed", "exit-code", 0
	u.ExitCode, u.ExitStatus = 1, status
}

// Stop is recorded.
func (r *Manager) Stop(_ context.Context, unit string) error {
	if err := r.call("stop", unit); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	u := r.unit(unit)
	u.ActiveState, u.SubState, u.MainPID = "inactive", "dead", 0
	return nil
}

// Run is recorded, by the program's name.
func (r *Manager) Run(ctx context.Context, c systemd.Command) (systemd.Output, error) {
	for _, u := range c.Stops {
		if !slices.Contains(r.Barred(), u) {
			return systemd.Output{}, fmt.Errorf("no barrier keeps %s from starting again", u)
		}
		if err := r.Stop(ctx, u); err != nil {
			return systemd.Output{}, err
		}
	}
	r.bar(c.Stops)
	defer r.bar(nil)
	what := filepath.Base(c.Argv[0])
	if c.Input != "" { // the same program removes and makes
		what = strings.Join(append([]string{what}, c.Argv[1:]...), " ")
	}
	if err := r.call("run", what); err != nil {
		return systemd.Output{}, err
	}
	if c.Profile == systemd.Keeper {
		return r.keep(ctx, c)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if filepath.Base(c.Argv[0]) == "systemd-tmpfiles" {
		r.tmpfiles(c)
	}
	if r.OnRun != nil {
		return r.OnRun(c), nil
	}
	return systemd.Output{Text: strings.Join(c.Argv, " ")}, nil
}

// keep does what the program would do with the data of services.
func (r *Manager) keep(ctx context.Context, c systemd.Command) (systemd.Output, error) {
	task, err := backup.ParseTask(c.Argv[2:])
	if err == nil {
		err = task.Run(ctx, r.Root, &durable.Disk{Fault: r.Fault})
	}
	if err != nil {
		return systemd.Output{Status: outcome.Exit(err), Text: "recover: " + err.Error()}, nil
	}
	return systemd.Output{}, nil
}

// States knows of none.
func (r *Manager) States(context.Context, []string) (map[string]string, error) { return nil, nil }

// Watch never wakes.
func (r *Manager) Watch(context.Context, func(string) bool) (<-chan struct{}, func()) {
	return nil, func() {}
}

// Tail says who would be asked.
func (r *Manager) Tail(_ context.Context, u systemd.Unit, _ int) (string, error) {
	return "log of " + u.Name, nil
}

// LoggedEnding has no journal to ask.
func (r *Manager) LoggedEnding(context.Context, systemd.Unit) systemd.Ending {
	return systemd.EndingUnknown
}

// Clone returns a manager in the same state, of another tree: what a test
// goes on with after a process has died.
func (r *Manager) Clone(root layout.Root) *Manager {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &Manager{Root: root, Component: r.Component, lives: r.lives, units: map[string]*systemd.Unit{},
		read: maps.Clone(r.read), boots: r.boots, barrier: r.barrier}
	for name, u := range r.units {
		copied := *u
		c.units[name] = &copied
	}
	return c
}

// State tells the manager from one in another state. Which life a unit is in does not count.
func (r *Manager) State() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out strings.Builder
	fmt.Fprintln(&out, r.boots)
	for _, name := range slices.Sorted(maps.Keys(r.units)) {
		u := *r.units[name]
		u.InvocationID, u.ActiveEnter, u.MainPID = "", 0, 0
		read, started := r.read[name]
		fmt.Fprintln(&out, u, read, started)
	}
	return out.String()
}

// PowerCycle forgets what runs: after it only what is enabled, and has a file,
// is started by the boot.
func (r *Manager) PowerCycle() {
	r.mu.Lock()
	defer r.mu.Unlock()
	enabled := r.Enabled()
	clear(r.read)
	r.boots = true
	for name, u := range r.units {
		_, err := os.Lstat(r.Root.Join(r.file(name)))
		*u = systemd.Unit{Name: name, ActiveState: "inactive", SubState: "dead", Result: "success"}
		if slices.Contains(enabled, name) && err == nil {
			r.lives++
			u.ActiveState, u.InvocationID = "active", fmt.Sprint("life-", r.lives)
		}
	}
}

// Units finds those that have been spoken of.
func (r *Manager) Units(_ context.Context, pattern string, states ...string) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []string
	for name, u := range r.units {
		if ok, _ := filepath.Match(pattern, name); ok && slices.Contains(states, u.ActiveState) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out, nil
}
