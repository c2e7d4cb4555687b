package verb

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/profile"
	"sluice/internal/store"
)

// planPointers plans each target that the home or the store knows.
func (p *RestorePlan) planPointers(ctx context.Context) error {
	targets, err := p.request.Home.Targets()
	if err != nil {
		return err
	}
	keys, err := p.request.Store.List(ctx, contract.PointersPrefix)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if component, channel, _, ok := contract.ParsePointerKey(key); ok {
			targets = append(targets, contract.Target{Component: component, Channel: channel})
		}
	}
	targets = slices.AppendSeq(targets, maps.Keys(p.snapshot.Trust.Document.Payload.Floors))
	slices.SortFunc(targets, func(a, b contract.Target) int { return cmp.Compare(a.String(), b.String()) })
	for _, target := range slices.Compact(targets) {
		if err := p.planPointer(ctx, target); err != nil {
			return err
		}
	}
	return nil
}

// planPointer writes only the newest promote that the home has seen. Boxes would refuse an older one, and a new box
// would install what was withdrawn.
func (p *RestorePlan) planPointer(ctx context.Context, t contract.Target) error {
	key := contract.PointerKey(t.Component, t.Channel, contract.WrittenMajor)
	last, err := p.snapshot.LastPromote(t)
	if err != nil {
		return err
	}
	there, err := p.stored(ctx, key, contract.MaxEnvelope)
	if err != nil {
		return err
	}
	if there.Data != nil {
		core, err := contract.DecodeCore(there.Data)
		if err := p.checkOwn(key, core.Deployment, err); err != nil {
			return err
		}
	}
	theirs, err := p.snapshot.Trust.Pointer(there.Data, t.Component, t.Channel) // zero if it is not trusted
	if contract.IsUpgrade(err) {
		return err
	}
	if theirs.PromotedAt.After(last.Time) {
		return p.errNewer(key)
	}
	if last.IsZero() { // nothing was ever trusted there
		return nil
	}
	kept, err := p.request.Home.Copy(key)
	if err != nil {
		return err
	}
	own, _ := p.snapshot.Trust.Pointer(kept, t.Component, t.Channel)
	refreshed := own.Payload.RefreshedAt.After(theirs.Payload.RefreshedAt.Time)
	switch {
	case !own.PromotedAt.Before(last.Time) && (theirs.PromotedAt.Before(last.Time) || refreshed):
		err := p.planBundles(ctx, own.Pointer) // before the pointer that names them
		p.Pointers = append(p.Pointers, t)
		p.objects = append(p.objects, restoredObject{key, kept, there.ETag})
		return err
	case !theirs.PromotedAt.Before(last.Time):
		return p.planBundles(ctx, theirs.Pointer)
	case t.Component == layout.Box:
		p.LostSetups = append(p.LostSetups, t.Channel)
	default:
		p.LostPointers = append(p.LostPointers, t)
	}
	return nil
}

// planBundles looks for the bundles of a pointer's current release.
func (p *RestorePlan) planBundles(ctx context.Context, pointer contract.Pointer) error {
	release := pointer.Payload.Current
	for _, platform := range slices.Sorted(maps.Keys(release.Artifacts)) {
		artifact := release.Artifacts[platform]
		body, err := p.request.Store.Open(ctx, artifact.Key, 0)
		switch {
		case err == nil:
			err = body.Close()
		case !store.IsNotExist(err):
		case pointer.Component == layout.Box:
			err = p.planSetup(pointer.Channel, artifact)
		default:
			err = nil
			if pointer.Component != layout.Pipeline || !p.planPipeline(artifact) {
				p.MissingBundles = append(p.MissingBundles,
					MissingBundle{pointer.Target(), release.Version, platform, artifact.SHA256})
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *RestorePlan) planSetup(channel contract.Channel, artifact contract.Artifact) error {
	data, err := p.request.Home.Copy(profile.SetupCopy(channel, artifact.SHA256))
	if contract.Sum(data) == artifact.SHA256 {
		p.objects = append(p.objects, restoredObject{key: artifact.Key, data: data})
	} else {
		p.LostSetups = append(p.LostSetups, channel)
	}
	return err
}

// planPipeline reports whether this machine has a bundle of Sluice's programs.
func (p *RestorePlan) planPipeline(artifact contract.Artifact) bool {
	for _, file := range p.request.Pipeline {
		if info, err := bundle.InspectFile(file); err == nil && info.SHA256 == artifact.SHA256 {
			p.bundles[file] = artifact
			return true
		}
	}
	return false
}
