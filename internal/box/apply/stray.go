package apply

import (
	"context"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/systemd"
)

// Anybody with root can start an instance of a template, also by a typo. While it runs, a release has to keep it
// running. If it had failed before the roll, the roll tries it, and upkeep tells of it, but no build is judged by it.

// startedByHand reports whether a unit is an instance that is not enabled, and that a manifest does not name.
func startedByHand(u systemd.Unit, m contract.Manifest) bool {
	entry, _ := m.RestartOf(u.Name)
	return contract.UnitFile(u.Name) != u.Name && entry.Unit != u.Name && !slices.Contains(m.Units.Enable, u.Name) &&
		!strings.HasPrefix(u.UnitFileState, "enabled")
}

// wasActive reports whether a unit counts as active before the roll. A stray instance that loops does not, in whatever
// state the manager has it just now.
func (r *roll) wasActive(u systemd.Unit) bool {
	return u.Wanted() && !(startedByHand(u, r.good.Manifest) && slices.Contains(r.revived(), u.Name))
}

// withoutStrays returns the services that a build is judged by, of those that are restarted for it.
func (r *roll) withoutStrays(ctx context.Context, m contract.Manifest, services []string) []string {
	return slices.DeleteFunc(services, func(name string) bool {
		if slices.Contains(r.journal.WasActive, name) || !slices.Contains(r.revived(), name) {
			return false
		}
		u, err := r.Manager.Unit(ctx, name)
		return err == nil && startedByHand(u, m)
	})
}
