package recorder

import (
	"context"

	"sluice/internal/systemd"
)

// SetupFailure finds none: no process is set up here.
func (r *Manager) SetupFailure(context.Context, systemd.Unit) systemd.SetupFailure {
	return systemd.SetupFailure{}
}
