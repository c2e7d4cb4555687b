package systemd

import "fmt"

const execStartPre = "ExecStartPre"

// A CommandExit is how a command of a service, other than its main process, has last ended.
type CommandExit struct {
	Directive string // such as ExecStartPost
	Code      int    // si_code; 0: it has not ended
	Status    int

	ignored bool   // its line begins with "-"
	at      uint64 // µs, monotonic
}

// The members of a command in the properties of a service (org.freedesktop.systemd1(5)).
const (
	commandIgnored = 2
	commandExitAt  = 6
	commandCode    = 8
	commandStatus  = 9
)

// commandExits returns those of one directive.
func commandExits(properties map[string]any, directive string) []CommandExit {
	var exits []CommandExit
	for _, command := range get[[][]any](properties, directive) {
		if len(command) <= commandStatus {
			continue
		}
		code, _ := command[commandCode].(int32)
		status, _ := command[commandStatus].(int32)
		exit := CommandExit{Directive: directive, Code: int(code), Status: int(status)}
		exit.ignored, _ = command[commandIgnored].(bool)
		exit.at, _ = command[commandExitAt].(uint64)
		exits = append(exits, exit)
	}
	return exits
}

// culprit returns the command that has made a service fail, unless its main process has failed first. After such a
// command the manager ends the main process, so how that has ended says nothing.
func culprit(properties map[string]any, u Unit) CommandExit {
	if u.Result == "success" {
		return CommandExit{}
	}
	for _, directive := range []string{execStartPre, "ExecStartPost", "ExecStop", "ExecStopPost"} {
		for _, exit := range commandExits(properties, directive) {
			// If ExecStartPre= has failed, the main process is of an earlier run.
			mainWasFirst := directive != execStartPre && u.ExitStatus != 0 && u.MainExit <= exit.at
			if exit.Status != 0 && !exit.ignored && !mainWasFirst {
				return exit
			}
		}
	}
	return CommandExit{}
}

// howEnded puts si_code and the status of a process into words.
func howEnded(code, status int) string {
	if code == cldExited {
		return "ended with exit status " + StatusText(status)
	}
	return fmt.Sprintf("was ended by signal %d", status)
}
