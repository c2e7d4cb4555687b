package forecast

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/impact"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// A Request is a promote whose effects are to be found, box by box. Each box may run another release, with other
// values, beside other components.
type Request struct {
	Upload   repo.Upload        // of a rollback, only Component and Release
	Setup    contract.Setup     // of component box: what its release has
	Urgent   bool               // it waits for no window
	WithData []contract.Version // as the pointer will say
	// Brief is for a caller that shows only warnings: no unit files are read from the store. They are at the end of a
	// bundle, and an urgent rollback or secret should not wait for that download.
	Brief bool
}

// AddEffects adds to a proposal what its promote does to each box. rows are those of all boxes.
func AddEffects(ctx context.Context, s *repo.Snapshot, p *Proposal, promote Request, rows []status.Row) {
	f := &forecaster{catalog: newCatalog(s), Request: promote, proposal: p, hasData: map[contract.Label]bool{},
		transitions: map[[2]*build]transition{}}
	f.skipUnits = promote.Brief
	if p.Data != nil {
		for _, r := range p.Data.Boxes {
			f.hasData[contract.Label(r.Label)] = true
		}
	}
	for platform, file := range promote.Upload.Files {
		f.local[promote.Upload.Release.Artifacts[platform].Key] = file
	}
	rowsOf := map[string][]*status.Row{}
	for i := range rows {
		rowsOf[rows[i].Label] = append(rowsOf[rows[i].Label], &rows[i])
	}
	tooOld := map[string]bool{}
	for _, r := range p.Old {
		tooOld[r.Label] = true
	}
	effects := make(Effects, 0, p.Follow())
	windowed := map[string]bool{}
	for r := range p.Boxes() {
		b := f.box(ctx, rowsOf[r.Label])
		windowed[r.Label] = b.window(promote.Urgent) != ""
		b.tooOld = tooOld[r.Label]
		before := len(effects)
		if promote.Setup != nil {
			effects = append(effects, f.withUnblocked(ctx, b, f.ofSetup(ctx, b))...)
		} else {
			effects = append(effects, f.withUnblocked(ctx, b, []Effect{f.ofRelease(ctx, b)})...)
		}
		if slices.ContainsFunc(effects[before:], func(e Effect) bool { return e.From != "" }) {
			p.noteGroup(b)
		}
	}
	slices.SortFunc(effects, func(a, b Effect) int {
		return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.Component, b.Component))
	})
	p.Effects = effects
	p.Warnings = slices.Concat(p.Warnings, f.postponed(ctx, rows, windowed), f.withFailedValues())
}

// noteGroup notes a box that keeps to a group. It goes by the setup that it has, and not by the one that it gets.
func (p *Proposal) noteGroup(b boxView) {
	name := b.has.GroupOf(b.label)
	if name == "" || b.has[b.label][contract.MemberKey] == "" {
		return
	}
	if p.Groups == nil {
		p.Groups = map[contract.GroupName][]contract.Label{}
	}
	p.Groups[name] = append(p.Groups[name], b.label)
}

type forecaster struct {
	*catalog
	Request
	proposal    *Proposal
	hasData     map[contract.Label]bool // the boxes of proposal.Data
	transitions map[[2]*build]transition
}

// A boxView is what is known of one box.
type boxView struct {
	label  contract.Label
	rows   []*status.Row
	tooOld bool               // it can't read the new pointer
	setups []contract.Release // of component box: the one that it runs, and then the older ones
	has    contract.Setup     // the first of them
	gets   contract.Setup     // what is promoted for it, with this promote
}

func (f *forecaster) box(ctx context.Context, rows []*status.Row) boxView {
	b := boxView{label: contract.Label(rows[0].Label), rows: rows, gets: f.Setup}
	b.setups = repo.ReleasesOf(f.pointer(ctx, contract.Target{Component: layout.Box, Channel: rows[0].Kind}))
	if len(b.setups) == 0 {
		return b
	}
	if b.gets == nil {
		b.gets = f.setup(ctx, b.setups[0])
	}
	running := b.running(layout.Box)
	// One that was rolled back is not among them. Then the box is about to take the first.
	b.setups = b.setups[max(0, slices.IndexFunc(b.setups, func(r contract.Release) bool { return r.Version == running })):]
	b.has = f.setup(ctx, b.setups[0])
	for i, r := range b.rows {
		if leaving(r) {
			known := *r
			known.Pointer = f.formerPointer(ctx, b, contract.Component(r.Component))
			b.rows[i] = &known
		}
	}
	return b
}

