package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/internal/unit"
)

// How often the gate looks when nothing wakes it, and how often it asks the
// probes while it soaks.
const (
	lookEvery  = 50 * time.Millisecond
	soakEvery  = 200 * time.Millisecond
	probeEvery = time.Second
	// A probe that does not answer in the soak is asked again at once, so often.
	probeTries = 3
	// How long, and how often, the gate looks for the moment between two lives of a service that the manager
	// starts again: only then it says how one has ended. It usually lasts RestartSec=, 100 ms.
	deathTime  = 3 * time.Second
	deathEvery = 20 * time.Millisecond
)

// A judge looks at what a build made of the box.
type judge struct {
	*roll
	build  node.Build
	units  []string          // that were restarted
	jobs   map[string]string // and how that ended
	proved map[string]uint64 // units whose executable is the signed one, and since which start
	passed map[string]bool   // probes that have passed once
	waited map[string]bool   // units that have ended because something on this host was missing
	asked  time.Time
	begun  time.Time

	leaning []*judge           // of the components that need this one
	needs   contract.Component // of such a judge: the component that rolls
}

// fatal is a finding that no waiting will mend.
type fatal struct{ error }

func (f fatal) Unwrap() error { return f.error }

// worldly is a finding that says nothing about the build: a unit that it needs is down,
// or somebody has stopped it. Its code is the one that the promote is tried again with.
type worldly struct {
	code reason.Code
	error
}

// A failedProbe is a probe of a component that has failed, and is not excused.
type failedProbe struct {
	probe contract.Probe
	of    contract.Component
	err   error
}

func (f failedProbe) Error() string { return fmt.Sprintf("probe %s: %s", f.probe, f.err) }
func (f failedProbe) Unwrap() error { return f.err }

// down is a unit that is not up, and may come up yet.
type down struct{ systemd.Unit }

func (d down) Error() string { return fmt.Sprintf("%s is %s (%s)", d.Name, d.ActiveState, d.SubState) }

func (r *roll) newJudge(b node.Build) *judge {
	return &judge{roll: r, build: b, proved: map[string]uint64{}, passed: map[string]bool{}, waited: map[string]bool{},
		begun: time.Now()}
}

// judge waits until everything that the manifest of a build asks for is true, and
// then whether it stays true. jobs are how the restarts ended.
func (r *roll) judge(ctx context.Context, b, other node.Build, jobs map[string]string) error {
	j := r.newJudge(b)
	if j.jobs = jobs; r.Manager.Live() {
		j.units = r.withoutStrays(ctx, b.Manifest, r.maker().Restarts(b, other))
	} else {
		r.Log.Info("not judged: units", "component", r.State.Name)
	}
	pass, soak := b.Manifest.Gate.Windows(r.Box.MinSoak)
	if r.Manager.Live() && !other.None() {
		j.leaning = r.leaning()
	}
	for _, d := range j.leaning {
		d.jobs = jobs
		p, s := d.build.Manifest.Gate.Windows(r.Box.MinSoak)
		pass, soak = max(pass, p), max(soak, s)
	}
	wake, stop := r.Manager.Watch(ctx, func(unit string) bool {
		return b.Manifest.Ships(unit) || slices.ContainsFunc(j.leaning, func(d *judge) bool {
			return d.build.Manifest.Ships(unit)
		})
	})
	defer stop()
	baseline, err := j.pass(ctx, pass, wake)
	if err != nil {
		return err
	}
	if r.down != nil {
		r.down.stop() // it answers; in the soak nobody hammers it
	}
	for _, d := range append([]*judge{j}, j.leaning...) {
		if err := systemd.CheckVersion(ctx, d.Manager, d.build.Manifest, d.State.Path(layout.Current)); err != nil {
			code := reason.Gate
			if outcome.Exit(err) == outcome.ExitDeferred { // it could not be run: that says nothing about the build
				code = codeOf(err, reason.Interrupted)
			}
			return outcome.Rollback(code, "run through current: %w", d.told(err))
		}
	}
	if r.journal.Phase == Gating && r.Manager.Live() {
		if err := j.jobsStart(ctx); err != nil {
			return err
		}
	}
	if r.journal.Phase == Gating { // the good build isn't asked: there is none to go back to from it
		if err := j.hears(ctx, b.Manifest.Gate.HearsStore()); err != nil {
			return err
		}
	}
	if err := j.soak(ctx, soak, wake, baseline); err != nil {
		return err
	}
	if r.journal.Phase == Gating { // what is left did decide nothing, and is told
		r.journal.Failing = slices.DeleteFunc(r.journal.Failing, func(failing string) bool {
			return !b.Manifest.Ships(failing) && !isRevived(failing) && (j.passed[failing] ||
				!slices.ContainsFunc(b.Manifest.Gate.Probes, func(p contract.Probe) bool {
					return p.String() == failing
				}))
		})
	}
	return nil
}

