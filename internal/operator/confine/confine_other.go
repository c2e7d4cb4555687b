//go:build !linux

package confine

import (
	"context"

	"sluice/internal/systemd"
)

// Run runs nothing: only Linux has namespaces.
func Run(context.Context, Command) (systemd.Output, error) { return systemd.Output{}, ErrImpossible }