// leaving reports whether a component still runs on a box whose setup does without it.
func leaving(r *status.Row) bool { return r.Channel == "" && r.Running != "" }

// formerPointer returns the pointer of the channel that a box has followed last, which names the release that it runs;
// nil if no setup tells.
func (f *forecaster) formerPointer(ctx context.Context, b boxView, c contract.Component) *contract.Pointer {
	for _, release := range b.setups {
		if channel := f.setup(ctx, release).For(b.label).Components()[c]; channel != "" {
			return f.pointer(ctx, contract.Target{Component: c, Channel: channel})
		}
	}
	return nil
}

// row returns the row of a component. If the box has none, it returns one of a component that does not run.
func (b boxView) row(c contract.Component) (_ *status.Row, reported bool) {
	for _, r := range b.rows {
		if r.Component == string(c) {
			return r, true
		}
	}
	other := b.rows[0]
	return &status.Row{Component: string(c), Platform: other.Platform, Speaks: other.Speaks, New: other.New}, false
}

func (b boxView) running(c contract.Component) contract.Version {
	r, _ := b.row(c)
	return contract.Version(r.Running)
}

// loses reports whether a component is to leave a box, by this promote or an earlier one.
func (b boxView) loses(c contract.Component) bool {
	r, _ := b.row(c)
	return r.Channel == "" || b.has.For(b.label).Components()[c] != "" && b.gets.For(b.label).Components()[c] == ""
}

// begin returns the effect on a component as far as it does not depend on any release.
func (f *forecaster) begin(b boxView, r *status.Row, to contract.Version) Effect {
	e := Effect{Label: b.label, Component: contract.Component(r.Component), From: contract.Version(r.Running), To: to}
	promoted, _ := b.row(f.proposal.Component)
	if r.Held || promoted.Held {
		e.wait(reason.Held, "the owner of this box has stopped updates")
	}
	if promoted.State == status.Silent {
		e.wait(reason.Silent, "the box has no recent heartbeat")
	}
	if r.State == status.Rolling {
		e.Unsure = append(e.Unsure, fmt.Sprintf("%s is rolling, and may be another build by then", e.Component))
	} else if mayHaveBegun(r) && string(to) != r.Target {
		e.Unsure = append(e.Unsure, fmt.Sprintf("%s may have begun to install %s", e.Component, r.Target))
	}
	if b.tooOld {
		e.wait(reason.UpgradeNeeded, "the box is too old to read this: update component sluice there")
	}
	return e
}

// mayHaveBegun reports whether nothing keeps a box from a release that it does not run. Its roll begins before its
// heartbeat says so.
func mayHaveBegun(r *status.Row) bool {
	return r.Target != "" && r.Running != r.Target && r.Underway() && !r.Blocked() && r.Code() != reason.Replacing
}

// ofRelease returns the effect of a promote or a rollback of a component.
func (f *forecaster) ofRelease(ctx context.Context, b boxView) Effect {
	r, _ := b.row(f.Upload.Component)
	if r.Running == string(f.Upload.Release.Version) && !(f.Urgent && valuesWait(r) && r.Revives()) {
		return f.repeat(ctx, b, r, f.Upload.Release)
	}
	e := f.roll(ctx, b, r, f.Upload.Release, f.Urgent)
	if slices.Contains(f.WithData, e.From) && !f.hasData[b.label] {
		e.again = nil // no other component changes that
		return refusal(e, reason.Data, fmt.Sprintf("no copy of the data of %s %s is known there", e.Component, e.To))
	}
	return e
}

func refusal(e Effect, code reason.Code, detail string) Effect {
	return Effect{Label: e.Label, Component: e.Component, From: e.From, To: e.To, Refused: []Obstacle{{code, detail}},
		again: e.again}
}

// ofSetup returns the effects of a new setup on the components of a box.
func (f *forecaster) ofSetup(ctx context.Context, b boxView) (effects []Effect) {
	had := b.has.For(b.label).Components()
	has := b.gets.For(b.label).Components()
	components := slices.Concat(slices.Collect(maps.Keys(had)), slices.Collect(maps.Keys(has)))
	for _, r := range b.rows {
		components = append(components, contract.Component(r.Component))
	}
	slices.Sort(components)
	for _, c := range slices.Compact(components) {
		r, reported := b.row(c)
		was := channelOf(c, had)
		is := channelOf(c, has)
		// The owner of a box can choose another channel, or do without a component.
		pinned := reported && r.Channel != "" && r.Channel != string(was) && r.Channel != string(is) ||
			!reported && had[c] != "" && b.running(layout.Box) == b.setups[0].Version
		switch {
		case c == layout.Box:
		case pinned || was == is:
			if e, changes := f.revalue(ctx, b, r); changes {
				effects = append(effects, e)
			}
		case is != "":
			effects = append(effects, f.follow(ctx, b, r, is))
		case reported:
			effects = append(effects, f.remove(ctx, b, r))
		}
	}
	return effects
}

