package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/ui/screen"
)

// updating is one run of `sluice update`.
type updating struct {
	*operator
	files                     list
	platforms                 []contract.Platform
	version, releases, vendor string
	at                        contract.Time // the promote time, if there is a plan
	spread                    time.Duration
	life                      *life
	plan                      bool
	from                      contract.Channel
	minAge                    life
	guard

	op *fleet.Operator
}

func update() *ffcli.Command {
	u := &updating{operator: newOperator("update")}
	u.asks()
	u.life = u.lifeFlag()
	set := u.set
	set.Var(&u.files, "file", "`bundle` to promote; repeat it for each platform")
	set.Func("platform", "`name` of a platform: with -file, one of the bundles must be for it; otherwise only these "+
		"are promoted", func(s string) error {
		p, err := contract.Parse[contract.Platform](s)
		u.platforms = append(u.platforms, p)
		return err
	})
	set.Var(name{&u.from}, "from", "promote what this other `channel` has now")
	set.Var(&u.minAge, "min-age", "with -from: only what that channel has had for this `time`, such as 72h or 3d")
	set.StringVar(&u.version, "version", "", "`version` of the release; default: the newest, from latest.txt")
	set.StringVar(&u.releases, "releases", "",
		"`URL` of the vendor's releases, with latest.txt, TAG/SHA256SUMS and its signature, TAG/ASSET below it")
	set.StringVar(&u.vendor, "vendor-key", "", "`file` of the vendor's minisign public key")
	u.rollFlags()
	set.BoolVar(&u.urgent, "now", false, nowHelp+". No deltas are made")
	set.BoolVar(&u.replace, "replace", false,
		"if the channel's pointer has no trusted signature, or is a replay, replace it by a new one without history")
	return &ffcli.Command{Name: "update", ShortHelp: "promote a release",
		ShortUsage: "sluice update [COMPONENT] [-version V | -file BUNDLE] [-channel stable] [-spread 5m | -now] " +
			"[-expires 14d] [-plan] [-wait] [-halt-after N]\n  sluice update COMPONENT -from canary [-min-age 72h]",
		FlagSet: set,
		LongHelp: "Promotes your own bundles (-file), a vendor's release (-releases): all its components, or only " +
			"COMPONENT, or what another channel has (-from). All of a vendor's bundles are downloaded and checked against " +
			"the vendor's signature before the first is copied to your store. You can run the command again at any time.",
		Exec: u.run}
}

// rollFlags adds the flags that say how boxes take a promote.
func (u *updating) rollFlags() {
	u.set.DurationVar(&u.spread, "spread", 0, "boxes begin one after the other, within this time; 0s: all at once; "+
		"default: 30s for each box after the first, at most 5m")
	u.set.BoolVar(&u.plan, "plan", false, "only say what would change and restart, and which box would begin when")
	u.set.Var(name{&u.at}, "at", "promote with this `time`, which -plan printed")
	u.guard.flags(u.set, 0, "follow the boxes, and roll back once `N` accepted ones have failed")
}

func (u *updating) run(ctx context.Context, args []string) error {
	want, err := component(args)
	if err != nil {
		return err
	}
	if len(u.files) > 0 && u.version != "" {
		return outcome.Usage("-version is for a vendor's release, and -file has its own version: give one of them")
	}
	if u.from != "" && (want == "" || len(u.files)+len(u.platforms) > 0 || u.version != "") {
		return outcome.Guide("-from takes what a channel has of one component: sluice update COMPONENT -from %s", u.from)
	}
	if u.minAge.Duration != nil && u.from == "" {
		return outcome.Usage("-min-age is for what another channel has: add -from CHANNEL")
	}
	nothing := func() bool { return len(u.files) == 0 && u.releases == "" && u.from == "" }
	ownVersion := u.version == "" || u.version == program.Version
	if nothing() && want == layout.Pipeline && ownVersion {
		u.files = enclosed()
	}
	if nothing() {
		_, _ = u.home(ctx) // its settings may name a vendor's releases. That there is no home is the lesser mistake
	}
	if nothing() && want == layout.Pipeline && !ownVersion {
		return outcome.Guide("this command came with Sluice %s, and not %s: give -file BUNDLE or -releases URL, or go back "+
			"with 'sluice rollback sluice'", program.Version, u.version)
	}
	if nothing() && want == layout.Pipeline {
		return outcome.Usage("nothing to promote: no bundle of Sluice came with this command. Run that of a package, " +
			"/usr/bin/sluice, or give -file BUNDLE, or -releases URL (SLUICE_RELEASES)")
	}
	if nothing() {
		return outcome.Usage("nothing to promote: give -file BUNDLE, or -releases URL (SLUICE_RELEASES)")
	}
	if err := u.check(); err != nil {
		return err
	}
	if u.op, err = u.open(ctx); err != nil {
		return err
	}
	look := sync.OnceValues(func() ([]fleet.Row, error) { return u.op.Status(ctx) })
	if len(u.files) > 0 { // a large bundle takes as long to read as a fleet to list
		go func() { _, _ = look() }()
	}
	plans, done, err := u.plans(ctx, want)
	if err != nil || len(plans) == 0 {
		return err
	}
	return u.promote(ctx, plans, done, nil, look)
}

