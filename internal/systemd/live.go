package systemd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	sd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"
)

// Live is the manager of the running system.
type Live struct {
	// Bus: over the system bus, on which everybody may ask it. Otherwise over privateSocket.
	Bus bool

	everything bool // all signals are heard, and file descriptors can be passed

	mu   sync.Mutex
	conn *sd.Conn
}

func (l *Live) connect(ctx context.Context) (*sd.Conn, error) {
	switch {
	case l.Bus:
		return sd.NewSystemConnectionContext(context.WithoutCancel(ctx)) // the connection would end with it
	case l.everything:
		return connectPrivate(ctx, dialAll)
	}
	return connectPrivate(ctx, dialJobs)
}

// unfiltered returns another way to the same manager, which can do all that D-Bus can.
func (l *Live) unfiltered() *Live { return &Live{Bus: l.Bus, everything: true} }

// The journal may take so long for each answer: a busy box is slow, and the build that
// failed is still in place.
const (
	tailTime = 10 * time.Second
	maxTail  = 64 << 10 // bytes
)

var runs atomic.Int64

// Live says that units run here.
func (l *Live) Live() bool { return true }

// Close ends the conversation.
func (l *Live) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		l.conn.Close()
		l.conn = nil
	}
}

// dial returns the connection, a fresh one if the last was lost.
func (l *Live) dial(ctx context.Context) (*sd.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.conn.Connected() {
		return l.conn, nil
	}
	c, err := l.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("speaking to the service manager: %w", err)
	}
	l.conn = c
	return c, nil
}

// The manager goes away and comes back when it executes itself anew, as it
// does when its package is upgraded.
const (
	awayFor   = 15 * time.Second // how long it may be away
	awayPause = 200 * time.Millisecond
)

// talk makes a call, again and again while the manager is away. What it
// answers, also that it refuses, is final. Every call of ours may be repeated.
func (l *Live) talk(ctx context.Context, do func(*sd.Conn) error) error {
	var deadline time.Time
	for {
		c, err := l.dial(ctx)
		if err == nil {
			err = do(c)
		}
		var answer dbus.Error
		if err == nil || errors.As(err, &answer) && answer.Name != "org.freedesktop.DBus.Error.NoReply" &&
			answer.Name != "org.freedesktop.DBus.Error.Disconnected" || ctx.Err() != nil {
			return duringShutdown(err)
		}
		l.Close() // a fresh connection next time
		if deadline.IsZero() {
			deadline = time.Now().Add(awayFor)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: %w", ErrAway, err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(awayPause):
		}
	}
}

// duringShutdown marks a refusal that only says that the machine is going down. A job in mode "replace" is destructive
// only if it would undo an irreversible one, as those of a reboot are (--job-mode in systemctl(1)). Mode "fail" is only
// for Sluice's own transient units, so that is not the release's fault either.
func duringShutdown(err error) error {
	var answer dbus.Error
	if errors.As(err, &answer) && (answer.Name == "org.freedesktop.systemd1.TransactionIsDestructive" ||
		answer.Name == "org.freedesktop.systemd1.ShuttingDown") {
		return fmt.Errorf("%w: %w", ErrAway, err)
	}
	return err
}

