package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// A Change is a promote or a rollback that somebody has signed, and what came of it.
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
	// Downloaded is what a box has downloaded for it, in bytes: the median of those that tell, so that one captured
	// box can't drive it up.
	Downloaded int64 `json:"downloaded"`
}

// History returns what was promoted, the newest last: of one component or of all (""), on one channel or on
// all (""). A pointer has the last contract.MaxAudit changes of its channel, and a box tells how its last
// ten promotes ended. With an error it returns what could be read.
func (o *Operator) History(ctx context.Context, c contract.Component, ch contract.Channel) ([]Change, error) {
	targets, err := o.everPromoted(ctx)
	if err != nil {
		return nil, err
	}
	others := func(t contract.Target) bool { return c != "" && t.Component != c || ch != "" && t.Channel != ch }
	if targets = slices.DeleteFunc(targets, others); len(targets) == 0 && c != "" {
		return nil, o.unpromoted(ctx, contract.Target{Component: c, Channel: ch})
	}
	out := []Change{}
	all, errs := o.Looks(ctx, targets...)
	for _, shown := range all {
		for _, a := range shown.Payload.Audit {
			out = append(out, Change{Component: shown.Component, Channel: shown.Channel, Action: a.Action, From: a.From,
				To: a.To, By: a.Actor, At: a.At})
		}
	}
	beats, err := o.deciding(ctx)
	slices.SortStableFunc(out, func(a, b Change) int {
		return cmp.Or(a.At.Compare(b.At.Time), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Channel, b.Channel))
	})
	tally(out, o.rows(ctx, beats), all)
	if i := slices.IndexFunc(beats, func(b beat) bool { return errors.Is(b.err, store.ErrTransient) }); i >= 0 {
		errs = append(errs, fmt.Errorf("not all boxes are counted: %w", beats[i].err))
	}
	return out, errors.Join(append(errs, err)...)
}

// tally counts how changes ended on the boxes. current are the pointers: of their promotes the verdict knows more than
// how they ended.
func tally(changes []Change, rows []Row, current []Shown) {
	type promote struct {
		contract.Target
		version, at string
	}
	type onBox struct {
		change int
		label  string
	}
	index, why, sizes := map[promote]int{}, map[int]map[string]int{}, map[int][]int64{}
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
			for r, verdict := range verdicts(rows, p.Pointer, Parts{}) {
				if verdict.Progress == Failed {
					failedSince[onBox{i, r.Label}] = r.Reason
				}
			}
		}
	}
	for _, r := range rows {
		var told []int // a captured box counts once, whatever it says
		for nth, e := range r.endings {
			i, known := find(contract.Component(r.Component), e.Tuple)
			if !known || slices.Contains(told, i) {
				continue
			}
			told = append(told, i)
			if e.Downloaded > 0 {
				sizes[i] = append(sizes[i], e.Downloaded)
			}
			later, failsNow := failedSince[onBox{i, r.Label}]
			if failsNow && took(e) {
				e.Reason = later
			}
			switch {
			case nth == 0 && r.retries: // it has not ended yet
			case failed(e) || failsNow:
				changes[i].Failed++
				if why[i] == nil {
					why[i] = map[string]int{}
				}
				why[i][string(e.Reason)]++
			case took(e):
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

// BoxHistory returns how the last promotes ended on a box, the newest last.
func (o *Operator) BoxHistory(ctx context.Context, label contract.Label) ([]BoxChange, error) {
	beat, err := o.heartbeat(ctx, label)
	if err != nil {
		return nil, err
	}
	if store.IsNotExist(beat.err) || errors.Is(beat.err, errSilent) {
		rows, _ := o.Status(ctx)
		return nil, UnknownBox(string(label), rows)
	}
	var rows []Row
	for name, s := range beat.Components {
		if s.Result != nil {
			rows = append(rows, Row{Component: string(name), endings: s.Result.Endings()})
		}
	}
	return Story(rows), beat.err
}

// Story returns how the last promotes ended on a box, of which these are the rows; the newest last.
func Story(rows []Row) []BoxChange {
	out := []BoxChange{}
	for _, r := range rows {
		for _, e := range r.endings {
			out = append(out, BoxChange{contract.Component(r.Component), e})
		}
	}
	slices.SortFunc(out, func(a, b BoxChange) int {
		return cmp.Or(a.At.Compare(b.At.Time), cmp.Compare(a.Component, b.Component))
	})
	return out
}
