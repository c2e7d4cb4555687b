package status

import (
	"cmp"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/reason"
)

// A Change is a signed promote or rollback, and what came of it.
type Change struct {
	Component contract.Component `json:"component"`
	Channel   contract.Channel   `json:"channel"`
	Action    string             `json:"action"` // promote or rollback
	From      string             `json:"from"`   // "" for the first release
	To        string             `json:"to"`
	By        string             `json:"by"` // the name that the signer gave, as user@host
	At        contract.Time      `json:"at"`
	Took      int                `json:"took"`   // boxes that run it since then, or did
	Failed    int                `json:"failed"` // boxes that refused it, put the old build back, or were down with it
	Why       string             `json:"why"`    // what most of those say, "" if there are none
	// Downloaded is what a box has downloaded for it, in bytes: the median of those that tell, so that one compromised
	// box can't drive it up.
	Downloaded int64 `json:"downloaded"`
}

// Changes returns those of which some pointers tell, the newest last.
func Changes(pointers []contract.Pointer) []Change {
	changes := []Change{}
	for _, p := range pointers {
		for _, a := range p.Payload.Audit {
			changes = append(changes, Change{Component: p.Component, Channel: p.Channel, Action: a.Action, From: a.From,
				To: a.To, By: a.Actor, At: a.At})
		}
	}
	slices.SortStableFunc(changes, func(a, b Change) int {
		return cmp.Or(a.At.Compare(b.At.Time), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Channel, b.Channel))
	})
	return changes
}

// CountOutcomes counts how changes ended on the boxes. current are the pointers: of their promotes the verdict knows
// more than how they ended.
func CountOutcomes(changes []Change, rows []Row, current []contract.Pointer) {
	type promote struct {
		contract.Target
		version, at string
	}
	type onBox struct {
		change int
		label  string
	}
	index := map[promote]int{}
	why := map[int]map[string]int{}
	sizes := map[int][]int64{}
	for i, c := range changes {
		index[promote{contract.Target{Component: c.Component, Channel: c.Channel}, c.To, c.At.String()}] = i
	}
	find := func(c contract.Component, t contract.Tuple) (int, bool) {
		i, known := index[promote{contract.Target{Component: c, Channel: t.Channel}, string(t.Version),
			t.PromotedAt.String()}]
		return i, known
	}
	failedSince := map[onBox]reason.Text{}
	for _, p := range current {
		if i, known := find(p.Component, p.Tuple()); known {
			for r, verdict := range Verdicts(rows, p, Parts{}) {
				if verdict.Progress == Failed {
					failedSince[onBox{i, r.Label}] = r.Reason
				}
			}
		}
	}
	for _, r := range rows {
		var told []int // a compromised box is counted once, whatever it says
		for nth, e := range r.Endings {
			i, known := find(contract.Component(r.Component), e.Tuple)
			if !known || slices.Contains(told, i) {
				continue
			}
			told = append(told, i)
			if e.Downloaded > 0 {
				sizes[i] = append(sizes[i], e.Downloaded)
			}
			later, failsNow := failedSince[onBox{i, r.Label}]
			if failsNow && EndedWell(e) {
				e.Reason = later
			}
			switch {
			case nth == 0 && r.retries: // it has not ended yet
			case EndedBadly(e) || failsNow:
				changes[i].Failed++
				if why[i] == nil {
					why[i] = map[string]int{}
				}
				why[i][string(e.Reason)]++
			case EndedWell(e):
				changes[i].Took++
			}
		}
	}
	for i, all := range sizes {
		slices.Sort(all)
		changes[i].Downloaded = all[(len(all)-1)/2]
	}
	for i, reasons := range why {
		changes[i].Why = slices.MaxFunc(slices.Sorted(maps.Keys(reasons)), func(a, b string) int {
			return cmp.Compare(reasons[a], reasons[b])
		})
	}
}

// A BoxChange is how a promote ended on one box, by what the box says.
type BoxChange struct {
	Component contract.Component `json:"component"`
	contract.Ended
}

// BoxHistory returns how the last promotes ended on a box, of which these are the rows; the newest last.
func BoxHistory(rows []Row) []BoxChange {
	out := []BoxChange{}
	for _, r := range rows {
		for _, e := range r.Endings {
			out = append(out, BoxChange{contract.Component(r.Component), e})
		}
	}
	slices.SortFunc(out, func(a, b BoxChange) int {
		return cmp.Or(a.At.Compare(b.At.Time), cmp.Compare(a.Component, b.Component))
	})
	return out
}