// Unit asks for all properties at once.
func (l *Live) Unit(ctx context.Context, name string) (Unit, error) {
	var p map[string]any
	err := l.talk(ctx, func(c *sd.Conn) (err error) {
		p, err = c.GetAllPropertiesContext(ctx, name)
		return err
	})
	if err != nil {
		return Unit{}, fmt.Errorf("asking for the properties of %s: %w", name, err)
	}
	u := Unit{Name: name, LoadState: get[string](p, "LoadState"), ActiveState: get[string](p, "ActiveState"),
		SubState:      get[string](p, "SubState"),
		UnitFileState: get[string](p, "UnitFileState"), FragmentPath: get[string](p, "FragmentPath"),
		NRestarts: get[uint32](p, "NRestarts"),
		LastPID:   int(get[uint32](p, "ExecMainPID")),
		MainPID:   int(get[uint32](p, "MainPID")), ActiveEnter: get[uint64](p, "ActiveEnterTimestampMonotonic"),
		MainStart:   get[uint64](p, "ExecMainStartTimestampMonotonic"),
		MainExit:    get[uint64](p, "ExecMainExitTimestampMonotonic"),
		ActiveExit:  get[uint64](p, "ActiveExitTimestampMonotonic"),
		Requires:    slices.Concat(get[[]string](p, "Requires"), get[[]string](p, "BindsTo")),
		TriggeredBy: get[[]string](p, "TriggeredBy"),
		State:       get[[]string](p, "StateDirectory"), DynamicUser: get[bool](p, "DynamicUser"),
		Unmet: get[uint64](p, "ConditionTimestamp") != 0 && !get[bool](p, "ConditionResult"),
		Began: get[uint64](p, "InactiveExitTimestamp"),
		Left:  get[uint64](p, "InactiveEnterTimestampMonotonic"), ExitCode: int(get[int32](p, "ExecMainCode")),
		ExitStatus: int(get[int32](p, "ExecMainStatus")), Result: get[string](p, "Result"), Type: get[string](p, "Type"),
		NeedReload: get[bool](p, "NeedDaemonReload"), TimeoutStop: microseconds(get[uint64](p, "TimeoutStopUSec")),
		InvocationID: fmt.Sprintf("%x", get[[]byte](p, "InvocationID"))}
	u.InactiveExit = get[uint64](p, "InactiveExitTimestampMonotonic")
	u.RemainAfterExit = get[bool](p, "RemainAfterExit")
	u.ExitType = get[string](p, "ExitType")
	if job := get[[]any](p, "Job"); len(job) > 0 {
		u.HasJob = job[0] != uint32(0)
	}
	if starts := get[[][]any](p, "ExecStart"); len(starts) > 0 && len(starts[0]) > 0 {
		u.Exec, _ = starts[0][0].(string)
	}
	for _, pre := range commandExits(p, execStartPre) {
		if u.PreStatus == 0 {
			u.PreCode, u.PreStatus = pre.Code, pre.Status
		}
	}
	u.Culprit = culprit(p, u)
	return u, nil
}

// microseconds is a time of the manager's; what is too large is for ever.
func microseconds(us uint64) time.Duration {
	if us > uint64(math.MaxInt64/time.Microsecond) {
		return math.MaxInt64
	}
	return time.Duration(us) * time.Microsecond
}

func get[T any](p map[string]any, name string) T {
	v, _ := p[name].(T)
	return v
}

// Reload is daemon-reload.
func (l *Live) Reload(ctx context.Context) error {
	return l.talk(ctx, func(c *sd.Conn) error { return c.ReloadContext(ctx) })
}

// Enable makes the links of [Install]. It does not reload the manager.
func (l *Live) Enable(ctx context.Context, units []string) (changed bool, err error) {
	err = l.talk(ctx, func(c *sd.Conn) error {
		_, changes, err := c.EnableUnitFilesContext(ctx, units, false, false)
		changed = changed || len(changes) > 0
		return err
	})
	return changed, err
}

// Disable removes the links of [Install].
func (l *Live) Disable(ctx context.Context, units []string) (changed bool, err error) {
	err = l.talk(ctx, func(c *sd.Conn) error {
		changes, err := c.DisableUnitFilesContext(ctx, units, false)
		changed = changed || len(changes) > 0
		return err
	})
	var said dbus.Error
	if errors.As(err, &said) && said.Name == "org.freedesktop.systemd1.NoSuchUnit" {
		err = ErrNoUnit
	}
	return changed, err
}

// ResetFailed clears a unit's failures and its start limit.
func (l *Live) ResetFailed(ctx context.Context, unit string) error {
	return l.talk(ctx, func(c *sd.Conn) error { return c.ResetFailedUnitContext(ctx, unit) })
}

// Units returns the units of a pattern that are in one of the states.
func (l *Live) Units(ctx context.Context, pattern string, states ...string) (names []string, err error) {
	err = l.talk(ctx, func(c *sd.Conn) error {
		units, err := c.ListUnitsByPatternsContext(ctx, states, []string{pattern})
		names = nil
		for _, u := range units {
			names = append(names, u.Name)
		}
		return err
	})
	return names, err
}

// States asks for all units in one call.
func (l *Live) States(ctx context.Context, names []string) (map[string]string, error) {
	out := map[string]string{}
	return out, l.talk(ctx, func(c *sd.Conn) error {
		units, err := c.ListUnitsByNamesContext(ctx, names)
		for _, u := range units {
			out[u.Name] = u.LoadState + " " + u.ActiveState + " " + u.SubState
		}
		return err
	})
}

// A jobCall is a method of sd.Conn that queues a job.
type jobCall func(c *sd.Conn, ctx context.Context, name, mode string, ch chan<- string) (int, error)