// promote promotes what was read, once the person at the terminal has agreed. look returns the state of all boxes.
func (u *updating) promote(ctx context.Context, plans []fleet.Plan, done func() error, setup *setupChange,
	look func() ([]fleet.Row, error)) error {
	rows, unknown := look()
	if unknown != nil { // the history and the question depend on it, but no promote
		program.Eprintf("warning: can't tell which boxes follow this: %s\n", unknown.Error())
	}
	if err := u.op.Jammed(ctx, plans, u.channel, rows); err != nil {
		return err
	}
	var ps []proposed
	var says []fleet.Proposal
	for _, plan := range plans {
		p, err := u.propose(ctx, plan, rows, setup)
		if err != nil {
			return err
		}
		ps, says = append(ps, p), append(says, p.says)
	}
	how := terms{u.urgent, u.life.Duration}
	if u.follows() {
		if err := cmp.Or(unknown, u.somebody(says)); err != nil {
			return err
		}
	}
	if u.plan {
		if u.at.IsZero() {
			u.at = contract.At(time.Now())
		}
		return u.showPlan(says, how, u.at)
	}
	if err := u.agree(ctx, says, how, question(says, u.op.Store.String())); err != nil {
		return err
	}
	for i, p := range ps {
		mirrored, end := progress("mirroring " + string(p.Component))
		err := p.Mirror(ctx, u.op.Store, mirrored)
		end()
		if err != nil {
			return err
		}
		if !u.urgent { // a delta of a large program takes a minute
			ps[i].Release = u.op.WithDeltas(ctx, p.shown, p.Plan, rows)
		}
	}
	var promoted []fleet.Shown
	var ends []error
	together := rand.Text()
	for _, p := range ps {
		if ctx.Err() != nil { // told to stop
			ends = append(ends, fmt.Errorf("stopped before %s was promoted", p.Component))
			break
		}
		step, end := program.Finishing(ctx)
		pointer, err := u.op.Promote(step, p.shown,
			fleet.Promotion{Release: p.Release, Spread: p.says.Spread, Life: u.life.Duration, Manifest: p.Manifest,
				At: u.at.Time, Urgent: u.urgent, Untaken: fleet.Untaken(p.shown.Pointer, rows),
				Op: together})
		if pointer.Component != "" { // it is promoted, even if something went wrong after that
			promoted = append(promoted, pointer)
			ends = append(ends, u.changed(pointer.Pointer), p.Keep(step, u.op.Store))
		}
		end()
		if err != nil {
			ends = append(ends, err)
			break
		}
	}
	if len(promoted) > 0 && u.follows() { // only now: one component may need another one
		ends = append(ends, u.follow(ctx, u.operator, u.op, promoted))
	}
	if len(promoted) == len(plans) {
		ends = append(ends, done())
	}
	return errors.Join(ends...)
}

// check returns what is wrong with the flags, without looking at the store.
func (u *updating) check() error {
	if u.spread < 0 || contract.Duration(u.spread) > contract.MaxSpread {
		return outcome.Usage("-spread must be between 0 and %gh", time.Duration(contract.MaxSpread).Hours())
	}
	if u.urgent && u.spread > 0 {
		return outcome.Usage("-now is for what can't wait: leave out -spread")
	}
	if ahead := time.Until(u.at.Time); ahead > maxAhead {
		return outcome.Usage("-at must be the time that -plan has just printed: %s is more than %s ahead", u.at,
			screen.Exact(maxAhead))
	}
	return u.guard.check()
}

// maxAhead is how far ahead -at may be. Boxes act on a promote when they see it, and do
// not wait for its time.
const maxAhead = 5 * time.Minute

