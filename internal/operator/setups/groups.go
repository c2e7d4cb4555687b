package setups

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/status"
)

// AddMembers writes into a setup the key of each accepted box of its kind that is in a group, and removes all others.
// By these keys the members of a group hear each other.
func AddMembers(ctx context.Context, s *repo.Snapshot, kind contract.Channel, setup contract.Setup) error {
	for label, section := range setup {
		if delete(section, contract.MemberKey); len(section) == 0 && label != "" {
			delete(setup, label)
		}
	}
	if version, _ := setup.Needs(); version == contract.One {
		return nil
	}
	roster, err := s.Roster(ctx)
	if err != nil {
		return err
	}
	for label, box := range roster.Payload.Boxes {
		if box.Kind != kind || setup.GroupOf(label) == "" {
			continue
		}
		if setup[label] == nil {
			setup[label] = contract.Section{}
		}
		setup[label][contract.MemberKey] = contract.MemberValue(box.Heartbeat)
	}
	return nil
}

// GroupWarnings says what keeps the groups of a setup from protecting their boxes.
func GroupWarnings(setup contract.Setup) (warnings []string) {
	groups := setup.Groups()
	for _, label := range slices.Sorted(maps.Keys(setup)) {
		if name := setup[label][contract.GroupKey]; label != "" && name != "" && setup[label][contract.MemberKey] == "" {
			warnings = append(warnings, fmt.Sprintf("%s is not accepted, so the others of group %s don't wait for it. After "+
				"'sluice trust accept', run 'sluice set -again'", label, name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if members := slices.Collect(maps.Keys(groups[name].Members)); len(members) == 1 {
			warnings = append(warnings, fmt.Sprintf("group %s has only %s, so nothing waits for anything. To add a box: "+
				"sluice set %s=%[1]s -box LABEL", name, members[0], contract.GroupKey))
		}
	}
	return warnings
}

// Joining returns the members of the groups that a setup gives a new member.
func Joining(was, is contract.Setup) []contract.Label {
	grown := map[contract.GroupName]bool{}
	for _, label := range is.Members() {
		if name := is.GroupOf(label); name != was.GroupOf(label) {
			grown[name] = true
		}
	}
	return slices.DeleteFunc(is.Members(), func(label contract.Label) bool { return !grown[is.GroupOf(label)] })
}

// Ungrouped returns the boxes that have left their groups and are in none now, the latest first. A box that still has
// an earlier setup must not wait for them.
func Ungrouped(before contract.Pointer, was, is contract.Setup) []contract.Label {
	stays := func(label contract.Label) bool {
		return is[label][contract.MemberKey] != "" && is.GroupOf(label) == was.GroupOf(label)
	}
	left := slices.DeleteFunc(was.Members(), stays)
	for _, label := range before.Rollout().Ungrouped {
		if !slices.Contains(left, label) && is[label][contract.MemberKey] == "" {
			left = append(left, label)
		}
	}
	return left[:min(len(left), contract.MaxGroup)]
}

// GroupAdvice names the boxes whose place in a group is out of date. rows are those of all boxes.
func GroupAdvice(kind contract.Channel, setup contract.Setup, roster contract.Boxes) string {
	var stale []contract.Label
	for _, label := range setup.Members() {
		if setup[label][contract.MemberKey] != contract.MemberValue(roster.Payload.Boxes[label].Heartbeat) {
			stale = append(stale, label)
		}
	}
	for label, box := range roster.Payload.Boxes {
		if box.Kind == kind && setup.GroupOf(label) != "" && setup[label][contract.MemberKey] == "" {
			stale = append(stale, label)
		}
	}
	if slices.Sort(stale); len(stale) == 0 {
		return ""
	}
	return fmt.Sprintf("The groups are out of date, because %s was accepted or forgotten since: run 'sluice set -again "+
		"-channel %s'", status.Some(stale), kind)
}
