// Package status judges boxes by their heartbeats and by what is promoted. It does no I/O: a heartbeat becomes a Row
// in state.go, and a Row gets its Verdict in verdict.go.
package status

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// Revives reports whether the pipeline of a box starts failed services in every roll, acts on a promote of the release
// that runs, and reloads for files which come or go. Those that read manifest 1.2 do.
func (r *Row) Revives() bool {
	return r.Speaks.Check(contract.ManifestLadder, contract.Step{Major: 1, Minor: 2}) == nil
}

// A Row is one component of one box.
type Row struct {
	Label          string              `json:"label"`
	Fleet          string              `json:"fleet"`
	Platform       string              `json:"platform"`
	Component      string              `json:"component"`
	Channel        string              `json:"channel"`
	Running        string              `json:"running"`
	Target         string              `json:"target"`
	State          State               `json:"state"`
	Reason         reason.Text         `json:"reason"`
	Outcome        string              `json:"outcome"`
	At             string              `json:"at"`
	AgeS           int64               `json:"age_s"`
	Downloaded     int64               `json:"downloaded"`
	Speaks         contract.Speaks     `json:"speaks"`
	ExpiresAt      string              `json:"expires_at,omitzero"` // of the pointer
	Late           bool                `json:"late,omitzero"`       // it waits longer than it should
	New            bool                `json:"new,omitzero"`        // no operator has accepted the box yet
	WaitsFor       []string            `json:"waits_for,omitzero"`  // the services that its roll stops or starts
	Pointer        *contract.Pointer   `json:"-"`                   // of its channel; nil if that can't be read
	promoted       contract.Time       // the target
	AcceptedAt     contract.Time       `json:"-"`
	AcceptedKind   contract.Channel    `json:"-"` // of the box, as it was accepted
	Kind           contract.Channel    `json:"-"` // of component box
	Held           bool                `json:"-"` // its owner has stopped updates
	ReportedAt     contract.Time       `json:"-"` // when the box said this, by its own clock
	Endings        []contract.Ended    `json:"-"` // of its last promotes
	ended          bool                // the last of them is the current promote
	began          contract.Time       // when it began that one, by its own clock
	attempt        int                 // of that one
	retries        bool                // it has given the promote up, and tries it again by itself
	blameless      bool                // that was not the fault of the release
	RejectedValues *contract.Result    `json:"-"` // how it ended that it was to get new values, if it keeps its old ones
	ValuesUntried  bool                `json:"-"` // it has not tried yet the values that are promoted for it
	triesNext      bool                // neither a window nor a hold keeps it from that
	goesNext       bool                // it is to be removed, and waits for nothing
	Nodes          []contract.DriftRef `json:"-"` // that are not as its build made them
	downSince      contract.Time       // when the last of its services failed, by its own clock
}

// Follows reports whether a row is that of a component on a channel.
func (r *Row) Follows(t contract.Target) bool {
	return r.Component == string(t.Component) && r.Channel == string(t.Channel)
}

// RoomFor returns an empty slice that can take the rows of a target. Rows are large: a slice of them that grows by
// itself takes five times the memory.
func RoomFor(rows []Row, t contract.Target) []Row {
	n := 0
	for i := range rows {
		if rows[i].Follows(t) {
			n++
		}
	}
	return make([]Row, 0, n)
}

// ChangedKind reports whether an accepted box follows another channel of component box than it did then.
func (r Row) ChangedKind() bool {
	return r.Component == layout.Box && !r.New && string(r.AcceptedKind) != r.Channel
}

// Rows returns the state of the boxes with these heartbeats, given the pointers of all that they follow.
func Rows(beats []Heartbeat, pointers PointerStates, now time.Time) []Row {
	size := 0
	for _, b := range beats {
		size += max(1, len(b.Components))
	}
	rows := make([]Row, 0, size)
	for _, b := range beats {
		if b.Err != nil {
			state := Unreadable
			if errors.Is(b.Err, ErrSilent) {
				state = Silent
			}
			rows = append(rows, Row{Label: string(b.Box), State: state, New: b.Accepted.At.IsZero(),
				Reason: UnreadableReason(b.Err),
				Speaks: contract.Speaks{}})
			continue
		}
		at := b.At.String()
		for _, name := range slices.Sorted(maps.Keys(b.Components)) { // rows are large, and take long to sort afterwards
			c := b.Components[name]
			p := pointers[contract.Target{Component: name, Channel: contract.Channel(c.Channel)}]
			r := newRow(b, name, c, p.Pointer, now)
			r.At = at
			if p.Err != nil {
				r.State = Unreadable
				r.Reason = UnreadableReason(p.Err)
			}
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.Component, b.Component))
	})
	return rows
}

// UnreadableReason returns the reason for a document that can't be read. If it is only too
// new, nobody has made a mistake, and the reason says what to update.
func UnreadableReason(err error) reason.Text {
	r := outcome.ReasonOf(err, reason.BadHeartbeat)
	switch {
	case contract.IsUpgrade(err):
		r = reason.Of(reason.UpgradeNeeded, "needs a newer sluice: %s", r.Detail)
	case outcome.CodeOf(err) != "":
	case errors.Is(err, ErrSilent):
		r.Code = reason.Silent
	case errors.Is(err, store.ErrTransient) || errors.Is(err, store.ErrDenied):
		r.Code = reason.Store
	}
	return r.Text()
}

// PointerState is what the store has for a channel: a pointer, nothing, or a pointer that can't be read or is not
// trusted.
type PointerState struct {
	Pointer *contract.Pointer
	Err     error
}

// PointerStates are those of what boxes follow.
type PointerStates map[contract.Target]PointerState
