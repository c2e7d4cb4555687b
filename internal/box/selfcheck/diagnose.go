package selfcheck

import (
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"

	"sluice/internal/outcome"
	"sluice/internal/systemd"
)

// A diagnosis is what is wrong with a unit. The zero value: nothing.
type diagnosis struct {
	text    string
	blocked bool // it can't start or go on; otherwise only its last run has not succeeded
}

// diagnose judges one unit. backingOff says that it has failed without taking its marker, and waits for its next start.
func diagnose(role role, unit systemd.Unit, backingOff bool) diagnosis {
	end := lastExit(unit)
	switch {
	case unit.LoadState != "loaded":
		return diagnosis{"is " + unit.LoadState, true}
	case unit.ActiveState == "failed" || unit.SubState == "auto-restart":
		text := "failed with result " + unit.Result
		if end != (exit{}) {
			text += fmt.Sprintf(" (%s)", end)
		}
		neverRan := end.beforeExec() || unit.Result == "resources" || unit.Result == "start-limit-hit"
		return diagnosis{text, backingOff || neverRan || role.blockedBy(end)}
	case unit.Wanted():
		return diagnosis{}
	case role == resident:
		return diagnosis{fmt.Sprintf("is %s (%s)", unit.ActiveState, unit.SubState), true}
	case role == carrier && end.is(outcome.ExitDeferred):
		return diagnosis{text: fmt.Sprintf("deferred its work (%s)", end)}
	}
	return diagnosis{}
}

// blockedBy reports whether a program that has started, and failed in this way, can't go on. A wrong configuration is
// left to fetch, which can say what is wrong with it.
func (r role) blockedBy(end exit) bool {
	switch r {
	case carrier:
		return false
	case restorer:
		return !end.is(outcome.ExitConfig) && !end.is(outcome.ExitFailed)
	case repairer:
		return !end.is(outcome.ExitConfig)
	}
	return true
}

// An exit is how a process has ended, as in waitid(2). The zero value: well, or the manager does not know.
type exit struct{ code, status int }

// cldExited is the code of a process that has called exit(2). With any other code, the status is a signal.
const cldExited = 1

// lastExit returns how the last run of a service has ended. If ExecStartPre= has failed, the main process is of an
// earlier run.
func lastExit(unit systemd.Unit) exit {
	switch {
	case unit.PreStatus != 0:
		return exit{unit.PreCode, unit.PreStatus}
	case unit.ExitStatus != 0:
		return exit{unit.ExitCode, unit.ExitStatus}
	}
	return exit{}
}

func (e exit) is(status int) bool { return e == exit{cldExited, status} }

// beforeExec reports whether the manager has ended the process before it ran the program: the statuses from 200 up are
// its own (systemd.exec(5), "Process exit codes").
func (e exit) beforeExec() bool { return e.code == cldExited && e.status >= 200 }

// String describes the exit as `systemctl status` does, so that people can search for it.
func (e exit) String() string {
	if e.code != cldExited {
		return "signal=" + unix.SignalName(syscall.Signal(e.status))
	}
	if name, known := statusNames[e.status]; known {
		return fmt.Sprintf("status=%d/%s", e.status, name)
	}
	return "status=" + systemd.StatusText(e.status)
}

// statusNames has the manager's names for the statuses that the pipeline's programs end with. It tells only numbers.
var statusNames = map[int]string{
	outcome.ExitFailed: "FAILURE", outcome.ExitDeferred: "UNAVAILABLE", outcome.ExitConfig: "CONFIG",
}
