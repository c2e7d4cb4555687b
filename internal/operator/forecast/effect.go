package forecast

import (
	"cmp"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/impact"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// An Effect is what a promote does to one component of one box, going by the box's last heartbeat.
type Effect struct {
	Label     contract.Label     `json:"label"`
	Component contract.Component `json:"component"`
	From      contract.Version   `json:"from"` // "" if the box installs it
	To        contract.Version   `json:"to"`   // "" if the box removes it, or nothing is promoted

	Refused []Obstacle `json:"refused"` // then nothing happens
	Waits   []Obstacle `json:"waits"`   // the rest happens once these are gone
	Window  string     `json:"window"`  // the SLUICE_WINDOW that it waits for, unless that is open

	// Units, also of the components that need this one. A template stands for its active instances.
	Restarts []string `json:"restarts"`
	Reloads  []string `json:"reloads"`
	Starts   []string `json:"starts"` // they are new, or down
	Stops    []string `json:"stops"`

	Unread []string `json:"unread"` // files that change, and for which no service restarts or reloads
	Unsure []string `json:"unsure"` // why the box may do something else

	release contract.Release     // that the box goes to
	again   func(boxView) Effect // computes the effect again, on a box where others have taken place
}

// maxUnread is how many unread files an effect names at most: there may be thousands, on each of thousands of boxes.
const maxUnread = 20

// An Obstacle is why a box does not take a promote.
type Obstacle struct {
	Code   reason.Code `json:"code"`
	Detail string      `json:"detail"`
}

func (e *Effect) wait(code reason.Code, detail string) {
	e.Waits = append(e.Waits, Obstacle{code, detail})
}

// waitFor notes the error with which a box would defer the promote, if there is one.
func (e *Effect) waitFor(err error) {
	if err != nil {
		e.Waits = append(e.Waits, Obstacle(outcome.ReasonOf(err, reason.Needs)))
	}
}

// blocked reports whether the box needs another promote or another setup before it can take this one.
func (e Effect) blocked() bool {
	return len(e.Refused) > 0 || slices.ContainsFunc(e.Waits, func(o Obstacle) bool {
		return o.Code != reason.Held && o.Code != reason.Silent
	})
}

// Removes reports whether the component leaves the box.
func (e Effect) Removes() bool {
	return e.To == "" && !slices.ContainsFunc(e.Waits, func(o Obstacle) bool { return o.Code == reason.NoPointer })
}

// note adds a change of a unit to its list.
func (e *Effect) note(c impact.Change) {
	list := &e.Reloads
	switch c.Action {
	case impact.Start:
		list = &e.Starts
	case impact.Restart:
		list = &e.Restarts
	case impact.Stop:
		list = &e.Stops
	}
	if i, there := slices.BinarySearch(*list, c.Unit); !there {
		*list = slices.Insert(*list, i, c.Unit)
	}
}

// Effects are those of one promote, sorted by box and component.
type Effects []Effect

// A Group is what some boxes have in common.
type Group struct {
	Items []string
	Boxes []contract.Label
}

// Group gathers what pick returns of each effect. Items that the same boxes have are one group. The group with the most
// boxes is first.
func (effects Effects) Group(pick func(Effect) []string) []Group {
	var items []string
	boxesOf := map[string][]contract.Label{}
	for _, e := range effects {
		for _, item := range pick(e) {
			boxes := boxesOf[item]
			if len(boxes) == 0 {
				items = append(items, item)
			}
			if len(boxes) == 0 || boxes[len(boxes)-1] != e.Label {
				boxesOf[item] = append(boxes, e.Label)
			}
		}
	}
	var groups []Group
	for _, item := range items {
		i := slices.IndexFunc(groups, func(g Group) bool { return slices.Equal(g.Boxes, boxesOf[item]) })
		if i < 0 {
			i = len(groups)
			groups = append(groups, Group{Boxes: boxesOf[item]})
		}
		groups[i].Items = append(groups[i].Items, item)
	}
	slices.SortStableFunc(groups, func(a, b Group) int { return cmp.Compare(len(b.Boxes), len(a.Boxes)) })
	return groups
}

// A unitState is what a heartbeat tells of a unit of the build that a box runs.
type unitState int

const (
	unitUp      unitState = iota // or nothing is known
	unitFailed                   // a roll starts it
	unitStopped                  // by the box's owner: a roll starts it only if something of it changes
	unitOff                      // disabled or masked by the box's owner, or a socket, timer or path that is stopped
)

// unitStates returns the units of a row that are not up.
func unitStates(r *status.Row) map[string]unitState {
	if len(r.Nodes) == 0 {
		return nil
	}
	states := map[string]unitState{}
	for _, node := range r.Nodes {
		kind, name, _ := strings.Cut(node.Ref, ":")
		state := unitUp
		switch {
		case kind == "enabled" && node.State == contract.NodeChanged:
			state = unitOff
		case kind == "service" && node.State == contract.NodeChanged:
			state = unitStopped
		case kind == "service" && (node.State == contract.NodeDown || node.State == contract.NodeLooping):
			state = unitFailed
		}
		if state > states[name] && contract.IsUnit(name) { // a box writes what it likes
			states[name] = state
		}
	}
	return states
}
