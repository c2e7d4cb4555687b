package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// A Row is one component of one box.
type Row struct {
	Label      string            `json:"label"`
	Fleet      string            `json:"fleet"`
	Platform   string            `json:"platform"`
	Component  string            `json:"component"`
	Channel    string            `json:"channel"`
	Running    string            `json:"running"`
	Target     string            `json:"target"`
	State      State             `json:"state"`
	Reason     reason.Text       `json:"reason"`
	Outcome    string            `json:"outcome"`
	At         string            `json:"at"`
	AgeS       int64             `json:"age_s"`
	Downloaded int64             `json:"downloaded"`
	Speaks     contract.Speaks   `json:"speaks"`
	ExpiresAt  string            `json:"expires_at,omitzero"` // of the pointer
	Late       bool              `json:"late,omitzero"`       // it waits longer than it should
	New        bool              `json:"new,omitzero"`        // no operator has accepted the box yet
	WaitsFor   []string          `json:"waits_for,omitzero"`  // the services that its roll stops or starts
	pointer    *contract.Pointer // of its channel; nil if that can't be read
	promoted   contract.Time     // the target
	accepted   contract.Time
	kind       contract.Channel    // of the box, as it was accepted
	follows    contract.Channel    // of component box
	held       bool                // its owner has stopped updates
	heard      contract.Time       // when the box said this, by its own clock
	endings    []contract.Ended    // of its last promotes
	ended      bool                // the last of them is the current promote
	began      contract.Time       // when it began that one, by its own clock
	attempt    int                 // of that one
	retries    bool                // it has given the promote up, and tries it again by itself
	blameless  bool                // that was not the fault of the release
	unfit      *contract.Result    // how it ended that it was to get new values, if it keeps its old ones
	untried    bool                // it has not tried yet the values that are promoted for it
	triesNext  bool                // neither a window nor a hold keeps it from that
	goesNext   bool                // it is to be removed, and waits for nothing
	nodes      []contract.DriftRef // that are not as its build made them
	downSince  contract.Time       // when the last of its services failed, by its own clock
}

// of reports whether a row is that of a component on a channel.
func (r *Row) of(t contract.Target) bool {
	return r.Component == string(t.Component) && r.Channel == string(t.Channel)
}

// roomFor returns an empty slice that can take the rows of a target. Rows are large: a slice of them that grows by
// itself takes five times the memory.
func roomFor(rows []Row, t contract.Target) []Row {
	n := 0
	for i := range rows {
		if rows[i].of(t) {
			n++
		}
	}
	return make([]Row, 0, n)
}

// otherKind reports whether an accepted box follows another channel of component box than it did then.
func (r Row) otherKind() bool {
	return r.Component == layout.Box && !r.New && string(r.kind) != r.Channel
}

// Status reads pointers and heartbeats, and returns the state of every box. A heartbeat
// that can't be read is a row of its own. If this build is too old for a pointer, it
// uses only the routing core.
func (o *Operator) Status(ctx context.Context) ([]Row, error) {
	beats, err := o.heartbeats(ctx)
	if err != nil {
		return nil, err
	}
	return o.rows(ctx, beats), nil
}

// StatusOf is Status of one box, by its label or as FLEET/LABEL. It reads only what that needs.
func (o *Operator) StatusOf(ctx context.Context, name string) ([]Row, error) {
	label, err := contract.Parse[contract.Label](name[strings.LastIndex(name, "/")+1:])
	var rows []Row
	if err == nil {
		b, err := o.heartbeat(ctx, label)
		if err != nil {
			return nil, err
		}
		if !store.IsNotExist(b.err) {
			rows = o.rows(ctx, []beat{b})
		}
	}
	if len(rows) > 0 && (rows[0].Label == name || rows[0].Fleet+"/"+rows[0].Label == name) {
		return rows, nil
	}
	all, err := o.Status(ctx)
	if err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("%w. If it is enrolled, it has never published a heartbeat: run 'sluice box' there",
		UnknownBox(name, all))
}

