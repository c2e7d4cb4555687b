// Package forecast says what a promote would do: which boxes it reaches, and what restarts on each.
package forecast

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// dataLeft returns the boxes that have left a release so recently that they may still have a copy of its data. It goes
// by how their promotes ended, because only root sees the copies: one may have gone early, for want of room.
func dataLeft(followers iter.Seq[status.Row], v contract.Version, now time.Time) *DataLeft {
	out := &DataLeft{}
	for r := range followers {
		ran := slices.DeleteFunc(slices.Clone(r.Endings), func(e contract.Ended) bool { return !status.EndedWell(e) })
		for i := 1; i < len(ran); i++ {
			at := ran[i-1].At.Time
			if ran[i].Version != v || ran[i-1].Version == v || now.Sub(at) > contract.DataRetention {
				continue
			}
			out.Boxes = append(out.Boxes, r)
			if out.Oldest.IsZero() || at.Before(out.Oldest) {
				out.Oldest = at
			}
			break // only the newest copy matters
		}
	}
	return out
}

// A Proposal says what a promote changes, so that an operator can confirm it.
type Proposal struct {
	contract.Target
	From contract.Version // "" if nothing was promoted there
	To   contract.Version

	Reaches  []status.Row // boxes that take it by themselves
	Held     []status.Row // boxes whose owners have stopped updates
	Silent   []status.Row // boxes that nobody hears: they take it once they are back
	Old      []status.Row // boxes that can't read it
	Without  []status.Row // boxes for whose platform it has nothing
	Followed []contract.Channel

	Effects  Effects // see AddEffects
	Spread   time.Duration
	Changes  []string         // of component box: what boxes will have otherwise
	Rolls    status.Parts     // going back with component box
	Readers  []contract.Label // of its secrets: see Encrypt
	Data     *DataLeft        // of a rollback, if the data of the services could go back, too
	Warnings []string

	Policy    *contract.WavePolicy // that the pointer gets
	Rollout   *contract.Rollout
	WaveSizes []int          // how many boxes each of its waves is meant to have
	Source    *status.Record // of the release on the channel that it comes from

	Groups map[contract.GroupName][]contract.Label // the members on which it changes something that runs

	RevertedSecrets []setups.SecretLine // of a rollback of component box: see setups.Reverted
}

// DataLeft says which boxes may still have a copy of the data of the release that a rollback goes to.
type DataLeft struct {
	Returns bool // it goes back, too
	Boxes   []status.Row
	Oldest  time.Time // of these copies
}

// Propose says whom a release reaches in the place of a head. manifest is the newest version of a manifest among its
// bundles. rows are those of all boxes.
func Propose(ctx context.Context, s *repo.Snapshot, head repo.Head, to contract.Release, manifest contract.Step,
	rows []status.Row) Proposal {
	head.Payload.WithData = nil
	return propose(ctx, s, head, to, manifest, rows)
}

// propose is Propose for a promote that has what is left of head in common with it.
func propose(ctx context.Context, s *repo.Snapshot, head repo.Head, to contract.Release, manifest contract.Step,
	rows []status.Row) Proposal {
	next := head.Pointer
	next.Payload.Current = to
	next.Payload.Rollout = nil
	step, _ := next.Needs()
	p := Proposal{Target: head.Target(), From: head.Payload.Current.Version, To: to.Version,
		Followed: followed(ctx, s, head.Component, rows)}
	p.Reaches = status.RoomFor(rows, p.Target)
	for _, r := range rows {
		if !r.Follows(p.Target) {
			continue
		}
		_, there := to.For(contract.Platform(r.Platform))
		switch {
		case r.Held:
			p.Held = append(p.Held, r)
		case r.State == status.Silent:
			p.Silent = append(p.Silent, r)
		case r.Speaks.Check(contract.PointerLadder, step) != nil || r.Speaks.Check(contract.ManifestLadder, manifest) != nil:
			p.Old = append(p.Old, r)
		case !there:
			p.Without = append(p.Without, r)
		default:
			p.Reaches = append(p.Reaches, r)
		}
	}
	p.Spread = Spread(len(p.Reaches))
	return p
}

