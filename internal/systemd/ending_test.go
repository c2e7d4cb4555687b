package systemd

import "testing"

// The order of the times is as systemd 252 has it for each of these.
func TestEnding(t *testing.T) {
	for name, c := range map[string]struct {
		unit Unit
		want Ending
	}{
		"stopped":                {Unit{InactiveExit: 1, ActiveExit: 5, MainExit: 6}, EndingAsked},
		"exits":                  {Unit{InactiveExit: 1, MainExit: 5, ActiveExit: 6}, EndingUnasked},
		"stopped while starting": {Unit{InactiveExit: 1, MainExit: 5}, EndingAsked},
		"stopped between lives":  {Unit{MainExit: 5, ActiveExit: 6, InactiveExit: 7}, EndingAsked},
		"stopped after its exit": {Unit{RemainAfterExit: true, InactiveExit: 1, MainExit: 2, ActiveExit: 9}, EndingAsked},
		"notify exits":           {Unit{Type: "notify", InactiveExit: 1, MainExit: 5, ActiveExit: 6}, EndingUnasked},
		"notify is stopping":     {Unit{Type: "notify", InactiveExit: 1, ActiveExit: 5, MainExit: 6}, EndingUnknown},
		"no main process":        {Unit{Type: "forking", InactiveExit: 1, ActiveExit: 5}, EndingUnknown},
		"outlives its main":      {Unit{ExitType: "cgroup", InactiveExit: 1, MainExit: 2, ActiveExit: 9}, EndingUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			c.unit.Result = "success"
			if got := c.unit.Ending(); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}