// rows returns the state of the boxes with these heartbeats.
func (o *Operator) rows(ctx context.Context, beats []beat) []Row {
	size := 0
	for _, b := range beats {
		size += max(1, len(b.Components))
	}
	rows, now := make([]Row, 0, size), o.Now()
	pointers := o.followers(ctx, beats)
	for _, b := range beats {
		if b.err != nil {
			state := Unreadable
			if errors.Is(b.err, errSilent) {
				state = Silent
			}
			rows = append(rows, Row{Label: string(b.label), State: state, New: b.accepted.At.IsZero(), Reason: unreadable(b.err),
				Speaks: contract.Speaks{}})
			continue
		}
		at := b.At.String()
		for _, name := range slices.Sorted(maps.Keys(b.Components)) { // rows are large, and take long to sort afterwards
			c := b.Components[name]
			p := pointers[contract.Target{Component: name, Channel: contract.Channel(c.Channel)}]
			r := row(b, name, c, p.pointer, now)
			r.At = at
			if p.err != nil {
				r.State, r.Reason = Unreadable, unreadable(p.err)
			}
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.Component, b.Component))
	})
	return rows
}

// unreadable returns the reason for a document that can't be read. If it is only too
// new, nobody has made a mistake, and the reason says what to update.
func unreadable(err error) reason.Text {
	r := outcome.ReasonOf(err, reason.BadHeartbeat)
	switch {
	case contract.IsUpgrade(err):
		r = reason.Of(reason.UpgradeNeeded, "needs a newer sluice: %s", r.Detail)
	case outcome.CodeOf(err) != "":
	case errors.Is(err, errSilent):
		r.Code = reason.Silent
	case errors.Is(err, store.ErrTransient) || errors.Is(err, store.ErrDenied):
		r.Code = reason.Store
	}
	return r.Text()
}

// shown is what the store has for a channel: a pointer, nothing, or a pointer that
// can't be read or does not count.
type shown struct {
	pointer *contract.Pointer
	err     error
}

// pointers are those of what boxes follow.
type pointers map[contract.Target]shown

// show reads the pointers of all that boxes follow, except those that are known.
func (o *Operator) show(ctx context.Context, known pointers, beats []beat) {
	var targets []contract.Target
	for _, b := range beats {
		for name, c := range b.Components {
			t := contract.Target{Component: name, Channel: contract.Channel(c.Channel)}
			if _, there := known[t]; !there && b.err == nil && t.Channel.Valid() {
				known[t], targets = shown{}, append(targets, t)
			}
		}
	}
	objects, errs := o.read(ctx, targets)
	for i, t := range targets {
		p, err := o.counting(ctx, t, objects[i], errs[i])
		var upgrade *contract.UpgradeError
		if core, cerr := contract.DecodeCore(objects[i].Data); cerr == nil && errors.As(err, &upgrade) {
			err = fmt.Errorf("%w (%s on %s, promoted at %s)", upgrade, core.Component, core.Channel, core.PromotedAt)
		}
		if err != nil || p.PromotedAt.IsZero() {
			known[t] = shown{err: err}
		} else {
			known[t] = shown{pointer: &p.Pointer}
		}
	}
}

// Advice returns what the operator should do for the deployment itself, a line each. rows are
// those of all its boxes.
func (o *Operator) Advice(rows []Row) []string {
	var out []string
	fresh := map[string]bool{}
	for _, r := range rows {
		if r.New {
			fresh[r.Label] = true
		}
		if r.otherKind() {
			out = append(out, fmt.Sprintf("%s follows channel %s of component box, and was accepted on %s: it can't read the "+
				"secrets there. If that is right, run 'sluice trust accept %[1]s'", r.Label, r.Channel,
				cmp.Or(r.kind, "none")))
		}
	}
	if len(rows) == 0 {
		file := "the deployment file"
		if own := o.Home.File(); own != "" && !o.Away {
			file = own
		}
		out = append(out, "No box has reported yet. On each box, run 'sluice enroll' with a copy of "+file)
	}
	if len(fresh) > 0 {
		out = append(out, fmt.Sprintf("Boxes that nobody has accepted yet: %d. If you know them, run 'sluice trust accept'",
			len(fresh)))
	}
	if warning := NoSpare(o.Trust.Document); warning != "" {
		out = append(out, warning)
	}
	if _, err := os.Lstat(o.Home.Recovery()); o.Home.Dir != "" && err == nil && !o.Away {
		out = append(out, fmt.Sprintf("The recovery key is still on this machine: print %q, and move it away",
			o.Home.Recovery()))
	}
	return out
}