// plans finds what to promote. The caller calls done once all of it is promoted.
func (u *updating) plans(ctx context.Context, want contract.Component) (plans []fleet.Plan, done func() error,
	err error) {
	done = func() error { return nil }
	if len(u.files) > 0 {
		p, err := u.local(want)
		return []fleet.Plan{p}, done, err
	}
	if u.from != "" {
		plans, err := u.fromChannel(ctx, contract.Target{Component: want, Channel: u.channel})
		return plans, done, err
	}
	r, err := fleet.OpenReleases(u.releases, u.vendor)
	if err != nil {
		return nil, done, err
	}
	tag := u.version
	if tag == "" {
		if tag, err = r.Latest(ctx); err != nil {
			return nil, done, err
		}
	}
	sums, err := r.Sums(ctx, tag)
	if err != nil {
		return nil, done, err
	}
	components := slices.Sorted(maps.Keys(sums.Bundles()))
	if want != "" {
		components = []contract.Component{want}
	}
	if len(components) == 0 {
		return nil, done, outcome.Refuse(reason.NoArtifact, "release %s has no bundles: ask its vendor", sums.Tag)
	}
	for _, c := range components {
		platforms, err := u.needed(ctx, sums, c)
		if err != nil {
			return nil, done, err
		}
		if settled, err := u.settled(ctx, sums, c, platforms); err != nil {
			return nil, done, err
		} else if settled {
			continue
		}
		var told func(n, total int64)
		end, last := func() {}, ""
		r.Progress = func(asset string, n, total int64) {
			if asset != last {
				end()
				told, end = progress(asset)
				last = asset
			}
			told(n, total)
		}
		p, err := r.Ingest(ctx, sums, c, platforms, time.Now())
		end()
		if err != nil {
			return nil, done, err
		}
		plans = append(plans, p)
	}
	return plans, func() error { return r.Forget(sums) }, nil
}

// fromChannel finds what -from promotes. If that is promoted already, it follows the boxes as the first run did.
func (u *updating) fromChannel(ctx context.Context, t contract.Target) ([]fleet.Plan, error) {
	p, wait, err := u.op.From(ctx, u.from, t, u.minAge.Duration)
	if wait == "" {
		return []fleet.Plan{p}, err
	}
	program.Printf("%s\n", wait)
	if u.plan || !u.follows() {
		return nil, nil
	}
	shown, errs := u.op.Looks(ctx, t, contract.Target{Component: t.Component, Channel: u.from})
	if err := cmp.Or(errs...); err != nil || shown[0].Payload.Current.Version != shown[1].Payload.Current.Version {
		return nil, err
	}
	return nil, u.followAgain(ctx, u.operator, u.op, shown[0])
}

// settled reports whether nobody needs to promote a release, and says why: a timer may run this every night.
func (u *updating) settled(ctx context.Context, sums fleet.Sums, c contract.Component,
	platforms []contract.Platform) (bool, error) {
	if u.version != "" {
		return false, nil
	}
	again := slices.ContainsFunc([]string{"at", "expires", "halt-after", "now", "plan", "wait"},
		func(name string) bool { return given(u.set, name) })
	why, err := u.op.Settled(ctx, contract.Target{Component: c, Channel: u.channel}, sums, platforms, again)
	if why != "" {
		program.Printf("%s\n", why)
	}
	return why != "", err
}

// needed returns the platforms that a component is promoted for.
func (u *updating) needed(ctx context.Context, sums fleet.Sums, c contract.Component) ([]contract.Platform, error) {
	if len(u.platforms) > 0 {
		return u.platforms, nil
	}
	if slices.Contains(sums.Bundles()[c], contract.Any) {
		return []contract.Platform{contract.Any}, nil
	}
	platforms, err := u.op.NeededPlatforms(ctx, c)
	if err == nil && len(platforms) == 0 {
		platforms = sums.Bundles()[c]
	}
	if err == nil && len(platforms) == 0 {
		err = outcome.Refuse(reason.NoArtifact, "release %s has no bundle of %s", sums.Tag, c)
	}
	return platforms, err
}

// local reads the bundles of -file.
func (u *updating) local(want contract.Component) (fleet.Plan, error) {
	p, err := fleet.Read(u.files, time.Now())
	if err != nil {
		return p, err
	}
	if p.Component == layout.Box {
		return p, outcome.Guide("component box is what boxes run: change it with 'sluice set'")
	}
	if want != "" && want != p.Component {
		return p, outcome.Usage("the bundle is for component %s, not for %s", p.Component, want)
	}
	for _, name := range u.platforms {
		if _, there := p.Release.Artifacts[name]; !there {
			return p, outcome.Usage("none of the bundles is for platform %s", name)
		}
	}
	return p, nil
}