func (l *Live) queue(ctx context.Context, op, unit string, call jobCall) (<-chan string, error) {
	result := make(chan string, 1) // buffered: go-systemd sends while it holds its lock
	err := l.talk(ctx, func(c *sd.Conn) error {
		_, err := call(c, ctx, unit, "replace", result)
		return err
	})
	if err != nil {
		err = fmt.Errorf("%s %q: %w", op, unit, err)
	}
	return result, err
}

// end waits for the end of a job that was queued.
func (l *Live) end(ctx context.Context, op, unit string, result <-chan string) (string, error) {
	job, err := l.await(ctx, unit, result)
	if err != nil {
		return "", fmt.Errorf("%s %q: %w", op, unit, err)
	}
	if job == "" { // its end was not heard of, only seen
		u, err := l.Unit(ctx, unit)
		if err != nil {
			return "", err
		}
		job = u.jobResult(op == "stop")
	}
	return job, nil
}

// jobResult returns how a unit's job must have ended, going by the state that it has left.
func (u Unit) jobResult(stop bool) string {
	switch {
	case stop && (u.ActiveState == "inactive" || u.ActiveState == "failed"):
		return JobDone
	case stop: // something has started it again
		return jobCanceled
	case u.Active(), u.Type == "oneshot" && u.ActiveState == "inactive" && u.Result == "success":
		return JobDone
	}
	return "failed"
}

// lookEvery is how often a unit is looked at while its job is waited for.
const lookEvery = time.Second

// await waits for the end of a unit's job. The signal that tells of it is lost
// with a connection; then it is seen from the unit, and the answer is "".
func (l *Live) await(ctx context.Context, unit string, result <-chan string) (string, error) {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case job := <-result:
			return job, nil
		case <-ctx.Done():
			return "", fmt.Errorf("the job did not end in time: %w", ctx.Err())
		case <-look.C:
		}
		u, err := l.Unit(ctx, unit)
		if err != nil {
			return "", err
		}
		if u.HasJob || u.ActiveState == "activating" && u.SubState != "auto-restart" || u.ActiveState == "deactivating" {
			continue
		}
		select {
		case job := <-result: // it came meanwhile
			return job, nil
		case <-time.After(awayPause):
			return "", nil
		}
	}
}

// Start starts a unit.
func (l *Live) Start(ctx context.Context, unit string) error {
	result, err := l.queue(ctx, "start", unit, (*sd.Conn).StartUnitContext)
	job := ""
	if err == nil {
		job, err = l.end(ctx, "start", unit, result)
	}
	return Done("starting", unit, job, err)
}

// Stop stops a unit.
func (l *Live) Stop(ctx context.Context, unit string) error { return l.stopAll(ctx, []string{unit}) }

// Restart restarts units.
func (l *Live) Restart(ctx context.Context, units []string) (map[string]string, error) {
	return l.together(ctx, "restart", units, (*sd.Conn).RestartUnitContext)
}

// Reread reloads units.
func (l *Live) Reread(ctx context.Context, units []string) (map[string]string, error) {
	return l.together(ctx, "reload", units, (*sd.Conn).ReloadOrRestartUnitContext)
}

// together queues all jobs before it waits for the first, so that the manager
// orders them.
func (l *Live) together(ctx context.Context, op string, units []string, call jobCall) (map[string]string, error) {
	jobs, results := map[string]string{}, map[string]<-chan string{}
	for _, u := range units {
		var err error
		results[u], err = l.queue(ctx, op, u, call)
		if err != nil {
			return jobs, err
		}
	}
	for _, u := range units {
		job, err := l.end(ctx, op, u, results[u])
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			job = JobTimeout
		case err != nil:
			return jobs, err
		}
		jobs[u] = job
	}
	return jobs, nil
}

// stopAll stops units together.
//
// A socket with a waiting client, or a timer, replaces the stop job with a start job. That is no failure once the unit
// is down: a Barrier may hold that start back, and to stop it again would only use up the socket's TriggerLimitBurst=.
func (l *Live) stopAll(ctx context.Context, units []string) error {
	for len(units) > 0 {
		jobs, err := l.together(ctx, "stop", units, (*sd.Conn).StopUnitContext)
		if err != nil {
			return err
		}
		var still []string
		for _, name := range units {
			if jobs[name] == JobDone {
				continue
			}
			u, err := l.Unit(ctx, name)
			if err != nil || jobs[name] != jobCanceled {
				return Done("stopping", name, jobs[name], err)
			}
			if u.ActiveState != "inactive" && u.ActiveState != "failed" && !strings.HasPrefix(u.SubState, "auto-restart") {
				still = append(still, name)
			}
		}
		units = still
	}
	return nil
}

