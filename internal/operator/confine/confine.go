// Package confine runs a program that nobody has asked to run, so that it can do no harm: to learn its version.
//
// The program runs as an unprivileged user, in mount, pid, network, IPC and UTS namespaces of its own. It sees its own
// folder and this machine's programs and libraries, all read-only, and an empty /tmp. It has no home, no socket, no
// keyring and no variable of the caller. Its time is limited, but not its memory, and no system call is filtered.
package confine

import (
	"errors"
	"time"
)

// ErrImpossible says that this machine can't confine a program, which has therefore not run.
var ErrImpossible = errors.New("this machine can't confine a program")

// A Command is a program of a folder.
type Command struct {
	Folder  string   // the only one of the caller's that the program sees
	Argv    []string // the first is relative to Folder
	Timeout time.Duration
}
