package fetch

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A detail is how much a heartbeat tells of each component.
type detail struct {
	refs  int // of what has drifted
	past  int // promotes before the last one
	bytes int // of each text
}

// fewRefs has room for one ref of each code.
const fewRefs = 8

// less returns the next smaller detail: first go the refs that only repeat a code, then what is long past, and then
// the ends of texts and all but the worst ref.
func (d detail) less() detail {
	switch {
	case d.refs > fewRefs:
		d.refs = max(d.refs/2, fewRefs)
	case d.past > 0:
		d.past /= 2
	default:
		d.refs, d.bytes = max(d.refs/2, 1), d.bytes/2
	}
	return d
}

// of returns a status with no more than this detail.
func (d detail) of(s contract.ComponentStatus) contract.ComponentStatus {
	cut := func(text reason.Text) reason.Text {
		return reason.Text(strings.ToValidUTF8(string(text[:min(len(text), d.bytes)]), ""))
	}
	if s.Drift != nil {
		short := s.Drift.Shorten(d.refs, d.bytes)
		s.Drift = &short
	}
	if d.past == 0 {
		s.Front, s.Pending = nil, shorten(s.Pending, d.bytes)
	}
	if s.Journal != nil && len(s.Journal.Node) > d.bytes && s.Journal.Phase != contract.Cut { // a batch of many
		j := *s.Journal
		j.Node = j.Node[:max(0, strings.LastIndex(j.Node[:d.bytes], " "))]
		s.Journal = &j
	}
	if s.Result != nil {
		r := *s.Result
		if r.Unfit != nil {
			unfit := *r.Unfit
			unfit.Reason = cut(unfit.Reason)
			r.Unfit = &unfit
		}
		r.Before = r.Before[:min(len(r.Before), d.past)]
		r.Reason = cut(r.Reason)
		s.Result = &r
	}
	return s
}

// fit encodes a heartbeat, with as much detail as can be read: at most contract.MaxHeartbeat bytes.
func fit(beat contract.Heartbeat) []byte {
	beat.Components = neediest(beat.Components)
	d := detail{past: contract.MaxBefore, bytes: contract.MaxReason}
	for _, s := range beat.Components {
		if s.Drift != nil {
			d.refs = max(d.refs, len(s.Drift.Refs))
		}
	}
	data := beat.Encode()
	for len(data) > contract.MaxHeartbeat && d.bytes > 0 {
		d = d.less()
		for name, s := range beat.Components {
			beat.Components[name] = d.of(s)
		}
		data = beat.Encode()
	}
	return data
}

// neediest returns a copy with at most contract.MaxComponents: Sluice's own, and then those with the worst trouble.
func neediest(all map[contract.Component]contract.ComponentStatus) map[contract.Component]contract.ComponentStatus {
	own := func(name contract.Component) int {
		return slices.Index([]contract.Component{layout.Pipeline, layout.Box}, name)
	}
	names := slices.SortedFunc(maps.Keys(all), func(a, b contract.Component) int {
		return cmp.Or(cmp.Compare(own(b), own(a)), worst(all[a]).Compare(worst(all[b])), cmp.Compare(a, b))
	})
	out := map[contract.Component]contract.ComponentStatus{}
	for _, name := range names[:min(len(names), contract.MaxComponents)] {
		out[name] = all[name]
	}
	return out
}

// worst returns the state of a node that is about as bad as the worst of a component.
func worst(s contract.ComponentStatus) contract.NodeState {
	states := []contract.NodeState{contract.NodeUp}
	if s.Drift != nil {
		for _, r := range s.Drift.Refs {
			states = append(states, r.State)
		}
	}
	if r := s.Result; r != nil && (r.Unfit != nil || r.Outcome != outcome.Applied && r.Outcome != outcome.Noted) {
		states = append(states, contract.NodeDrifted)
	}
	if s.Pending.List().Has(reason.Configuration, reason.Pipeline) {
		states = append(states, contract.NodeDrifted)
	}
	if s.Journal != nil || s.Pending != "" {
		states = append(states, contract.NodeStarting)
	}
	return slices.MinFunc(states, contract.NodeState.Compare)
}
