package systemd

import (
	"errors"
	"testing"

	"github.com/godbus/dbus/v5"
)

// A reboot in the middle of a roll is not the fault of the release, and must not stop its rollout.
func TestRefusalsOfAShutdown(t *testing.T) {
	for name, away := range map[string]bool{"TransactionIsDestructive": true, "ShuttingDown": true, "UnitMasked": false} {
		t.Run(name, func(t *testing.T) {
			err := duringShutdown(dbus.Error{Name: "org.freedesktop.systemd1." + name})
			if err == nil || errors.Is(err, ErrAway) != away {
				t.Errorf("%v", err)
			}
		})
	}
}