// ProposeRollback is Propose and AddEffects for a release of the history. Going back has no spread. For brief, see
// Request.
func ProposeRollback(ctx context.Context, s *repo.Snapshot, head repo.Head, r repo.Rollback, rows []status.Row,
	brief bool) (Proposal, error) {
	i, err := s.Earlier(ctx, head.Pointer, r)
	if err != nil {
		return Proposal{}, err
	}
	release := head.Payload.Current
	if i >= 0 {
		release = head.Payload.History[i]
	}
	forecast := Request{Upload: repo.Upload{Component: head.Component, Release: release}, Urgent: r.Urgent, Brief: brief}
	if head.Component != layout.Box {
		owns := s.ManifestOf(ctx, &head.Pointer, release.Version).Data.Kept ||
			s.ManifestOf(ctx, &head.Pointer, head.Payload.Current.Version).Data.Kept
		r.WithData = r.WithData && owns
		head.Payload.WithData = r.Leaves(head.Payload, i)
		p := propose(ctx, s, head, release, contract.One, rows)
		p.Spread = 0
		if owns {
			p.Data = dataLeft(p.Boxes(), r.To, s.Now())
			p.Data.Returns = r.WithData
		}
		p.Warnings = failedBefore(p)
		forecast.WithData = head.Payload.WithData
		AddEffects(ctx, s, &p, forecast, rows)
		return p, nil
	}
	p := Propose(ctx, s, head, release, contract.One, rows)
	p.Spread = 0
	before, _, err := s.SetupOf(ctx, head.Payload.Current)
	if err != nil {
		return p, err
	}
	after, _, err := s.SetupOf(ctx, release)
	if err != nil {
		return p, err
	}
	p.Changes = setups.Differences(before, after)
	p.Rolls = status.Rolls(before, after)
	p.RevertedSecrets = setups.Reverted(p.Channel, before, after)
	p.Warnings = slices.Concat(setups.RevertedWarnings(p.RevertedSecrets), failedBefore(p),
		Retries(ctx, s, p.Channel, before, after, rows), setups.LaterReaderWarnings(p.Channel, release, after, rows))
	forecast.Setup = after
	AddEffects(ctx, s, &p, forecast, rows)
	return p, nil
}

// How boxes are spread if nobody says otherwise.
const (
	spreadStep = 30 * time.Second // for each box after the first
	spreadMost = 5 * time.Minute
)

// Spread returns the spread for a number of boxes: one begins at once, but a fleet never restarts together.
func Spread(boxes int) time.Duration {
	return min(time.Duration(max(0, boxes-1))*spreadStep, spreadMost)
}

func (p Proposal) groups() [][]status.Row {
	return [][]status.Row{p.Reaches, p.Held, p.Silent, p.Old, p.Without}
}

// Follow returns how many boxes follow the channel.
func (p Proposal) Follow() (n int) {
	for _, g := range p.groups() {
		n += len(g)
	}
	return n
}

// Boxes returns all boxes that follow the channel.
func (p Proposal) Boxes() iter.Seq[status.Row] {
	return func(yield func(status.Row) bool) {
		for _, g := range p.groups() {
			for _, r := range g {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// AllOf reports whether some boxes, sorted by their labels, include all that a promote reaches.
func (p Proposal) AllOf(boxes []contract.Label) bool {
	return !slices.ContainsFunc(p.Reaches, func(r status.Row) bool {
		_, there := slices.BinarySearch(boxes, contract.Label(r.Label))
		return !there
	})
}

// CanHalt returns an error if fewer boxes are accepted than must fail.
func (p Proposal) CanHalt(haltAfter int) error {
	n := 0
	for r := range p.Boxes() {
		if !r.New {
			n++
		}
	}
	if n < haltAfter {
		return outcome.Config("-halt-after %d: only accepted boxes can halt a promote, and channel %s has %d of them. See "+
			"'sluice trust accept'", haltAfter, p.Channel, n)
	}
	return nil
}

// followed returns the channels of a component that boxes follow. As long as none follows it, it returns those that a
// new box would follow.
func followed(ctx context.Context, s *repo.Snapshot, c contract.Component, rows []status.Row) []contract.Channel {
	found := map[contract.Channel]bool{}
	for _, r := range rows {
		if ch := contract.Channel(r.Channel); r.Component == string(c) && ch.Valid() {
			found[ch] = true
		}
	}
	kind := s.Home.Deployment.Components[layout.Box]
	if len(found) == 0 && c == layout.Box {
		found[kind] = true
	} else if len(found) == 0 {
		setup, _, _, err := s.Setup(ctx, kind)
		ch := setup.For("").Components()[c]
		if c == layout.Pipeline {
			ch = cmp.Or(ch, "stable")
		}
		found[ch] = err == nil
	}
	maps.DeleteFunc(found, func(ch contract.Channel, is bool) bool { return !is || !ch.Valid() })
	return slices.Sorted(maps.Keys(found))
}

// WhyNobody says that no box follows a channel, and which ones are followed.
func (p Proposal) WhyNobody() string {
	var others []string
	for _, ch := range p.Followed {
		if ch == p.Channel {
			return "no box has reported yet"
		}
		others = append(others, string(ch))
	}
	if len(others) == 0 {
		return fmt.Sprintf("no box follows %s. To change that: sluice set %[1]s=%s", p.Component, p.Channel)
	}
	return fmt.Sprintf("no box follows %s on %s, only on %s", p.Component, p.Channel, strings.Join(others, ", "))
}
