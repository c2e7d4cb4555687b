package fleet

import (
	"cmp"
	"context"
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

	// Rows are those of the accepted boxes, or of all while none is: whoever has an old deployment file can make
	// boxes up.
	Rows       []Row
	Unaccepted int // boxes
	Trust      trust.Set
}

// Survey looks at all boxes.
func (o *Operator) Survey(ctx context.Context) Survey {
	s := Survey{Deployment: o.Trust.Document.Deployment, Store: o.Store.String(), At: o.Now()}
	rows, err := o.Status(ctx)
	if s.Err = cmp.Or(err, ctx.Err()); s.Err != nil { // a look that is cut short has rows, which can't be read
		return s
	}
	s.Trust = o.Trust
	return s.withRows(rows)
}

// withRows returns a survey with the rows of all boxes, which it takes over.
func (s Survey) withRows(rows []Row) Survey {
	unaccepted := map[string]bool{}
	for i := range rows {
		if rows[i].New {
			unaccepted[rows[i].Label] = true
		}
	}
	s.Unaccepted = len(unaccepted)
	counts := counting(rows)
	s.Rows = slices.DeleteFunc(rows, func(r Row) bool { return !counts(r) })
	return s
}

// FailedSurvey returns the survey of a deployment whose store could not even be opened.
func (h *Home) FailedSurvey(store string, at time.Time, why error) (Survey, error) {
	set, _, err := h.accepted()
	return Survey{Deployment: set.Document.Deployment, Store: store, At: at, Err: why}, err
}

// pointers returns the pointers that boxes follow, in the order of their targets.
func (s Survey) pointers() []*contract.Pointer {
	var all []*contract.Pointer
	seen := map[contract.Target]bool{}
	for i := range s.Rows {
		if p := s.Rows[i].pointer; p != nil && !seen[p.Target()] {
			seen[p.Target()] = true
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b *contract.Pointer) int {
		return cmp.Or(cmp.Compare(a.Component, b.Component), cmp.Compare(a.Channel, b.Channel))
	})
	return all
}

// signedTarget returns the component and channel of a row if a pointer names them, and otherwise the zero value. A box
// can report as many others as it likes, so nothing may be counted or remembered by those.
func (r *Row) signedTarget() contract.Target {
	if r.pointer == nil {
		return contract.Target{}
	}
	return r.pointer.Target()
}

// causes returns the codes for which a row needs a person, the most important first; none if it needs nobody.
func (r *Row) causes() []reason.Code {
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
