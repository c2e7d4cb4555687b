// Package systemd is the service manager as Sluice uses it: over D-Bus on a
// live box, by systemctl --root on another tree.
package systemd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// A Unit is what the manager says of a unit at one moment. One sample lies: a
// crash-looper looks active between two deaths.
type Unit struct {
	Name          string
	LoadState     string
	ActiveState   string
	SubState      string
	UnitFileState string
	FragmentPath  string
	InvocationID  string
	NRestarts     uint32
	MainPID       int    // 0: it has ended
	LastPID       int    // of the main process, also once it has ended
	ActiveEnter   uint64 // µs, monotonic
	Began         uint64 // µs, of the clock: when it was last started, also by Restart=
	InactiveExit  uint64 // µs, monotonic: the same moment
	Left          uint64 // µs, monotonic: when it last became inactive; 0: not since it was loaded
	MainStart     uint64 // µs, monotonic: when the main process started
	MainExit      uint64 // µs, monotonic: when it ended; 0: it runs
	ActiveExit    uint64 // µs, monotonic: when the unit last left the state active
	ExitCode      int    // of the main process: si_code; 0: it runs, or never ran
	ExitStatus    int
	PreCode       int // the same of the first ExecStartPre= that has not ended with 0
	PreStatus     int
	Result        string
	Type          string
	NeedReload    bool
	HasJob        bool
	TimeoutStop   time.Duration
	Exec          string   // the program of the first ExecStart=
	Requires      []string // and what it is bound to
	TriggeredBy   []string // timers, paths and sockets that start it
	State         []string // what StateDirectory= says
	DynamicUser   bool
	Unmet         bool // the last start was skipped: a condition of the unit was not met

	RemainAfterExit bool
	ExitType        string
	Culprit         CommandExit // the zero value: none
}

// AnyState has Units find all units that the manager has loaded.
var AnyState = []string{"active", "activating", "reloading", "deactivating", "inactive", "failed"}

// Active reports whether the unit is up, or a oneshot that did its work.
func (u Unit) Active() bool { return u.ActiveState == "active" || u.ActiveState == "reloading" }

// Wanted reports whether the unit is up, or on its way there.
func (u Unit) Wanted() bool {
	return u.HasJob || u.ActiveState != "inactive" && u.ActiveState != "failed" && u.ActiveState != "deactivating" &&
		u.ActiveState != ""
}

// cldExited is si_code of a process that called exit(2).
const cldExited = 1

// Misconfigured reports whether the main process ended with the status which says that its
// configuration can't be served: waiting will not help.
func (u Unit) Misconfigured() bool {
	return u.ExitCode == cldExited && u.ExitStatus == outcome.ExitConfig
}

// Missing reports whether the main process ended with the status which says that something on this
// host is missing: it may work later.
func (u Unit) Missing() bool { return u.ExitCode == cldExited && u.ExitStatus == outcome.ExitDeferred }

// Ended says how the main process ended, or the other command that has made the service fail.
func (u Unit) Ended() string {
	switch {
	case u.Misconfigured():
		return fmt.Sprintf("it exited %d: its configuration is wrong", outcome.ExitConfig)
	case u.Culprit.Directive != "":
		return fmt.Sprintf("its %s= %s (%s)", u.Culprit.Directive, howEnded(u.Culprit.Code, u.Culprit.Status), u.Result)
	case u.ExitCode != 0:
		return fmt.Sprintf("it %s (%s)", howEnded(u.ExitCode, u.ExitStatus), u.Result)
	case u.Unmet:
		return "it was not started, because one of its Condition…= lines is not met"
	case u.NRestarts > 0:
		return "it ended, and was started again"
	}
	return fmt.Sprintf("it is %s (%s)", u.ActiveState, u.Result)
}

// Since is the time that has passed, with the box awake, since a moment of the manager's.
func Since(monotonic uint64) time.Duration {
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil {
		return 0
	}
	return max(0, time.Duration(now.Nano())-time.Duration(monotonic)*time.Microsecond)
}

// Results of jobs: one that succeeded, one that had not ended in time, and one for which
// a unit that it needs was not up.
const (
	JobDone       = "done"
	JobTimeout    = "timeout"
	JobDependency = "dependency"
	jobCanceled   = "canceled" // another job has replaced it
)

// A Profile is how far a command that the manager runs for us may reach.
type Profile int

// The profiles.
const (
	Tool      Profile = iota // root, unconfined: systemd-sysusers, systemd-tmpfiles
	Isolated                 // a throwaway user, everything read-only, no network
	Loopbound                // the same, with loopback
	Scratch                  // Isolated, with a tree in memory that it may write and run programs from: $TMPDIR
	Keeper                   // root, who may write to a few folders, whoever owns what is in them
)