// pass waits until everything is true at one moment, within a window that
// begins when the newest process started.
func (j *judge) pass(ctx context.Context, window time.Duration, wake <-chan struct{}) (map[string]systemd.Unit, error) {
	begun := time.Now()
	deadline := begun.Add(window)
	for first := true; ; first = false {
		units, newest, err := j.unitsUp(ctx)
		if err == nil {
			err = j.probes(ctx, (*judge).ask)
		}
		if err == nil {
			return units, j.inTime(units, window)
		}
		var f fatal
		if errors.As(err, &f) || errors.Is(err, systemd.ErrAway) {
			return nil, outcome.Rollback(codeOf(err, reason.Gate), "%w", err)
		}
		if first && newest > 0 {
			deadline = deadline.Add(-min(systemd.Since(newest), window))
		}
		left := time.Until(deadline)
		if left <= 0 {
			return nil, outcome.Rollback(reason.Gate, "not within %s: %w", window, j.explained(ctx, err, units))
		}
		j.Status("%s %s: gate, %s left: %s", j.State.Name, j.build.Manifest.Version, left.Round(time.Second), err)
		if err := pause(ctx, min(seldom(lookEvery, time.Since(begun)), left), wake); err != nil {
			return nil, err
		}
	}
}

// explained adds to what was not true in time how a service ended, and what it logged.
func (j *judge) explained(ctx context.Context, err error, units map[string]systemd.Unit) error {
	for _, name := range j.units { // one that is started again and again is up now and then, and answers no probe
		if u := units[name]; u.NRestarts > 0 {
			u = j.died(ctx, u)
			return j.logged(ctx, u, "%w; %s: %s", err, name, u.Ended())
		}
	}
	var d down
	if errors.As(err, &d) {
		return j.logged(ctx, d.Unit, "%w: %s", err, d.Unit.Ended())
	}
	return j.unanswered(ctx, err, units)
}

// unanswered adds to a probe that fails what the services have logged: they are up, and only that may say why.
func (j *judge) unanswered(ctx context.Context, err error, units map[string]systemd.Unit) error {
	var lines []string
	for _, name := range j.units {
		var l logged
		if u, known := units[name]; known && errors.As(j.logged(ctx, u, "%w", err), &l) {
			lines = append(lines, l.lines)
		}
	}
	if len(lines) == 0 {
		return err
	}
	return logged{err, strings.Join(lines, "; ")}
}

// died returns a service that the manager starts again as it was once it had ended.
func (j *judge) died(ctx context.Context, u systemd.Unit) systemd.Unit {
	for end := time.Now().Add(deathTime); u.NRestarts > 0 && u.ExitCode == 0 && time.Now().Before(end); {
		if pause(ctx, deathEvery, nil) != nil {
			break
		}
		if now, err := j.Manager.Unit(ctx, u.Name); err == nil {
			u = now
		}
	}
	return u
}

// inTime fails a build that came up, and too late: a start job waits for as
// long as the unit says, which is not what the manifest says.
func (j *judge) inTime(units map[string]systemd.Unit, window time.Duration) error {
	for _, u := range units {
		if !j.young(u) || u.ActiveEnter < u.MainStart {
			continue
		}
		if took := time.Duration(u.ActiveEnter-u.MainStart) * time.Microsecond; took > window {
			return outcome.Rollback(reason.Gate, "not within %s: %s took %s to come up", window, u.Name,
				took.Round(time.Millisecond))
		}
	}
	return nil
}

