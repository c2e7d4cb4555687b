package enroll

import (
	"context"
	"errors"

	"sluice/internal/outcome"
	"sluice/internal/systemd"
)

// checkRequirements refuses a machine that can't be a box. It changes nothing, and returns the release of its systemd.
func (e *Enroller) checkRequirements(ctx context.Context) (systemd.Release, error) {
	release, err := systemd.ReleaseOf(ctx, e.Root)
	switch {
	case errors.Is(err, systemd.ErrNotBooted):
		return 0, outcome.Config("%w, and a box needs systemd %d or newer. Nothing was changed", err, systemd.Oldest)
	case err != nil:
		return 0, err
	case release.Before(systemd.Oldest):
		return 0, outcome.Config("this machine has systemd %d, and a box needs %d or newer, as in Debian 11 and Ubuntu "+
			"22.04. Nothing was changed", release, systemd.Oldest)
	case !e.Root.Live(): // a tree may be booted with any kernel
		return release, nil
	}
	return release, checkKernel()
}
