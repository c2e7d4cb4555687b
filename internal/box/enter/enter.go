// Package enter runs a container image as a service, with systemd-nspawn and no engine. `sluice bundle` copies the
// program into the bundle, so it goes back with its release.
//
// As the main process of the service it makes the image's tree (tree.go), and starts and stops the container (run.go).
// In there it runs once more, to give up its rights and become the image's program (inside.go), and a third time if the
// image has a health check (health.go).
package enter

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"sluice/internal/container"
)

// exitConfig is EX_CONFIG of sysexits.h, after which the unit does not start again.
const exitConfig = 78

// A mistake is an error in the unit or in the box, for which trying again is of no use.
type mistake struct{ error }

func mistaken(format string, args ...any) error { return mistake{fmt.Errorf(format, args...)} }

const usage = "usage: enter run [FLAG]... [-- COMMAND...] | check | healthy FOLDER. See sluice-image(7)"

// nspawn is where all distributions have it.
const nspawn = "/usr/bin/systemd-nspawn"

// Main runs the program, on a locked thread, and returns its exit status.
func Main(args []string) int {
	status, err := dispatch(args)
	if err == nil {
		return status
	}
	fmt.Fprintln(os.Stderr, "enter:", err)
	if errors.As(err, new(mistake)) {
		return exitConfig
	}
	return 1
}

func dispatch(args []string) (status int, err error) {
	switch {
	case len(args) > 0 && args[0] == "run":
		return run(args[1:])
	case len(args) == 1 && args[0] == "check":
		if err = checkBox(); err == nil {
			fmt.Println(container.Greeting)
		}
	case len(args) == 2 && args[0] == "healthy":
		err = askHealth(args[1])
	case len(args) == 1 && args[0] == insideVerb:
		err = becomeProgram()
	case len(args) == 1 && args[0] == healthVerb:
		err = checkHealthForEver()
	case len(args) == 1 && slices.Contains([]string{"-h", "-help", "--help"}, args[0]):
		fmt.Println(usage)
	default:
		err = mistaken(usage)
	}
	return 0, err
}

// checkBox is the version command of the bundle, which a box runs before it changes anything.
func checkBox() error {
	if _, err := os.Stat(nspawn); err != nil {
		return mistaken("this box lacks systemd-nspawn: install the package systemd-container, and promote again")
	}
	return nil
}
