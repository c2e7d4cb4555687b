package systemd

import (
	"testing"

	"sluice/test/golden"
)

func TestEndedNamesTheCommandThatFailed(t *testing.T) {
	const cldKilled = 2
	// command has ended at moment 5.
	command := func(ignored bool, code, status int32) []any {
		return []any{"/x", []string{"/x"}, ignored, uint64(0), uint64(4), uint64(0), uint64(5), uint32(7), code, status}
	}
	passes := command(false, cldExited, 0)
	fails := command(false, cldExited, 3)
	for name, c := range map[string]struct {
		directive string
		commands  [][]any
		main      Unit
	}{
		"after the start":         {"ExecStartPost", [][]any{passes, fails}, Unit{ExitCode: cldExited, MainExit: 6}},
		"and SIGTERM is an error": {"ExecStartPost", [][]any{fails}, Unit{ExitCode: cldExited, ExitStatus: 143, MainExit: 6}},
		"before the start": {"ExecStartPre", [][]any{command(false, cldKilled, 9)},
			Unit{ExitCode: cldExited, ExitStatus: 1, MainExit: 1}},
		"the main process is first": {"ExecStopPost", [][]any{fails}, Unit{ExitCode: cldExited, ExitStatus: 2, MainExit: 4}},
		"it may fail": {"ExecStartPre", [][]any{command(true, cldExited, 3)},
			Unit{ExitCode: cldExited, ExitStatus: 2, MainExit: 6}},
	} {
		t.Run(name, func(t *testing.T) {
			u := c.main
			u.Result = "exit-code"
			u.Culprit = culprit(map[string]any{c.directive: c.commands}, u)
			golden.Verbatim(t, u.Ended())
		})
	}
}
