package fleet

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// A BoxRow is a box in a list.
type BoxRow struct {
	Label      contract.Label   `json:"label"`
	Kind       contract.Channel `json:"kind"`
	Platform   string           `json:"platform"`
	Health     Health           `json:"health"`
	State      status.State     `json:"state"` // of the component that matters most
	New        bool             `json:"new"`
	SeenAt     contract.Time    `json:"seen_at,omitzero"`
	Components []Installed      `json:"components"`
}

// Installed is a component on a box.
type Installed struct {
	Component string       `json:"component"`
	Channel   string       `json:"channel"`
	Running   string       `json:"running"`
	Target    string       `json:"target"`
	State     status.State `json:"state"`
	Health    Health       `json:"health"`
}

// A BoxList is one page of the boxes that a query has found.
type BoxList struct {
	Boxes []BoxRow `json:"boxes"`
	Found int      `json:"found"`
	Page  int      `json:"page"`
	Pages int      `json:"pages"`
}

// A Box is all that is known of one, but for the logs that it has encrypted.
type Box struct {
	BoxRow
	Fingerprint string             `json:"fingerprint"` // "" until it is accepted
	AcceptedAt  contract.Time      `json:"accepted_at,omitzero"`
	Group       contract.GroupName `json:"group"`
	Causes      []Cause            `json:"causes"` // of all that is not current and well
	Values      []Value            `json:"values"`
	Story       []status.BoxChange `json:"story"` // the newest first
}

// IsSetup reports whether it is what the box runs of its kind, and no software.
func (i Installed) IsSetup() bool { return i.Component == layout.Box }

// Software returns the components of users. That of Sluice is among them only while there is something to see.
func (b BoxRow) Software() []Installed {
	return slices.DeleteFunc(slices.Clone(b.Components), func(i Installed) bool {
		return i.IsSetup() || i.Component == layout.Pipeline && i.Running == i.Target
	})
}

// A box is a BoxRow with what it was made of.
type box struct {
	BoxRow
	rows []status.Row
}

// arrivalTime is how long a box may take from its acceptance to its first heartbeat.
const arrivalTime = 2 * time.Minute

// excuseArrivals keeps a box that has just been accepted from raising an alarm: an invited one is, before it has said
// anything.
func (r *Reading) excuseArrivals(rows []status.Row) {
	for i := range rows {
		row := &rows[i]
		if row.State != status.Silent || row.At != "" {
			continue
		}
		if r.At.Sub(r.roster[contract.Label(row.Label)].At.Time).Abs() < arrivalTime {
			row.State = status.Waiting
			row.Reason = reason.Of(reason.Waiting, "it has just joined, and has not reported yet").Text()
		}
	}
}

// addBoxes makes one box of the rows that have the same label. They follow each other.
func (r *Reading) addBoxes(rows []status.Row) {
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].Label == rows[0].Label {
			n++
		}
		b := box{boxRowOf(rows[:n], r.At), rows[:n]}
		r.boxes = append(r.boxes, b)
		r.Counts.All++
		*r.Counts.of(b.Health)++
		if b.New {
			r.Counts.New++
		}
		rows = rows[n:]
	}
}

func boxRowOf(rows []status.Row, now time.Time) BoxRow {
	first := &rows[0]
	b := BoxRow{Label: contract.Label(first.Label), Kind: first.Kind, Platform: first.Platform, Health: Well,
		State: status.Current}
	b.New = first.New && first.Component != "" // one that can't be read, or was forgotten, can't be accepted
	if first.At != "" {
		b.SeenAt = contract.At(now.Add(-time.Duration(first.AgeS) * time.Second))
	}
	b.Components = make([]Installed, 0, len(rows))
	for i := range rows {
		row := &rows[i]
		health := healths[row.Verdict().Health]
		if health.rank() < b.Health.rank() {
			b.Health = health
			b.State = row.State
		}
		if row.Component != "" {
			b.Components = append(b.Components, Installed{Component: row.Component, Channel: row.Channel,
				Running: row.Running, Target: row.Target, State: row.State, Health: health})
		}
	}
	slices.SortFunc(b.Components, func(a, b Installed) int {
		return compareComponents(contract.Component(a.Component), contract.Component(b.Component))
	})
	return b
}

// Find returns a page of the boxes that a query is about. Behind the last page is the last.
func (r *Reading) Find(q Query) BoxList {
	words := strings.Fields(q.Words)
	var found []*box
	for i := range r.boxes {
		b := &r.boxes[i]
		if (q.Health == "" || b.Health == q.Health) && (q.Kind == "" || b.Kind == q.Kind) && (b.New || !q.New) &&
			b.isAbout(words) {
			found = append(found, b)
		}
	}
	slices.SortStableFunc(found, func(a, b *box) int { // they are by name already
		switch q.Sort {
		case ByName:
			return 0
		case ByKind:
			return cmp.Compare(a.Kind, b.Kind)
		case BySeen:
			return a.SeenAt.Compare(b.SeenAt.Time)
		}
		return cmp.Compare(a.Health.rank(), b.Health.rank())
	})
	list := BoxList{Boxes: []BoxRow{}, Found: len(found)}
	found, list.Page, list.Pages = pageOf(found, q.Page)
	for _, b := range found {
		list.Boxes = append(list.Boxes, b.BoxRow)
	}
	return list
}

// pageOf returns a page of a list, with the number that it has, and how many there are.
func pageOf[T any](all []T, wanted int) (_ []T, page, pages int) {
	pages = max(1, (len(all)+PageSize-1)/PageSize)
	page = min(max(wanted, 1), pages)
	return all[(page-1)*PageSize : min(len(all), page*PageSize)], page, pages
}

// isAbout reports whether all words are about one component of a box.
func (b *box) isAbout(words []string) bool {
	for i := range b.rows {
		if !slices.ContainsFunc(words, func(word string) bool { return !b.rows[i].IsAbout(word) }) {
			return true
		}
	}
	return false
}

// HasBox reports whether a box has a name, or is invited to take it.
func (r *Reading) HasBox(label contract.Label) bool {
	return slices.ContainsFunc(r.boxes, func(b box) bool { return b.Label == label }) ||
		slices.ContainsFunc(r.Invitations, func(i Invitation) bool {
			return i.Name == label && i.State == verb.InvitationOpen
		})
}

// Box returns a box as a reader may see it.
func (r *Reading) Box(label contract.Label, reader contract.Token) (Box, error) {
	i, found := slices.BinarySearchFunc(r.boxes, label, func(b box, label contract.Label) int {
		return cmp.Compare(b.Label, label)
	})
	if !found {
		return Box{}, notFound("No box %q has reported. It may be forgotten, or not enrolled yet.", label)
	}
	rows := r.boxes[i].rows
	b := Box{BoxRow: r.boxes[i].BoxRow, Causes: []Cause{}, Story: status.BoxHistory(rows)}
	slices.Reverse(b.Story)
	if accepted, there := r.roster[label]; there {
		b.Fingerprint = accepted.Fingerprint()
		b.AcceptedAt = accepted.At
	}
	setup := r.setups[b.Kind]
	b.Group = setup.GroupOf(label)
	b.Values = r.valuesOf(setup, label)
	for _, row := range status.ByBox(status.ByHealth(rows)) {
		if row.Verdict().Health != status.Healthy || row.Reason != "" {
			b.Causes = append(b.Causes, r.withLog(r.causeOf([]status.Row{row}), reader))
		}
	}
	return b, nil
}