// Queue queues a start.
func (l *Live) Queue(ctx context.Context, unit string) error {
	return l.talk(ctx, func(c *sd.Conn) error {
		_, err := c.StartUnitContext(ctx, unit, "replace", nil)
		return err
	})
}

// stopTime is how long a command may take to die of SIGTERM.
const stopTime = 2 * time.Second

// floodLimit is how much output is thrown away before a command is taken for
// a flood.
const floodLimit = 1 << 20

// Run runs a command in a transient unit: a child of the manager, with its own
// sandbox, whose whole control group ends with it.
func (l *Live) Run(ctx context.Context, cmd Command) (Output, error) {
	path, err := find(cmd.Argv[0])
	if err != nil {
		return Output{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout+stopTime+awayFor)
	defer cancel()
	if err := l.stopAll(ctx, cmd.Stops); err != nil {
		return Output{Status: -1}, err
	}
	// The manager gets only the end to write to: SELinux does not let it read the pipe of a service.
	r, w, err := os.Pipe()
	if err != nil {
		return Output{}, err
	}
	defer r.Close()
	var unit string
	argv := append([]string{path}, cmd.Argv[1:]...)
	props := append([]sd.Property{
		sd.PropDescription("Sluice: " + strings.Join(cmd.Argv, " ")), sd.PropType("oneshot"), sd.PropExecStart(argv, false),
		prop("StandardOutputFileDescriptor", dbus.UnixFD(w.Fd())), prop("StandardErrorFileDescriptor", dbus.UnixFD(w.Fd())),
		prop("TimeoutStartUSec", uint64(cmd.Timeout/time.Microsecond)),
		prop("TimeoutStopUSec", uint64(stopTime/time.Microsecond)),
		// At boot recovery comes before sysinit.target, which it would wait for.
		prop("DefaultDependencies", false),
	}, sandbox(cmd.Profile)...)
	if cmd.Profile == Keeper {
		// While it starts, whatever comes after it can't: not by its socket, its timer or a person either.
		props = append(props, prop("Before", cmd.Stops), prop("ReadWritePaths", cmd.Writes))
		cmd.Input = Go + "\n"
		if len(cmd.Stops) == 0 { // the service that is copied is at work, and comes first
			props = append(props, prop("CPUWeight", uint64(10)), prop("IOWeight", uint64(10)))
		}
	}
	if cmd.Input != "" {
		props = append(props, prop("StandardInput", "data"), prop("StandardInputData", []byte(cmd.Input)))
	}
	result, starter := make(chan string, 1), l.unfiltered()
	defer starter.Close()
	err = starter.talk(ctx, func(c *sd.Conn) error {
		// A name for each try: the first may be there although its answer was lost.
		unit = fmt.Sprintf(runName, os.Getpid(), runs.Add(1))
		_, err := c.StartTransientUnitContext(ctx, unit, "fail", props, result)
		return err
	})
	w.Close() // ours; the command has its own
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("the service manager has not started it in time, the box may be overloaded: %w", err)
	}
	if err != nil {
		return Output{}, fmt.Errorf("running %q: %w", cmd.Argv[0], err)
	}
	text := make(chan string, 1)
	flood := make(chan struct{})
	go func() {
		kept, _ := io.ReadAll(io.LimitReader(r, int64(cmd.Output)))
		// What follows is thrown away: a full pipe would only make it hang.
		if n, _ := io.Copy(io.Discard, io.LimitReader(r, floodLimit)); n == floodLimit {
			close(flood)
		}
		text <- string(kept)
	}()
	out := Output{Status: -1}
	jobs, lost := make(chan string, 1), make(chan error, 1)
	go func() {
		job, err := l.await(ctx, unit, result)
		if err != nil {
			lost <- err
			return
		}
		jobs <- job
	}()
	ended, job := "it was killed", ""
	select {
	case job = <-jobs:
	case <-flood:
		ended, job = "it would not stop printing", "flood"
		_ = l.Stop(ctx, unit)
	case err := <-lost:
		l.abandon(ctx, unit)
		return out, err
	}
	out.Text = <-text
	if job == JobDone {
		out.Status = 0
		return out, nil
	}
	u, err := l.Unit(ctx, unit)
	_ = l.ResetFailed(ctx, unit) // it goes; the name would stay loaded otherwise
	if err != nil {
		return out, err
	}
	switch {
	case job == "" && u.ActiveState != "failed": // its end was only seen; one that succeeds is unloaded
		out.Status = 0
		return out, nil
	case job != "flood" && u.Result == "exit-code":
		out.Status = u.ExitStatus
		if failure := l.SetupFailure(ctx, u); len(failure.Said) > 0 { // else the command itself has chosen the status
			out.Ended = failure.String()
		}
		return out, nil
	case u.Result == "timeout" || job == "timeout":
		ended = fmt.Sprintf("it did not end in %s", cmd.Timeout)
		out.TimedOut = true
	}
	out.Ended = ended
	return out, nil
}