// young reports whether a service has started since the roll began. One that only read its files anew has not.
func (j *judge) young(u systemd.Unit) bool {
	return u.MainStart != 0 && systemd.Since(u.MainStart) <= time.Since(j.roll.started)
}

func pause(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-wake:
	case <-time.After(d):
	}
	return nil
}

// soak watches that everything stays true. One sample lies, so what is
// compared are the marks that a new life of a unit leaves.
func (j *judge) soak(ctx context.Context, window time.Duration, wake <-chan struct{},
	baseline map[string]systemd.Unit) error {
	end := time.Now().Add(window)
	for {
		units, _, err := j.unitsUp(ctx)
		for name, was := range baseline {
			// A oneshot may have its next turn meanwhile; how that ends counts as ever.
			if is, known := units[name]; known && was.Type != "oneshot" && !sameLife(was, is) && !(idle(was) || idle(is)) {
				if stopped(was, is) {
					return outcome.Rollback(reason.Interrupted, "%s was stopped or restarted during its health check, "+
						"by hand or with a unit that it needs", name)
				}
				return outcome.Rollback(reason.Soak, "%w", j.logged(ctx, was, "%s did not stay up: %s", name,
					j.died(ctx, is).Ended()))
			}
		}
		if err != nil {
			return outcome.Rollback(codeOf(err, reason.Soak), "%w", err)
		}
		if time.Since(j.asked) >= probeEvery {
			if err := j.probes(ctx, (*judge).askStubbornly); err != nil {
				return outcome.Rollback(reason.Soak, "%w", j.unanswered(ctx, err, units))
			}
		}
		left := time.Until(end)
		if left <= 0 {
			return nil
		}
		j.Status("%s %s: soak, %s left", j.State.Name, j.build.Manifest.Version, left.Round(time.Second))
		if err := pause(ctx, min(soakEvery, left), wake); err != nil {
			return err
		}
	}
}

// idle reports whether a service has ended well that a socket starts again when a client comes.
func idle(u systemd.Unit) bool {
	return slices.ContainsFunc(u.TriggeredBy, func(t string) bool { return path.Ext(t) == ".socket" }) &&
		u.ActiveState == "inactive" && u.Result == "success" && !u.HasJob
}

func sameLife(was, is systemd.Unit) bool {
	return is.InvocationID == was.InvocationID && is.NRestarts == was.NRestarts && is.ActiveEnter == was.ActiveEnter &&
		is.MainPID == was.MainPID && is.Active() == was.Active()
}

// stopped reports whether a unit that was up was ended by the manager's own doing, as
// somebody told it to: it left its state before its process ended. One that is up again
// was not started by Restart=, which counts.
func stopped(was, is systemd.Unit) bool {
	if is.Active() {
		return is.InvocationID != was.InvocationID && is.NRestarts == was.NRestarts
	}
	return is.ActiveExit != 0 && is.ActiveExit < is.MainExit
}

// A logged is a finding with what its unit logged last. That is no part of its text: everybody
// on the box can read a reason, and a service may log secrets.
type logged struct {
	error
	lines string
}

func (l logged) Unwrap() error { return l.error }

// logged adds the last lines of a unit to a finding, or why there are none.
func (j *judge) logged(ctx context.Context, u systemd.Unit, format string, args ...any) error {
	found := fmt.Errorf(format, args...)
	// Without words of the manager, the program itself has chosen such an exit status.
	if failure := j.Manager.SetupFailure(ctx, u); len(failure.Said) > 0 {
		found = fmt.Errorf("%w: %s", found, failure)
	}
	if j.Box.LogLines == 0 { // the owner of the box keeps them
		return found
	}
	u.Began = min(u.Began, uint64(j.begun.UnixMicro())) // what earlier lives have said counts, too
	lines, err := j.tail(ctx, u)
	j.saveLogs(unitLog{u.Name, lines, err})
	switch {
	case err != nil:
		return fmt.Errorf("%w; its log can't be read: %s", found, err)
	case lines == "":
		return fmt.Errorf("%w; it logged nothing", found)
	}
	return logged{found, reason.Logged(u.Name, last(lines, j.Box.LogLines))}
}

