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

	Windows  map[string][]Row // those whose updates begin only at certain times, by the SLUICE_WINDOW that is promoted
	Removes  []Removal
	Restarts []string // units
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
	if p.Component != layout.Box { // which no window stops
		setups := map[contract.Channel]contract.Setup{}
		p.Windows = Windows(p.Reaches, func(r Row) contract.Setup {
			if _, known := setups[r.follows]; !known && r.follows.Valid() {
				setups[r.follows], _, _, _ = o.Setup(ctx, r.follows) // only what is said depends on it
			}
			return setups[r.follows]
		})
	}
	return p
}

// Windows returns the boxes whose updates begin only at certain times, by what is promoted for them. That a box's
// owner has chosen others, nobody but he knows.
func Windows(boxes []Row, of func(Row) contract.Setup) map[string][]Row {
	out := map[string][]Row{}
	for _, r := range boxes {
		if w := of(r).For(contract.Label(r.Label)).Settings()["SLUICE_WINDOW"]; w != "" {
			out[w] = append(out[w], r)
		}
	}
	return out
}

// ProposeBack is Propose for a release of the history. Going back never waits.
func (o *Operator) ProposeBack(ctx context.Context, shown Shown, r Return, rows []Row) (Proposal, error) {
	i, err := o.Earlier(ctx, shown.Pointer, r)
	if err != nil {
		return Proposal{}, err
	}
	release := shown.Payload.Current
	if i >= 0 {
		release = shown.Payload.History[i]
	}
	if shown.Component != layout.Box {
		m, err := o.manifest(ctx, release)
		if err != nil {
			o.Tell(fmt.Sprintf("warning: can't tell what restarts with %s %s: %s", shown.Component, r.To, err))
		}
		owns := m.Data.Kept || o.released(ctx, &shown.Pointer, shown.Payload.Current.Version).Data.Kept
		r.WithData = r.WithData && owns
		shown.Payload.WithData = r.leaves(shown.Payload, i)
		p := o.propose(ctx, shown, release, contract.One, rows)
		if p.Spread, p.Restarts = 0, restarts(m); owns {
			p.Data = dataLeft(p.Boxes(), r.To, o.Now())
			p.Data.Returns = r.WithData
		}
		return p, nil
	}
	p := o.Propose(ctx, shown, release, contract.One, rows)
	p.Spread = 0
	before, _, err := o.SetupOf(ctx, shown.Payload.Current)
	if err != nil {
		return p, err
	}
	after, _, err := o.SetupOf(ctx, release)
	p.Changes, p.Restarts = Differences(before, after), o.Revalued(ctx, before, after)
	p.Removes = o.Removals(ctx, p.Channel, before, after, rows)
	p.Rolls, p.Warnings = Rolls(before, after), o.Retries(ctx, p.Channel, before, after, rows)
	return p, err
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

// Lacking returns the boxes that can't take a release until they have other values, by what is missing.
func (o *Operator) Lacking(ctx context.Context, plan Plan, followers iter.Seq[Row]) (map[string][]Row, error) {
	if len(plan.declares.Values) == 0 {
		return nil, nil
	}
	setups := map[contract.Channel]contract.Setup{}
	lacking := map[string][]Row{}
	for r := range followers {
		kind := r.follows
		if !kind.Valid() {
			continue
		}
		if _, known := setups[kind]; !known {
			setup, _, _, err := o.Setup(ctx, kind)
			if err != nil {
				return nil, err
			}
			setups[kind] = setup
		}
		values := setups[kind].For(contract.Label(r.Label)).Values(plan.Component)
		if _, _, err := plan.declares.Environment(values); err != nil {
			_, text, _ := strings.Cut(err.Error(), ": ") // without its word
			lacking[text] = append(lacking[text], r)
		}
	}
	return lacking, nil
}

// restarts returns the units that a release restarts.
func restarts(m contract.Manifest) []string {
	var units []string
	for _, r := range m.Units.Restart {
		units = append(units, r.Unit)
	}
	return units
}

// Restarts returns the units that a release of the store restarts. Only what is said of it depends on that.
func (o *Operator) Restarts(ctx context.Context, c contract.Component, r contract.Release) []string {
	m, err := o.manifest(ctx, r)
	if err != nil {
		o.Tell(fmt.Sprintf("warning: can't tell what restarts with %s %s: %s", c, r.Version, err))
	}
	return restarts(m)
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

// Revalued returns the units that restart because a setup changes values that they read.
func (o *Operator) Revalued(ctx context.Context, before, after contract.Setup) []string {
	units := map[string]bool{}
	for label := range after {
		was, is := before.For(label), after.For(label)
		for c, ch := range is.Components() {
			if maps.Equal(was.Values(c), is.Values(c)) {
				continue
			}
			shown, err := o.Look(ctx, contract.Target{Component: c, Channel: ch})
			if err != nil || shown.PromotedAt.IsZero() { // no box gets it
				continue
			}
			for _, unit := range o.Restarts(ctx, c, shown.Payload.Current) {
				units[unit] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(units))
}

// Parts are the components that boxes install, remove, or restart because of a new setup, and what of each changes.
type Parts map[contract.Component]Part

// A Part is what a setup says of a component.
type Part int

// The parts. If both change, it is the channel that counts.
const (
	ItsValues Part = iota + 1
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
			"prevent that, go back first: 'sluice rollback %[1]s -channel %s'", t.Component, rows[0].Target, some(boxes(rows)),
			t.Channel))
	}
	slices.Sort(out)
	return out
}

// A Removal is a component that boxes lose by a new setup.
type Removal struct {
	Component contract.Component
	Boxes     []Row
	Stops     []string // units
}

// Removals returns what boxes lose by a new setup of a channel of component box. rows are those of all boxes.
func (o *Operator) Removals(ctx context.Context, ch contract.Channel, before, after contract.Setup,
	rows []Row) []Removal {
	var out []Removal
	for _, c := range slices.Sorted(maps.Keys(Rolls(before, after))) {
		lost := Removal{Component: c}
		stops, asked := map[string]bool{}, map[contract.Channel]bool{}
		for _, r := range rows {
			label := contract.Label(r.Label)
			was := before.For(label).Components()[c]
			if r.Component != string(c) || r.follows != ch || !was.Valid() ||
				after.For(label).Components()[c].Valid() {
				continue
			}
			lost.Boxes = append(lost.Boxes, r)
			if asked[was] {
				continue
			}
			asked[was] = true
			if shown, err := o.Look(ctx, contract.Target{Component: c, Channel: was}); err == nil && !shown.PromotedAt.IsZero() {
				for _, unit := range o.Restarts(ctx, c, shown.Payload.Current) {
					stops[unit] = true
				}
			}
		}
		if lost.Stops = slices.Sorted(maps.Keys(stops)); len(lost.Boxes) > 0 {
			out = append(out, lost)
		}
	}
	return out
}
