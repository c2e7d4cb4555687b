package apply

import (
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// Which instances of a template can fail a release.
func TestWhichInstancesAreJudged(t *testing.T) {
	const instance = "worker@typo.service"
	loops := func(_ string, u *systemd.Unit) string {
		u.ActiveState, u.SubState, u.ExitCode, u.ExitStatus = "activating", "auto-restart", 1, 1
		u.MainExit = ago(t, 0)
		return systemd.JobDone
	}
	for name, c := range map[string]struct {
		before         func(string, *systemd.Unit) string // how its start by hand ends
		enabled, named bool
		judged         bool
	}{
		"it has failed":             {before: failing},
		"it loops":                  {before: loops},
		"it runs":                   {judged: true},
		"it has failed, is enabled": {before: failing, enabled: true, judged: true},
		"it has failed, is named":   {before: failing, named: true, judged: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			stage := func(version string) contract.Tuple {
				template := "[Service]\nExecStart=/x\n[Install]\nWantedBy=multi-user.target\n"
				return b.stage(version, map[string]string{"units/worker@.service": template}, func(m *contract.Manifest) {
					m.Units.Inert = []string{"worker@.service"}
					m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "worker@.service"})
					if c.named {
						m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: instance})
					}
				})
			}
			stage("1")
			b.must(b.apply())
			if c.enabled {
				must(b.manager.Enable(t.Context(), []string{instance}))
			}
			b.manager.OnStart = c.before
			must(b.manager.Restart(t.Context(), []string{instance}))
			b.manager.OnStart = func(name string, u *systemd.Unit) string {
				if name == instance && b.target() == "2" {
					return failing(name, u)
				}
				return systemd.JobDone
			}
			two := stage("2")
			_ = b.apply()
			if c.judged {
				b.ended(two, outcome.RolledBack, reason.Gate)
				return
			}
			b.ended(two, outcome.Applied, "")
			if got := b.restarts(instance); got != 1 {
				t.Errorf("it was tried %d times", got)
			}
		})
	}
}