// last returns the last n lines of a text.
func last(text string, n int) []string {
	lines := strings.Split(text, "\n")
	lines = lines[max(0, len(lines)-n):]
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return lines
}

// hear takes note of the lines that come with the reason why a build was left.
func (r *roll) hear(why error) {
	var l logged
	if errors.As(why, &l) && !slices.Contains(r.lines, l.lines) { // both builds may fail in the same way
		r.lines = append(r.lines, l.lines)
	}
}

// unitsUp judges every restarted unit once. It returns them, and when the newest
// process started.
func (j *judge) unitsUp(ctx context.Context) (units map[string]systemd.Unit, newest uint64, err error) {
	units = map[string]systemd.Unit{}
	for _, name := range j.units {
		u, uerr := j.Manager.Unit(ctx, name)
		if uerr == nil {
			if j.young(u) {
				newest = max(newest, u.MainStart)
			}
			units[name] = u
			uerr = j.unit(ctx, u)
		}
		err = worse(err, uerr)
	}
	for _, d := range j.leaning {
		theirs, started, derr := d.unitsUp(ctx)
		maps.Copy(units, theirs)
		newest, err = max(newest, started), worse(err, d.told(derr))
	}
	return units, newest, err
}

// worse returns the finding that is told. It is the first that nothing will mend: it may be the cause of the others.
func worse(err, next error) error {
	var f fatal
	if err == nil || errors.As(next, &f) && !errors.As(err, &f) || errors.Is(next, systemd.ErrAway) {
		return next
	}
	return err
}

func (j *judge) unit(ctx context.Context, u systemd.Unit) error {
	if u.Misconfigured() {
		return fatal{j.logged(ctx, u, "%s: %s", u.Name, u.Ended())}
	}
	if u.Type == "oneshot" {
		if j.jobs[u.Name] == systemd.JobDone && u.Result == "success" {
			return nil
		}
		if u.Active() { // what it did before still holds
			return fatal{j.notRead(ctx, u)}
		}
		return fatal{j.logged(ctx, u, "%s: %s", u.Name, u.Ended())}
	}
	if j.jobs[u.Name] == systemd.JobDependency {
		return fatal{worldly{reason.Dependency, fmt.Errorf("%s was not started: %s", u.Name, j.missing(ctx, u))}}
	}
	if idle(u) {
		return nil
	}
	if u.ActiveState == "failed" || u.ActiveState == "inactive" && !u.HasJob {
		return fatal{j.logged(ctx, u, "%s: %s", u.Name, u.Ended())}
	}
	// What it needs may start later: how its first start has ended says nothing then.
	j.waited[u.Name] = j.waited[u.Name] || u.Missing() && u.Wanted()
	if job := j.jobs[u.Name]; job != systemd.JobDone && !j.waited[u.Name] {
		if u.Active() && u.MainStart != 0 && !j.young(u) {
			return fatal{j.notRead(ctx, u)}
		}
		return fatal{j.logged(ctx, u, "%s: its start job ended as %q: %s", u.Name, job, u.Ended())}
	}
	if !u.Active() {
		return down{u}
	}
	if u.NeedReload {
		return fatal{fmt.Errorf("%s: its unit file changed after the manager read it", u.Name)}
	}
	if want := path.Join(string(layout.SystemdUnits), contract.UnitFile(u.Name)); u.FragmentPath != want &&
		j.build.Manifest.Ships(u.Name) {
		return fatal{fmt.Errorf("%s runs from %q, not from %q", u.Name, u.FragmentPath, want)}
	}
	if err := j.started(u); err != nil && !slices.Contains(j.journal.Failing, u.Name) {
		return fatal{err}
	}
	return j.executable(u)
}

// notRead says that a service which runs on could not read its files anew.
func (j *judge) notRead(ctx context.Context, u systemd.Unit) error {
	return j.logged(ctx, u, "%s: its reload ended as %q", u.Name, j.jobs[u.Name])
}

