package status

import (
	"cmp"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// A Survey is one look at a whole deployment, from which events and metrics are made.
type Survey struct {
	Deployment contract.DeploymentID
	Store      string
	At         time.Time // when it began
	Err        error     // why the store could not be read. Then nothing below is known

	// Rows are those of the accepted boxes, or of all while none is: an old deployment file is enough to make boxes up.
	Rows       []Row
	Unaccepted int // boxes
	Rollouts   []Rollout
	Unjudged   bool // some are missing, because their receipts can't be read
	Trust      trust.Set
}

// WithRows returns a survey with the rows of all boxes, which it takes over.
func (s Survey) WithRows(rows []Row) Survey {
	unaccepted := map[string]bool{}
	for i := range rows {
		if rows[i].New {
			unaccepted[rows[i].Label] = true
		}
	}
	s.Unaccepted = len(unaccepted)
	trusted := Trusted(rows)
	s.Rows = slices.DeleteFunc(rows, func(r Row) bool { return !trusted(r) })
	return s
}

// Pointers returns the pointers that boxes follow, in the order of their targets.
func (s Survey) Pointers() []*contract.Pointer {
	var all []*contract.Pointer
	seen := map[contract.Target]bool{}
	for i := range s.Rows {
		if p := s.Rows[i].Pointer; p != nil && !seen[p.Target()] {
			seen[p.Target()] = true
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b *contract.Pointer) int {
		return cmp.Or(cmp.Compare(a.Component, b.Component), cmp.Compare(a.Channel, b.Channel))
	})
	return all
}

// SignedTarget returns the component and channel of a row if a pointer names them, and otherwise the zero value. A box
// can report as many others as it likes, so nothing may be counted or remembered by those.
func (r *Row) SignedTarget() contract.Target {
	if r.Pointer == nil {
		return contract.Target{}
	}
	return r.Pointer.Target()
}

// Causes returns the codes for which a row needs a person, the most important first; none if it needs nobody.
func (r *Row) Causes() []reason.Code {
	if !r.NeedsPerson() {
		return nil
	}
	codes := []reason.Code{r.Code()}
	for _, other := range r.Reason.List() {
		if isFault(other) && !slices.Contains(codes, other.Code) {
			codes = append(codes, other.Code)
		}
	}
	return codes
}