// runName is the name of a unit that Run makes, of the caller's process id and a counter.
const runName = "sluice-run-%d-%d.service"

// Awaited reports whether the process that has made a unit with Run is still there, and may read its result.
func Awaited(unit string) bool {
	var pid, number int
	_, err := fmt.Sscanf(unit, runName, &pid, &number)
	return err == nil && pid > 0 && !errors.Is(unix.Kill(pid, 0), unix.ESRCH)
}

// abandon ends the unit of a command whose result nobody will look at. It would stay as a failed one otherwise.
func (l *Live) abandon(ctx context.Context, unit string) {
	ctx = context.WithoutCancel(ctx)
	_ = l.Stop(ctx, unit)
	_ = l.ResetFailed(ctx, unit)
}

// find is exec.LookPath for a program that the manager, and not this process,
// will run: within NoExecPaths= nothing looks executable.
func find(name string) (string, error) {
	if filepath.IsAbs(name) {
		return name, nil
	}
	for _, dir := range []string{"/usr/bin", "/bin", "/usr/sbin", "/sbin"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return filepath.Join(dir, name), nil
		}
	}
	return "", &exec.Error{Name: name, Err: exec.ErrNotFound}
}

func prop(name string, v any) sd.Property { return sd.Property{Name: name, Value: dbus.MakeVariant(v)} }

// sandbox is what a command of a profile may not do.
func sandbox(p Profile) []sd.Property {
	switch p {
	case Tool:
		return nil
	case Keeper:
		return keeper()
	}
	props := []sd.Property{
		prop("DynamicUser", true), prop("NoNewPrivileges", true), prop("ProtectSystem", "strict"), prop("ProtectHome", "yes"),
		prop("PrivateTmp", true),
		prop("PrivateDevices", true), prop("ProtectKernelTunables", true), prop("ProtectControlGroups", true),
		prop("RestrictSUIDSGID", true),
		prop("TasksMax", uint64(maxTasks)), prop("KillMode", "control-group"),
	}
	if p == Isolated || p == Scratch {
		props = append(props, prop("PrivateNetwork", true))
	}
	if p == Scratch { // not below /tmp, which may be mounted noexec, and its private twin with it
		type mount struct{ Path, Options string }
		props = append(props, prop("TemporaryFileSystem", []mount{{scratchFolder, "mode=1777,size=" + scratchSize}}),
			prop("Environment", []string{"TMPDIR=" + scratchFolder}))
	}
	if p != Loopbound {
		return props
	}
	type address struct {
		Family int32
		Bytes  []byte
		Prefix uint32
	}
	everywhere := []address{{2, make([]byte, 4), 0}, {10, make([]byte, 16), 0}}
	loopback := []address{{2, []byte{127, 0, 0, 0}, 8}, {10, append(make([]byte, 15), 1), 128}}
	return append(props, prop("IPAddressDeny", everywhere), prop("IPAddressAllow", loopback))
}

// maxMemory is what a command of profile Keeper may use.
const maxMemory = 512 << 20

// keeper is how far a copy of what a service owns may reach: it has to give away files, and to read those of others. It
// speaks to nobody, and the folders are all that it can change.
func keeper() []sd.Property {
	const chown, dacOverride, fowner, fsetid, setfcap = 1 << 0, 1 << 1, 1 << 3, 1 << 4, 1 << 31 // capabilities(7)
	return []sd.Property{
		prop("CapabilityBoundingSet", uint64(chown|dacOverride|fowner|fsetid|setfcap)), prop("NoNewPrivileges", true),
		prop("ProtectSystem", "strict"), prop("PrivateTmp", true), prop("PrivateNetwork", true), prop("PrivateDevices", true),
		prop("ProtectKernelTunables", true), prop("ProtectControlGroups", true), prop("RestrictNamespaces", uint64(0)),
		prop("MemoryDenyWriteExecute", true), prop("TasksMax", uint64(maxTasks)), prop("MemoryMax", uint64(maxMemory)),
		prop("UMask", uint32(0o077)), prop("KillMode", "control-group"),
	}
}