// missing says which of the units that a unit requires is not up.
func (j *judge) missing(ctx context.Context, u systemd.Unit) string {
	var down []string
	for _, name := range u.Requires {
		if need, err := j.Manager.Unit(ctx, name); err == nil && !need.Active() {
			down = append(down, fmt.Sprintf("%s, which it requires, is %s", name, need.ActiveState))
		}
	}
	if len(down) == 0 {
		return "a unit that it requires was not up"
	}
	return strings.Join(down, ", ")
}

// started compares the program that the manager starts with the one that the
// signed unit file names: a drop-in may say otherwise, and then whatever the build
// brings is not what is judged.
func (j *judge) started(u systemd.Unit) error {
	file := filepath.Join(j.build.Set, contract.UnitsFolder, contract.UnitFile(u.Name))
	data, err := durable.ReadFile(file, unit.MaxFile)
	if err != nil || u.Exec == "" {
		return nil // it ships none
	}
	opts, err := unit.Parse(data)
	if err != nil {
		return nil
	}
	starts := unit.Options(opts, "Service", "ExecStart")
	if len(starts) == 0 {
		return nil
	}
	want, _, _ := strings.Cut(strings.TrimLeft(starts[0], "@-:+!| "), " ")
	if path.IsAbs(want) && !strings.ContainsAny(want, "%$\"'\\") && path.Clean(want) != path.Clean(u.Exec) {
		return fmt.Errorf("%s starts %q, its unit file says %q: a drop-in replaces it", u.Name, u.Exec, want)
	}
	return nil
}

// executable compares what runs with what was signed, byte for byte, where
// ExecStart= lies in the set. A script is run by its interpreter.
func (j *judge) executable(u systemd.Unit) error {
	rel, inSet := j.inSet(u.Exec)
	f, listed := j.build.Manifest.File(rel)
	if !inSet || !listed || j.proved[u.Name] == u.MainStart || isScript(filepath.Join(j.build.Set, rel)) {
		return nil
	}
	exe, err := os.Open(fmt.Sprintf("/proc/%d/exe", u.MainPID))
	if err != nil {
		return fmt.Errorf("%s: its executable can't be read: %w", u.Name, err)
	}
	defer exe.Close()
	digest, _, err := contract.SumOf(exe)
	if err != nil {
		return fmt.Errorf("%s: its executable can't be read: %w", u.Name, err)
	}
	if digest != f.SHA256 {
		return fmt.Errorf("%s: process %d does not run the %q that was signed", u.Name, u.MainPID, rel)
	}
	j.proved[u.Name] = u.MainStart
	return nil
}

// inSet returns which file of the set a program is, if it is one.
func (j *judge) inSet(program string) (rel string, is bool) {
	return strings.CutPrefix(program, layout.Root("/").Path(layout.Current, string(j.State.Name))+"/")
}

func isScript(file string) bool {
	f, err := durable.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	var head [2]byte
	_, err = io.ReadFull(f, head[:])
	return err == nil && string(head[:]) == "#!"
}

// probes asks every probe. Its error is of the first that fails and is not excused.
func (j *judge) probes(ctx context.Context, ask func(*judge, context.Context, contract.Probe) error) error {
	j.asked = time.Now()
	for _, d := range j.leaning {
		if err := d.probes(ctx, ask); err != nil {
			return d.told(err)
		}
	}
	for _, p := range j.build.Manifest.Gate.Probes {
		err := ask(j, ctx, p)
		if err == nil {
			j.passed[p.String()] = true // from now on it counts
		} else if j.passed[p.String()] || !j.excused(p, err) {
			return failedProbe{p, j.State.Name, err}
		}
	}
	return nil
}

func (j *judge) ask(ctx context.Context, p contract.Probe) error {
	if len(p.Exec) > 0 {
		return j.exec(ctx, p)
	}
	return ask(ctx, p)
}

// askStubbornly asks a probe again at once when it fails.
func (j *judge) askStubbornly(ctx context.Context, p contract.Probe) (err error) {
	for range probeTries {
		if err = j.ask(ctx, p); err == nil {
			return nil
		}
		if perr := pause(ctx, soakEvery, nil); perr != nil {
			return perr
		}
	}
	return err
}
