package apply

import (
	"context"
	"slices"

	"sluice/internal/box/node"
	"sluice/internal/contract"
)

// A box that has lost /opt/sluice/COMPONENT installs the component as if for the first time. What the lost build put
// outside of that folder is still there, and no record accounts for it.

// fullHealService is heal with the part that takes its time: it makes lost records and links again, and sweeps.
const fullHealService = "sluice-heal.service"

// askForHeal has heal run now, and not within the hour. A repair can't make the folders: it may not give files away.
func (a *Applier) askForHeal(ctx context.Context) error {
	a.Log.Warn("part of the component's folder in /opt/sluice is missing: starting "+fullHealService,
		"component", a.State.Name)
	return a.Manager.Queue(ctx, fullHealService)
}

// reclaims reports whether a first roll takes a file for its own that is in the place of one of its build: it has the
// signed bytes and mode. Not so where the roll replaces a file that was made by hand. That box never had the component,
// and going back must leave it as it was.
func (r *roll) reclaims(f contract.File) bool {
	inPlace := func(f contract.File) bool { return node.Holds(r.State.Root.Join(node.Target(f.Path)), f) }
	return r.good.None() && inPlace(f) && !slices.ContainsFunc(r.target.Manifest.Files, func(f contract.File) bool {
		return node.Target(f.Path) != "" && r.adopts(node.Target(f.Path)) && !inPlace(f)
	})
}
