package systemd

import (
	"context"
	"strings"
)

// An Ending says why a service has ended that is down without an error.
type Ending int

// The endings.
const (
	EndingUnknown Ending = iota // there is no evidence
	EndingAsked                 // a job of the manager stopped it
	EndingUnasked               // it ended by itself, or by a signal that the manager did not send
)

// Ending says what the manager's times tell. A job takes a service out of the state active before its main process
// ends; if nobody asked, the process ends first. The times can't tell for a service that announces its own end
// (STOPPING=1 in sd_notify(3)), nor for one whose state does not follow a main process.
func (u Unit) Ending() Ending {
	switch {
	case u.Result != "success" || u.MainExit != 0 && u.InactiveExit > u.MainExit: // it waited for Restart=
		return EndingAsked
	case u.RemainAfterExit && u.MainExit <= u.ActiveExit: // its own end would have left it active
		return EndingAsked
	case u.MainExit == 0 || u.ExitType == "cgroup":
		return EndingUnknown
	case u.MainExit <= u.ActiveExit:
		return EndingUnasked
	case strings.HasPrefix(u.Type, "notify"):
		return EndingUnknown
	}
	return EndingAsked
}

// What the manager logs when a job begins and ends to stop a unit, and when a unit is down without an error
// (sd-messages.h).
const (
	messageStopping = "de5b426a63be47a7b6ac3eaac82e2f6f"
	messageStopped  = "9d1aaa27d60140bd96365438aad20286"
	messageSuccess  = "7ad2d189f7e94e70a38c781354912448"
)

// LoggedEnding asks the journal.
func (l *Live) LoggedEnding(ctx context.Context, u Unit) Ending {
	if u.InvocationID == "" {
		return EndingUnknown
	}
	_, _ = journalctl(ctx, "--sync") // without it, there may only be no evidence yet
	logged, err := journalctl(ctx, "-q", "--no-pager", "-o", "cat", "--output-fields=MESSAGE_ID", "_PID=1",
		"INVOCATION_ID="+u.InvocationID)
	switch {
	case err != nil:
		return EndingUnknown
	case strings.Contains(logged, messageStopping) || strings.Contains(logged, messageStopped):
		return EndingAsked
	case strings.Contains(logged, messageSuccess):
		return EndingUnasked
	}
	return EndingUnknown
}

// LoggedEnding knows nothing.
func (o *Offline) LoggedEnding(context.Context, Unit) Ending { return EndingUnknown }
