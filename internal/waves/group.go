package waves

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/reason"
)

// order returns the members of the box's group in the order in which they roll: by wave, and then by name. So no member
// waits for one of a later wave. A box that the setup has no key of comes last: the others can't hear it.
func order(s Situation) []contract.Label {
	ungrouped := s.Pointer.Rollout().Ungrouped
	members := slices.DeleteFunc(slices.Collect(maps.Keys(s.Group.Members)), func(label contract.Label) bool {
		return label != s.Label && slices.Contains(ungrouped, label)
	})
	wave := map[contract.Label]int{}
	for _, label := range members {
		wave[label] = PlaceOf(s.Pointer, label).Wave
	}
	slices.SortFunc(members, func(a, b contract.Label) int {
		return cmp.Or(cmp.Compare(wave[a], wave[b]), cmp.Compare(a, b))
	})
	if s.Group.Members[s.Label] == nil {
		members = append(members, s.Label)
	}
	return members
}

func rank(s Situation) int { return slices.Index(order(s), s.Label) }

func others(s Situation) []contract.Label {
	return slices.DeleteFunc(order(s), func(label contract.Label) bool { return label == s.Label })
}

// forGroup returns which member of its group the box waits for, and why.
func forGroup(s Situation, receipts Receipts, now time.Time) reason.Reason {
	earlier := true
	for _, label := range order(s) {
		if label == s.Label {
			earlier = false
			continue
		}
		receipt, err := receipts.Read(label, s.Group.Members[label])
		if err != nil {
			return unreadable(err)
		}
		if why := obstacle(s, receipt, earlier, now); why != "" {
			return reason.Of(reason.Group, "it waits for %s, which %s", label, why)
		}
	}
	return reason.Reason{}
}

// obstacle says how another member is in the way; "" if it is not. earlier says that it comes first.
func obstacle(s Situation, member contract.Receipt, earlier bool, now time.Time) string {
	entry, listed := member.Promotes[s.Pointer.Target()]
	switch {
	case member.Group != s.Group.Name:
		return "has not reported as a member"
	case now.Sub(member.At.Time).Abs() > contract.SilentAfter:
		return "is silent, or has another time of day"
	case member.Rolling:
		return "is rolling"
	case lacks(s.Down, member.Down):
		return "is down" // and this box may be the last one that serves
	case !listed || entry.Left: // it follows another channel
		return ""
	case !entry.Of(s.Pointer): // its last word may be that of a box that has died since
		return "has not seen this promote"
	case lacks(member.Down, s.Down): // so it waits for this box, whichever comes first
		return ""
	case earlier && entry.Standing == contract.StandingWaiting:
		return "comes first"
	case earlier && entry.Standing == contract.StandingBaking:
		return "is baking"
	}
	return ""
}

// lacks reports whether some components lack one of the others.
func lacks(some, others []contract.Component) bool {
	return slices.ContainsFunc(others, func(c contract.Component) bool { return !slices.Contains(some, c) })
}
