package fleet

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// A Proposal says what a promote changes, for whoever is to agree to it.
type Proposal struct {
	contract.Target
	From contract.Version // "" if nothing was promoted there
	To   contract.Version

	Reaches  []Row // boxes that take it by themselves
	Held     []Row // boxes whose owners have stopped updates
	Silent   []Row // boxes that nobody hears: they take it once they are back
	Old      []Row // boxes that can't read it
	Without  []Row // boxes for whose platform it has nothing
	Followed []contract.Channel

	Effects  Effects // see Foresee
	Spread   time.Duration
	Changes  []string         // of component box: what boxes will have otherwise
	Rolls    Parts            // going back with component box
	Readers  []contract.Label // of its secrets: see Encrypt
	Data     *DataLeft        // of a rollback, if the data of the services could go back, too
	Warnings []string
}

// DataLeft says which boxes may still have a copy of the data of the release that a rollback goes to.
type DataLeft struct {
	Returns bool // it goes back, too
	Boxes   []Row
	Oldest  time.Time // of these copies
}

// Propose says whom a release reaches in the place of what is shown. manifest is the newest version of a
// manifest among its bundles. rows are those of all boxes.
func (o *Operator) Propose(ctx context.Context, shown Shown, to contract.Release, manifest contract.Step,
	rows []Row) Proposal {
	shown.Payload.WithData = nil
	return o.propose(ctx, shown, to, manifest, rows)
}

