package contract

import (
	"cmp"
	"slices"
	"strings"

	"sluice/internal/reason"
)

// A Drift lists what differs from the good build of a component. If the good set is
// damaged, fetch downloads it again.
type Drift struct {
	Schema     Step       `json:"schema"`
	At         Time       `json:"at"`
	Applied    Time       `json:"applied,omitzero"` // when the build was applied that the refs are of
	SetDamaged bool       `json:"set_damaged"`
	Refs       []DriftRef `json:"refs" max:"maxListed"`
}

// A NodeState says how a node of the good build is.
type NodeState string

// The states of a node.
const (
	NodeUp       NodeState = "up"       // put back lately
	NodeStarting NodeState = "starting" // a service that is not up yet
	NodeDown     NodeState = "down"     // a service that does not run
	NodeLooping  NodeState = "looping"  // a service that fails again and again
	NodeDrifted  NodeState = "drifted"  // anything else that is missing
	NodeDamaged  NodeState = "damaged"  // a file of the set
	NodeChanged  NodeState = "changed"  // by the owner of the box: it stays so
	NodeUnknown  NodeState = "unknown"  // could not be looked at
)

// Failed reports whether a service or a probe in this state does not work.
func (s NodeState) Failed() bool { return s == NodeDown || s == NodeLooping }

// A DriftRef is one node that is not as the good build made it, or was not lately.
type DriftRef struct {
	Ref   string    `json:"ref"`
	State NodeState `json:"state"`
	Text  string    `json:"text"`
	Since Time      `json:"since,omitzero"` // in this state
	Tries int       `json:"tries,omitzero"` // how often root has put it back since it last stayed up
	Tried Time      `json:"tried,omitzero"` // the last time
	Stale bool      `json:"stale,omitzero"` // it runs with something that has been put back since it was started
}

// ProbeRef begins the ref of a probe that is asked while the good build runs.
const ProbeRef = "probe:"

// Name returns what the node is about, such as a unit or a file.
func (r DriftRef) Name() string {
	_, name, _ := strings.Cut(r.Ref, ":")
	return name
}

// Code returns what the state of the node means for its component; "" if nothing.
func (r DriftRef) Code() reason.Code {
	probe := strings.HasPrefix(r.Ref, ProbeRef)
	switch {
	case probe && r.State == NodeDown:
		return reason.Hung
	case probe && r.State == NodeDrifted:
		return reason.Unprobed
	}
	return nodeCodes[r.State]
}

var nodeCodes = map[NodeState]reason.Code{
	NodeStarting: reason.Starting,
	NodeDown:     reason.Down,
	NodeLooping:  reason.Looping,
	NodeDrifted:  reason.Drifted,
	NodeDamaged:  reason.Drifted,
	NodeChanged:  reason.Changed,
}

// severities has the states from the worst to the least bad.
var severities = []NodeState{NodeDown, NodeLooping, NodeDamaged, NodeDrifted, NodeStarting, NodeChanged, NodeUnknown,
	NodeUp}

// Compare orders states, the worst first. One that this build does not know counts as the worst.
func (s NodeState) Compare(other NodeState) int {
	return cmp.Compare(slices.Index(severities, s), slices.Index(severities, other))
}

// WorstFirst returns refs by their states, and otherwise in their order.
func WorstFirst(refs []DriftRef) []DriftRef {
	return slices.SortedStableFunc(slices.Values(refs), func(a, b DriftRef) int { return a.State.Compare(b.State) })
}

// Shorten returns the record with at most so many refs, in their order, and so many bytes of each text. The first
// ref of each code stays before any second one does, so that many of one kind hide no other. Then the worst stay.
func (d Drift) Shorten(refs, text int) Drift {
	var firsts, others []string
	met := map[reason.Code]bool{"": true}
	for _, r := range WorstFirst(d.Refs) {
		if !met[r.Code()] {
			firsts = append(firsts, r.Ref)
		} else {
			others = append(others, r.Ref)
		}
		met[r.Code()] = true
	}
	stays := map[string]bool{}
	for _, ref := range slices.Concat(firsts, others)[:min(refs, len(d.Refs))] {
		stays[ref] = true
	}
	kept := []DriftRef{}
	for _, r := range d.Refs {
		if stays[r.Ref] {
			r.Text = clipTo(max(text, len("…")), r.Text)
			kept = append(kept, r)
		}
	}
	d.Refs = kept
	return d
}

// MinDriftText is how short the text of a ref gets before a ref is left out, in bytes. A ref is also what root
// remembers of its tries.
const MinDriftText = 128

// Fit returns as much of the record as can be read again: at most MaxRecord bytes.
func (d Drift) Fit() Drift {
	refs, text := len(d.Refs), MaxReason
	for {
		short := d.Shorten(refs, text)
		switch {
		case len(EncodeRecord(short)) <= MaxRecord:
			return short
		case text > MinDriftText:
			text /= 2
		default:
			refs -= 1 + refs/8
		}
	}
}
