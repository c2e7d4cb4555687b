package record

import (
	"bytes"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// NoteDamage says in drift.json that the good set is damaged, or that it is
// not any more. What else has drifted is still told.
func (s State) NoteDamage(version contract.Version, damage error, at contract.Time) error {
	var others []contract.DriftRef
	var applied contract.Time
	if d := Optional[contract.Drift](s, layout.Drift); d != nil {
		applied = d.Applied
		for _, r := range d.Refs {
			if r.State != contract.NodeDamaged {
				others = append(others, r)
			}
		}
	}
	return s.noteDrift(version, applied, damage, others, at)
}

// Kept is what is remembered of the nodes of a build since it was applied.
func (s State) Kept(applied contract.Applied) map[graph.Ref]graph.Memory {
	out := map[graph.Ref]graph.Memory{}
	if d := Optional[contract.Drift](s, layout.Drift); d != nil && d.Applied.Equal(applied.At.Time) {
		for _, r := range d.Refs {
			if r.State != contract.NodeDamaged { // which is no node's
				out[graph.Ref(r.Ref)] = r
			}
		}
	}
	return out
}

// NoteDrift says in drift.json what is not as the good build made it. Nothing
// to say: there is no such file.
func (s State) NoteDrift(applied contract.Applied, damage error, refs []contract.DriftRef, at contract.Time) error {
	return s.noteDrift(applied.Version, applied.At, damage, refs, at)
}

func (s State) noteDrift(version contract.Version, applied contract.Time, damage error, refs []contract.DriftRef,
	at contract.Time) error {
	if damage != nil {
		refs = append([]contract.DriftRef{{Ref: "set:" + string(version), State: contract.NodeDamaged,
			Text: contract.Clip(damage.Error())}}, refs...)
	}
	if len(refs) == 0 {
		return s.Disk.Remove(s.Path(layout.Drift))
	}
	d := contract.Drift{Schema: contract.One, At: at, Applied: applied, SetDamaged: damage != nil, Refs: refs}.Fit()
	if last := Optional[contract.Drift](s, layout.Drift); last != nil { // an idle box writes nothing
		d.At = last.At
		if bytes.Equal(contract.EncodeRecord(*last), contract.EncodeRecord(d)) {
			return nil
		}
		d.At = at
	}
	return s.Save(layout.Drift, d)
}