// propose is Propose for a promote that has what is left of shown in common with it.
func (o *Operator) propose(ctx context.Context, shown Shown, to contract.Release, manifest contract.Step,
	rows []Row) Proposal {
	next := shown.Pointer
	next.Payload.Current = to
	step, _ := next.Needs()
	p := Proposal{Target: shown.Target(), From: shown.Payload.Current.Version, To: to.Version,
		Followed: o.followed(ctx, shown.Component, rows)}
	p.Reaches = roomFor(rows, p.Target)
	for _, r := range rows {
		if !r.of(p.Target) {
			continue
		}
		_, there := to.For(contract.Platform(r.Platform))
		switch {
		case r.held:
			p.Held = append(p.Held, r)
		case r.State == Silent:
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

// ProposeBack is Propose and Foresee for a release of the history. Going back has no spread. For brief, see
// Forecast.
func (o *Operator) ProposeBack(ctx context.Context, shown Shown, r Return, rows []Row, brief bool) (Proposal, error) {
	i, err := o.Earlier(ctx, shown.Pointer, r)
	if err != nil {
		return Proposal{}, err
	}
	release := shown.Payload.Current
	if i >= 0 {
		release = shown.Payload.History[i]
	}
	forecast := Forecast{Plan: Plan{Component: shown.Component, Release: release}, Urgent: r.Urgent, Brief: brief}
	if shown.Component != layout.Box {
		owns := o.released(ctx, &shown.Pointer, release.Version).Data.Kept ||
			o.released(ctx, &shown.Pointer, shown.Payload.Current.Version).Data.Kept
		r.WithData = r.WithData && owns
		shown.Payload.WithData = r.leaves(shown.Payload, i)
		p := o.propose(ctx, shown, release, contract.One, rows)
		p.Spread = 0
		if owns {
			p.Data = dataLeft(p.Boxes(), r.To, o.Now())
			p.Data.Returns = r.WithData
		}
		p.Warnings = failedBefore(p)
		forecast.WithData = shown.Payload.WithData
		o.Foresee(ctx, &p, forecast, rows)
		return p, nil
	}
	p := o.Propose(ctx, shown, release, contract.One, rows)
	p.Spread = 0
	before, _, err := o.SetupOf(ctx, shown.Payload.Current)
	if err != nil {
		return p, err
	}
	after, _, err := o.SetupOf(ctx, release)
	if err != nil {
		return p, err
	}
	p.Changes = Differences(before, after)
	p.Rolls = Rolls(before, after)
	p.Warnings = append(failedBefore(p), o.Retries(ctx, p.Channel, before, after, rows)...)
	forecast.Setup = after
	o.Foresee(ctx, &p, forecast, rows)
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

func (p Proposal) groups() [][]Row { return [][]Row{p.Reaches, p.Held, p.Silent, p.Old, p.Without} }

// Follow returns how many boxes follow the channel.
func (p Proposal) Follow() (n int) {
	for _, g := range p.groups() {
		n += len(g)
	}
	return n
}

// Boxes returns all boxes that follow the channel.
func (p Proposal) Boxes() iter.Seq[Row] {
	return func(yield func(Row) bool) {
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
	return !slices.ContainsFunc(p.Reaches, func(r Row) bool {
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
		return outcome.Config("-halt-after %d: only boxes that you have accepted count, and channel %s has %d of them. See "+
			"'sluice trust accept'", haltAfter, p.Channel, n)
	}
	return nil
}

// followed returns the channels of a component that boxes follow. As long as none follows it, those count
// that will be enrolled.
func (o *Operator) followed(ctx context.Context, c contract.Component, rows []Row) []contract.Channel {
	found := map[contract.Channel]bool{}
	for _, r := range rows {
		if ch := contract.Channel(r.Channel); r.Component == string(c) && ch.Valid() {
			found[ch] = true
		}
	}
	kind := o.Home.Deployment.Components[layout.Box]
	if len(found) == 0 && c == layout.Box {
		found[kind] = true
	} else if len(found) == 0 {
		setup, _, _, err := o.Setup(ctx, kind)
		ch := setup.For("").Components()[c]
		if c == layout.Pipeline {
			ch = cmp.Or(ch, "stable")
		}
		found[ch] = err == nil
	}
	maps.DeleteFunc(found, func(ch contract.Channel, is bool) bool { return !is || !ch.Valid() })
	return slices.Sorted(maps.Keys(found))
}

// manifest reads the manifest of a release for one of its platforms: they hardly differ.
func (o *Operator) manifest(ctx context.Context, r contract.Release) (contract.Manifest, error) {
	if len(r.Artifacts) == 0 {
		return contract.Manifest{}, fmt.Errorf("release %s has no bundle", r.Version)
	}
	a := r.Artifacts[slices.Min(slices.Collect(maps.Keys(r.Artifacts)))]
	body, err := o.Store.Open(ctx, a.Key, 0)
	if err != nil {
		return contract.Manifest{}, err
	}
	defer body.Close()
	return bundle.Manifest(body, a.ManifestSHA256)
}

// Parts are the components that boxes install, remove, or restart because of a new setup, and what of each changes.
type Parts map[contract.Component]Part

// A Part is what a setup says of a component.
type Part int

// The parts. If both change, it is the channel that counts.
const (
	ItsValues  Part = iota + 1
	SameValues      // which somebody asks for again, and so wants to hear of also if they have failed before
	ItsChannel
)

// Rolls returns the components that boxes install, remove, or restart because of a new setup.
func Rolls(before, after contract.Setup) Parts {
	rolls := Parts{}
	for _, label := range slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after))) {
		was, is := before.For(label), after.For(label)
		for _, c := range slices.Concat(slices.Collect(maps.Keys(was.Components())),
			slices.Collect(maps.Keys(is.Components()))) {
			switch {
			case was.Components()[c] != is.Components()[c]:
				rolls[c] = ItsChannel
			case !maps.Equal(was.Values(c), is.Values(c)):
				rolls[c] = max(rolls[c], ItsValues)
			}
		}
	}
	return rolls
}

// PartsOf returns what the lines of a `sluice set` are about that changes nothing.
func PartsOf(lines []string) Parts {
	parts := Parts{}
	for _, line := range lines {
		key, _, _ := strings.Cut(line, "=")
		name, _, valued := strings.Cut(key, ".")
		switch c := contract.Component(name); {
		case contract.IsComponent(key):
			parts[c] = ItsChannel
		case valued:
			parts[c] = max(parts[c], SameValues)
		}
	}
	return parts
}

// Retries returns a line for each release that has failed on boxes, and that they try again because a setup of a
// channel of component box gives it other values: those may have been what was wrong. rows are those of all boxes.
func (o *Operator) Retries(ctx context.Context, ch contract.Channel, before, after contract.Setup,
	rows []Row) (out []string) {
	failed, manifests := map[contract.Target][]Row{}, map[*contract.Pointer]contract.Manifest{}
	for _, r := range rows {
		label, c := contract.Label(r.Label), contract.Component(r.Component)
		if r.follows != ch || r.State != RolledBack && r.State != RollbackFailed || r.pointer == nil {
			continue
		}
		m, read := manifests[r.pointer]
		if !read {
			m, _ = o.manifest(ctx, r.pointer.Payload.Current) // without one, no value is read
			manifests[r.pointer] = m
		}
		_, was, _ := m.Environment(before.For(label).Values(c))
		_, is, wrong := m.Environment(after.For(label).Values(c))
		if wrong == nil && was != is {
			t := r.pointer.Target()
			failed[t] = append(failed[t], r)
		}
	}
	for t, rows := range failed {
		out = append(out, fmt.Sprintf("%s %s has failed on %s, and is tried again there with the new values. To "+
			"prevent that, go back first: 'sluice rollback %[1]s -channel %[4]s'", t.Component, rows[0].Target,
			some(boxes(rows)), t.Channel))
	}
	slices.Sort(out)
	return out
}

// Refuses returns the error with which the promote of a plan would end, as far as that can be told without writing.
func (o *Operator) Refuses(ctx context.Context, shown Shown, plan Plan) error {
	for platform := range plan.files {
		artifact := plan.Release.Artifacts[platform]
		same, err := present(ctx, o.Store, artifact)
		if err == nil && !same {
			err = unchanged(ctx, o.Store, artifact)
		}
		if err != nil {
			return err
		}
	}
	next := shown.Pointer
	next.Payload.Current = plan.Release
	next.Payload.WithData = nil
	return o.readable(ctx, shown.Pointer, next, plan.Manifest)
}