// channelOf returns the channel of a component in a setup. No box is without Sluice.
func channelOf(c contract.Component, channels map[contract.Component]contract.Channel) contract.Channel {
	if c == layout.Pipeline {
		return cmp.Or(channels[c], "stable")
	}
	return channels[c]
}

// follow returns the effect of a channel that is new to a box.
func (f *forecaster) follow(ctx context.Context, b boxView, r *status.Row, channel contract.Channel) Effect {
	p := f.pointer(ctx, contract.Target{Component: contract.Component(r.Component), Channel: channel})
	if p == nil {
		e := f.begin(b, r, "")
		e.wait(reason.NoPointer, fmt.Sprintf("nothing of %s is promoted on channel %s", r.Component, channel))
		return e
	}
	if r.Running == string(p.Payload.Current.Version) { // only values can make it roll
		return f.roll(ctx, b, r, p.Payload.Current, f.Urgent)
	}
	return f.roll(ctx, b, r, p.Payload.Current, p.Payload.Urgent)
}

// revalue returns the effect of a setup on a component that stays on its channel, if it has one. As apply does, it
// tries the release that is promoted first, and then the one that runs.
func (f *forecaster) revalue(ctx context.Context, b boxView, r *status.Row) (_ Effect, changes bool) {
	c := contract.Component(r.Component)
	// A box does not say that a removal waits for its window.
	rescheduled := windowOf(b.has, b.label) != windowOf(b.gets, b.label) &&
		r.Reason.List().Has(reason.Window, reason.Leaving)
	if rescheduled {
		if e, pending := f.pending(ctx, b, r); pending {
			return e, true
		}
	}
	hurried := (f.Urgent || rescheduled) && valuesWait(r)
	same := maps.Equal(b.has.For(b.label).Values(c), b.gets.For(b.label).Values(c))
	if r.Pointer == nil || leaving(r) || same && !hurried {
		return Effect{}, false
	}
	differs := func(release contract.Release) bool {
		read := f.release(ctx, release, r.Platform)
		if read == nil {
			return false
		}
		before := f.build(read, b.has, b.label)
		after := f.build(read, b.gets, b.label)
		return before.values != after.values || after.unfit != nil && before != after
	}
	var next Effect
	target := r.Pointer.Payload.Current
	tries := r.Running != string(target.Version) && r.State != status.Refused && differs(target)
	if tries {
		next = f.roll(ctx, b, r, target, r.Pointer.Payload.Urgent)
		if !next.blocked() && (next.Window == "" || !f.Urgent) {
			return next, true
		}
	}
	if running, known := f.runningRelease(r); known && (hurried || differs(running)) {
		return f.roll(ctx, b, r, running, f.Urgent), true
	}
	return next, tries
}

// valuesWait reports whether a component runs with older values than its setup has, and is yet to try those.
func valuesWait(r *status.Row) bool {
	return r.ValuesUntried || r.RejectedValues != nil && r.RejectedValues.Outcome == outcome.Deferred
}

// remove returns the effect of a setup that does without a component.
func (f *forecaster) remove(ctx context.Context, b boxView, r *status.Row) Effect {
	e := f.begin(b, r, "")
	e.again = func(b boxView) Effect { return f.remove(ctx, b, r) }
	if r.Running == "" {
		return e
	}
	e.Window = b.window(false)
	for _, d := range f.dependants(ctx, b, e.Component) {
		e.wait(reason.Needs, fmt.Sprintf("%s stays, because %s needs it", e.Component, d.Component))
	}
	if running := f.runningBuild(ctx, r); running != nil {
		for _, change := range impact.All(*running, impact.Build{}) {
			e.note(change)
		}
	}
	return e
}

// window returns the window that a roll waits for.
func (b boxView) window(urgent bool) string {
	if urgent {
		return ""
	}
	return windowOf(b.gets, b.label)
}

// windowOf returns the window that a setup has for a box. Only the box knows of one that its owner has chosen.
func windowOf(setup contract.Setup, label contract.Label) string {
	const key = "SLUICE_WINDOW"
	return cmp.Or(setup[label][key], setup[""][key])
}