// Where a command of profile Scratch has its tree, and how large that gets.
const (
	scratchFolder = "/mnt"
	scratchSize   = "64M"
)

// maxTasks is how many processes a command of somebody else's may have.
const maxTasks = 64

// maxSeen is how many units Watch remembers the last state of, and how many changes may come at once: when the manager
// reloads, all of them.
const maxSeen = 4096

// Watch wakes its reader at every change of the properties of a unit that is ours.
func (l *Live) Watch(ctx context.Context, ours func(unit string) bool) (<-chan struct{}, func()) {
	wake := make(chan struct{}, 1)
	c, err := l.unfiltered().connect(ctx)
	if err != nil {
		return wake, func() {} // the reader has a clock of its own
	}
	if c.Subscribe() != nil {
		c.Close()
		return wake, func() {}
	}
	updates, errs := make(chan *sd.PropertiesUpdate, maxSeen), make(chan error, maxSeen)
	c.SetPropertiesSubscriber(updates, errs)
	done := make(chan struct{})
	go func() {
		seen := map[string]string{}
		for {
			select {
			case u := <-updates:
				// To ask for the properties of an inactive unit loads it, which is told as a change, too. And a
				// timer or path unit that starts its service stays active.
				now := fmt.Sprint(u.Changed["ActiveState"], u.Changed["ActiveEnterTimestampMonotonic"])
				if u.Changed["ActiveState"].Value() == nil || seen[u.UnitName] == now {
					continue
				}
				if len(seen) >= maxSeen { // units come and go
					clear(seen)
				}
				if seen[u.UnitName] = now; !ours(u.UnitName) {
					continue
				}
			case <-errs:
			case <-done:
				return
			}
			select {
			case wake <- struct{}{}:
			default:
			}
		}
	}()
	return wake, func() { close(done); c.Close() }
}

// Tail asks the journal. A process dies before journald has read what it
// printed last, so journald catches up first.
func (l *Live) Tail(ctx context.Context, u Unit, n int) (string, error) {
	_, behind := journalctl(ctx, "--sync")
	if u.InvocationID != "" {
		// journald finds no invocation for a process that is dead by then.
		out, err := lastLines(ctx, n, "_SYSTEMD_INVOCATION_ID="+u.InvocationID, "+", "_SYSTEMD_UNIT="+u.Name,
			"_PID="+strconv.Itoa(u.LastPID))
		if err != nil || out != "" {
			return out, err
		}
	}
	// A process that the manager has restarted may have said nothing yet: those before it did. With --since, -n means the
	// first entries unless the order is reversed. So this only counts them.
	entries, err := journalctl(ctx, "-q", "--no-pager", "-o", "cat", "--output-fields=_TRANSPORT", "--reverse", "-n",
		strconv.Itoa(n), fmt.Sprintf("--since=@%d.%06d", u.Began/1e6, u.Began%1e6), "_SYSTEMD_UNIT="+u.Name)
	if err != nil || entries == "" {
		return "", cmp.Or(err, behind)
	}
	return lastLines(ctx, strings.Count(entries, "\n"), "_SYSTEMD_UNIT="+u.Name)
}

// lastLines returns the last n entries that match, or fewer if they are long: a flood is cut at its end.
func lastLines(ctx context.Context, n int, match ...string) (string, error) {
	for ; ; n /= 2 {
		out, err := journalctl(ctx, append([]string{"-q", "--no-pager", "-o", "cat", "-n", strconv.Itoa(n)}, match...)...)
		if err != nil || len(out) < maxTail || n <= 1 {
			return strings.TrimSpace(out), err
		}
	}
}

// journalctl returns what it prints, or why it can't, within tailTime.
func journalctl(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, tailTime)
	defer cancel()
	// A service decides how long its lines are.
	out, said := &bounded{limit: maxTail, flood: cancel}, &bounded{limit: maxTail, flood: cancel}
	c := exec.CommandContext(ctx, "journalctl", args...)
	c.Stdout, c.Stderr = out, said
	err := c.Run()
	switch {
	case out.flooded:
		return string(out.data), nil
	case ctx.Err() != nil:
		return "", fmt.Errorf("the journal did not answer within %s", tailTime)
	case err != nil:
		return "", fmt.Errorf("%w: %s", err, strings.TrimSpace(string(said.data)))
	}
	return string(out.data), nil
}
