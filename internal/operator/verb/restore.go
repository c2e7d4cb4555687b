package verb

import (
	"cmp"
	"context"
	"fmt"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/parallel"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// Restore rebuilds a store that is lost, or that is an old copy, from the home. It puts back what was signed, byte for
// byte: so it needs no signing key, and to a box nothing has happened.
type Restore struct {
	Home     *profile.Home
	Store    store.Store
	Pipeline []string // the bundles of Sluice's own programs that this machine has; there may be none
}

// A RestorePlan has what a Restore writes, and what the operator has to give again after that.
type RestorePlan struct {
	Trust    int               // the number of the newest trust document
	Pointers []contract.Target // that are written
	Boxes    int               // accepted ones

	MissingBundles []MissingBundle
	LostPointers   []contract.Target  // the home has no copy of their newest promote: they need one with -replace
	LostSetups     []contract.Channel // of component box: each line and each secret has to be given again
	LostTrust      []int              // earlier trust documents: a box that has yet to get one can't follow
	LostTokens     bool               // boxes use a door, and the home has none of their tokens
	LostBoxes      []contract.Label   // new ones: the home does not have the enrolment key that has to sign for them

	request    Restore
	snapshot   *repo.Snapshot
	bundles    map[string]contract.Artifact // by their files
	enrolments []restoredObject
	objects    []restoredObject // in the order in which they are written
}

// A MissingBundle is a bundle of a channel's current release that neither the store nor this machine has.
type MissingBundle struct {
	Target   contract.Target
	Version  contract.Version
	Platform contract.Platform
	SHA256   contract.Digest
}

// A restoredObject is written only in the place of what the plan has found.
type restoredObject struct {
	key  string
	data []byte
	etag string // "": there was none
}

// Plan compares the store with the home. It refuses a store of another deployment, and one that has anything newer,
// unless the home has trust documents that an earlier restore lacked.
func (r Restore) Plan(ctx context.Context) (*RestorePlan, error) {
	if r.Home.Dir == "" {
		return nil, outcome.Config("a deployment file is not enough to restore a store: run this on a machine that " +
			"has worked with the deployment, or put its folder back from a backup")
	}
	set, newest, err := r.Home.NewestTrust()
	if err != nil {
		return nil, err
	}
	p := &RestorePlan{Trust: set.Number, request: r, snapshot: repo.NewRepo(r.Home, r.Store).Under(set),
		bundles: map[string]contract.Artifact{}}
	stored, highest, err := p.storedTrust(ctx)
	if err != nil {
		return nil, err
	}
	chain, err := p.planTrust(stored, newest)
	if err != nil {
		return nil, err
	}
	if highest > p.Trust {
		if err := p.planLostTrustOnly(stored, highest, chain); err != nil {
			return nil, err
		}
		return p, nil
	}
	if err := p.planPointers(ctx); err != nil {
		return nil, err
	}
	if err := p.planBoxes(ctx); err != nil {
		return nil, err
	}
	if err := p.planInvitations(ctx); err != nil {
		return nil, err
	}
	if err := p.planTokens(ctx, len(chain)+len(p.objects) > 0); err != nil {
		return nil, err
	}
	if err := p.planActs(ctx); err != nil { // after the tokens: an old history is no reason to bring revoked ones back
		return nil, err
	}
	// Last: other verbs refuse a store without the newest trust document, so nobody builds on half of a restore.
	p.objects = append(p.objects, chain...)
	return p, nil
}

// Objects returns how many objects the plan writes. With none, the store has all that the home has.
func (p *RestorePlan) Objects() int { return len(p.bundles) + len(p.enrolments) + len(p.objects) }

// Commit writes the plan. If it is interrupted, the request can be made again.
func (p *RestorePlan) Commit(ctx context.Context, progress Progress) error {
	s := p.request.Store
	if err := store.CheckConditions(ctx, s); err != nil {
		return err
	}
	for file, artifact := range p.bundles {
		report, end := progress.Copy("mirroring " + string(layout.Pipeline))
		err := repo.MirrorFile(ctx, s, file, artifact, func(done int64) { report(done, artifact.Size) })
		end()
		if err != nil {
			return err
		}
	}
	errs := make([]error, len(p.enrolments))
	parallel.Each(len(errs), func(i int) { errs[i] = p.enrolments[i].write(ctx, s) })
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	for _, object := range p.objects {
		if err := object.write(ctx, s); err != nil {
			return err
		}
	}
	return repo.BumpSerial(ctx, s, p.snapshot.Now())
}

func (o restoredObject) write(ctx context.Context, s store.Store) error {
	_, err := store.PutBytes(ctx, s, o.key, o.data, store.Condition{IfMatch: o.etag, IfNone: o.etag == ""})
	if err != nil {
		return fmt.Errorf("restoring %q: %w. Run this again", o.key, err)
	}
	return nil
}

// stored returns what the store has under a key; without data if it has nothing.
func (p *RestorePlan) stored(ctx context.Context, key string, limit int64) (store.Object, error) {
	object, err := p.request.Store.Get(ctx, key, limit, "")
	if store.IsNotExist(err) {
		return store.Object{}, nil
	}
	return object, err
}

// checkOwn returns an error unless a signed object of the store says that it is of this deployment. Nothing else is
// ever written over.
func (p *RestorePlan) checkOwn(key string, deployment contract.DeploymentID, unreadable error) error {
	switch own := p.snapshot.Trust.Document.Deployment; {
	case unreadable != nil:
		return outcome.Refuse(reason.WrongDeployment, "%q of %s is not of deployment %s: %v. Nothing was written. If "+
			"the store is right and the object is damaged, remove it", key, p.request.Store, own, unreadable)
	case deployment != own:
		return outcome.Refuse(reason.WrongDeployment, "%s holds deployment %s, and this is %s. Nothing was written. "+
			"Check -store and -deployment", p.request.Store, deployment, own)
	}
	return nil
}

func (p *RestorePlan) errNewer(key string) error {
	return outcome.Refuse(reason.Replay, "%q of %s is newer than what this machine knows. Nothing was written. "+
		"Restore on the machine that has used the store last. If the store works, 'sluice init' brings this machine "+
		"up to date", key, p.request.Store)
}