// A Command is one command to be run outside the sandbox of its caller.
type Command struct {
	Argv    []string
	Input   string // what it reads from standard input
	Profile Profile
	Timeout time.Duration
	Output  int // bytes of both streams that are kept

	// Of profile Keeper: the folders, and services that are stopped before it begins. A Barrier must keep them from
	// starting until then. From then on, whoever wants to start one, as their socket, waits until it has ended.
	Writes []string
	Stops  []string
}

// Go is what a command of profile Keeper reads when it may begin. It may be run by the apply of a235723, which stops
// the services only after it has started the command.
const Go = "go"

// An Output is how a command ended.
type Output struct {
	Text     string // the first bytes of both streams
	Status   int    // exit status; -1 if it did not exit by itself
	Ended    string // in words, if it did not exit by itself, or could not start
	TimedOut bool
}

// Err says how a command failed, with what it printed; nil if it did not.
func (o Output) Err() error {
	if o.Status == 0 && o.Ended == "" {
		return nil
	}
	text := "exit status " + StatusText(o.Status)
	if o.Ended != "" {
		text += ", " + o.Ended
	}
	if said := strings.Join(strings.Fields(o.Text), " "); said != "" {
		text += ": " + said
	}
	if o.TimedOut {
		return timeout(text)
	}
	return errors.New(text)
}

// A timeout is the error of a command that did not end in time.
type timeout string

func (t timeout) Error() string { return string(t) }
func (timeout) Timeout() bool   { return true }

// RunPattern matches the units that Run makes.
const RunPattern = "sluice-run-*.service"

// ErrNoUnit is what Disable answers when it changed nothing and a unit's file
// is not there.
var ErrNoUnit = errors.New("there is no such unit file")

// ErrAway is a manager that can't be spoken to. It says nothing about any unit.
var ErrAway = errors.New("the service manager is away")

// A Manager is a service manager. Methods that start, stop or restart wait
// for the job. Restart returns the result of each; its errors are of the conversation.
type Manager interface {
	Live() bool // units run, and can be judged
	Unit(ctx context.Context, name string) (Unit, error)
	Reload(ctx context.Context) error
	Enable(ctx context.Context, units []string) (changed bool, err error)
	Disable(ctx context.Context, units []string) (changed bool, err error)
	ResetFailed(ctx context.Context, unit string) error
	Start(ctx context.Context, unit string) error
	Queue(ctx context.Context, unit string) error // a start that nobody waits for
	Stop(ctx context.Context, unit string) error
	// Restart restarts units together, and returns how the job of each ended.
	Restart(ctx context.Context, units []string) (jobs map[string]string, err error)
	// Reread has units that run read their files anew (ExecReload=), and starts the others.
	Reread(ctx context.Context, units []string) (jobs map[string]string, err error)
	Run(ctx context.Context, c Command) (Output, error)
	Raise(ctx context.Context, b Barrier) error
	// Units returns the units of a pattern that are in one of the states.
	Units(ctx context.Context, pattern string, states ...string) ([]string, error)
	// States returns a few words for each unit, which change when its state does. It costs much
	// less than to ask for the properties of each.
	States(ctx context.Context, names []string) (map[string]string, error)
	// Watch wakes its reader when something happened to a unit that is ours; read
	// properties to know what. stop ends it.
	Watch(ctx context.Context, ours func(unit string) bool) (wake <-chan struct{}, stop func())
	// Tail returns the last n lines that a unit logged in the life that u shows, or, without an
	// InvocationID, since u.Began; "" if it logged nothing.
	Tail(ctx context.Context, u Unit, n int) (string, error)
	// LoggedEnding says what the manager has logged of the end of the life that u shows.
	LoggedEnding(ctx context.Context, u Unit) Ending
	// SetupFailure says why the manager could not start the program in the life that u shows.
	SetupFailure(ctx context.Context, u Unit) SetupFailure
	Close()
}

// Done makes an error of a job that did not end as done.
func Done(doing, unit, job string, err error) error {
	if err == nil && job != JobDone {
		err = fmt.Errorf("the job ended as %q", job)
	}
	if err != nil {
		return fmt.Errorf("%s %q: %w", doing, unit, err)
	}
	return nil
}

// Of returns the manager of a tree.
func Of(root layout.Root) Manager {
	if root.Live() {
		return &Live{}
	}
	return &Offline{Root: root}
}
