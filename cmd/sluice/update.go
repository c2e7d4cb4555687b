package main

import (
	"cmp"
	"context"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

// updateFlags are those of `sluice update`.
type updateFlags struct {
	*promoteFlags
	replace bool

	files  list
	ifNew  bool
	vendor verb.Vendor // its platforms are also for files
	from   contract.Channel
	minAge life
}

func update() *ffcli.Command {
	f := &updateFlags{promoteFlags: newPromoteFlags("update")}
	set := f.set
	f.newReleaseFlags()
	set.Var(&f.files, "file", "`bundle` to promote; repeat it for each platform")
	set.BoolVar(&f.ifNew, "if-new", false, "with -file: only if the channel has not had this release, as for a timer")
	program.IgnoreVariable(set, "if-new")
	set.Func("platform", "`name` of a platform: with -file, one of the bundles must be for it; otherwise only these "+
		"are promoted", appendParsed(&f.vendor.Platforms))
	set.Var(name{&f.from}, "from", "promote what this other `channel` has now")
	set.Var(&f.minAge, "min-age", "with -from: only what that channel has had for this `time`, such as 72h or 3d")
	set.StringVar(&f.vendor.Version, "version", "", "`version` of the release; default: the newest, from latest.txt")
	program.YieldVariable(set, "version", "file", "from") // a build server exports it for `sluice bundle`
	set.StringVar(&f.vendor.URL, "releases", "",
		"`URL` of the vendor's releases, with latest.txt, TAG/SHA256SUMS and its signature, TAG/ASSET below it")
	set.StringVar(&f.vendor.KeyFile, "vendor-key", "", "`file` of the vendor's minisign public key")
	set.BoolVar(&f.rollout.Urgent, "now", false, nowHelp+". No deltas are made")
	set.BoolVar(&f.replace, "replace", false,
		"if the channel's pointer has no trusted signature, or is a replay, replace it by a new one without history")
	return &ffcli.Command{Name: "update", ShortHelp: "promote a release",
		ShortUsage: "sluice update [COMPONENT] [-version V | -file BUNDLE] [-channel stable] [-spread 5m | -now] " +
			"[-waves 1,10%,50% [-bake 10m]] [-expires 14d] [-plan] [-wait] [-halt-after N]\n" +
			"  sluice update COMPONENT -from canary [-min-age 72h]",
		FlagSet: set,
		LongHelp: "Promotes your own bundles (-file), a vendor's release (-releases): all its components, or only " +
			"COMPONENT, or what another channel has (-from). All of a vendor's bundles are downloaded and checked against " +
			"the vendor's signature before the first is copied to your store. You can run the command again at any time.",
		Exec: f.run}
}

func (f *updateFlags) run(ctx context.Context, operands []string) error {
	request := verb.Update{Channel: cmp.Or(f.channel, verb.DefaultChannel), Rollout: f.wantedRollout(), Replace: f.replace,
		Brief: f.brief()}
	var err error
	if request.Component, err = component(operands); err != nil {
		return err
	}
	if request.Source, err = f.source(ctx, request.Component); err != nil {
		return err
	}
	if err := request.Check(); err != nil {
		return err
	}
	s, err := f.openToPromote(ctx, f.plan)
	if err != nil {
		return err
	}
	plan, err := request.Plan(ctx, s, terminalProgress{})
	if err != nil {
		return err
	}
	return f.carryOut(ctx, plan, promoteWording(s.Store))
}

// source returns where the flags say that the release comes from.
func (f *updateFlags) source(ctx context.Context, c contract.Component) (verb.Source, error) {
	version, platforms := f.vendor.Version, f.vendor.Platforms
	if len(f.files) == 0 {
		warnUnused(f.set, "without -file", "if-new")
	}
	switch {
	case len(f.files) > 0 && version != "":
		return nil, outcome.Usage("-version is for a vendor's release, and -file has its own version: give one of them")
	case f.from != "" && (c == "" || len(f.files)+len(platforms) > 0 || version != ""):
		return nil, outcome.Guide("-from takes what a channel has of one component: sluice update COMPONENT -from %s", f.from)
	case f.from == "" && f.minAge.Duration != nil:
		return nil, outcome.Usage("-min-age is for what another channel has: add -from CHANNEL")
	case f.from != "":
		warnUnused(f.set, "with -from", "releases", "vendor-key")
		return verb.OtherChannel{Channel: f.from, MinAge: f.minAge.Duration}, nil
	case len(f.files) > 0:
		warnUnused(f.set, "with -file", "releases", "vendor-key")
		return verb.Files{Paths: f.files, Platforms: platforms, IfNew: f.ifNew}, nil
	}
	ownVersion := version == "" || version == program.Version
	if own := enclosed(); f.vendor.URL == "" && c == layout.Pipeline && ownVersion && len(own) > 0 {
		return verb.Files{Paths: own, Platforms: platforms}, nil
	}
	vendor := f.vendor
	if h, err := f.home(ctx); err == nil { // that there is none is the lesser mistake
		vendor.URL = cmp.Or(vendor.URL, h.Settings["releases"])
		vendor.KeyFile = cmp.Or(vendor.KeyFile, h.Settings["vendor-key"])
	}
	switch {
	case vendor.URL != "":
		return vendor, nil
	case c != layout.Pipeline:
		return nil, outcome.Usage("nothing to promote: give -file BUNDLE, or -releases URL (SLUICE_RELEASES)")
	case !ownVersion:
		return nil, outcome.Guide("this command came with Sluice %s, and not %s: give -file BUNDLE or -releases URL, or go "+
			"back with 'sluice rollback sluice'", program.Version, version)
	}
	return nil, outcome.Usage("nothing to promote: no bundle of Sluice came with this command. Run that of a package, " +
		"/usr/bin/sluice, or give -file BUNDLE, or -releases URL (SLUICE_RELEASES)")
}
