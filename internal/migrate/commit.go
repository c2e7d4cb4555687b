package migrate

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"maps"
	"os"
	"path/filepath"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/setups"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// Commit writes the home and the new store. progress is told how many of all bytes are copied.
//
// The store's trust document comes last. Until it is there, the store holds no deployment for any verb or box, so a
// run that is killed leaves nothing that anybody acts on, and the next one writes all of it again.
func (p *Plan) Commit(ctx context.Context, progress func(done, total int64)) (*profile.Home, error) {
	home, err := p.write(ctx, progress)
	if err != nil {
		return nil, err
	}
	return home, p.home.finish(ctx, home, p.migration)
}

func (p *Plan) write(ctx context.Context, progress func(done, total int64)) (*profile.Home, error) {
	release, err := (&profile.Home{Dir: p.home.dir}).Lock(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	// Again: the question may have waited for an answer while somebody began a deployment here.
	if p.home, err = findHome(p.migration); err != nil {
		return nil, err
	}
	if err := p.home.checkStore(ctx, p.migration.To); err != nil {
		return nil, err
	}
	if err := store.CheckConditions(ctx, p.migration.To); err != nil {
		return nil, err
	}
	pointers := p.newPointers()
	home, err := p.writeHome(pointers)
	if err != nil {
		return nil, err
	}
	if err := p.copyBundles(ctx, progress); err != nil {
		return nil, err
	}
	setup, err := p.writeSetup(ctx, home.Deployment.Floors)
	if err != nil {
		return nil, err
	}
	for _, pointer := range append(pointers, setup) {
		pointer.Deployment = p.Trust.Deployment
		pointer.Trust = p.Trust.Payload.Number
		key := contract.PointerKey(pointer.Component, pointer.Channel, contract.WrittenMajor)
		if err := p.put(ctx, key, p.sign(contract.PointerLadder, pointer.Encode()).Encode()); err != nil {
			return nil, err
		}
	}
	if len(p.tokens.Tokens) > 0 { // boxes behind a door keep theirs
		if err := p.put(ctx, token.Key, p.tokens.Encode()); err != nil {
			return nil, err
		}
	}
	_, err = store.PutBytes(ctx, p.migration.To, contract.TrustKey(1), home.Deployment.Trust.Encode(),
		store.Condition{IfNone: true})
	return home, err
}

// put writes an object of the new store. It replaces only what an interrupted run of this migration has written.
func (p *Plan) put(ctx context.Context, key string, data []byte) error {
	_, err := store.PutBytes(ctx, p.migration.To, key, data, store.Condition{IfNone: !p.home.resumed})
	return err
}

func (p *Plan) sign(family contract.Ladder, payload []byte) contract.Envelope {
	var keys []ed25519.PrivateKey
	for _, key := range signers(p.Trust, family, p.migration.Keys) {
		keys = append(keys, key.Private)
	}
	return trust.Sign(family, payload, keys...)
}

// writeHome makes the deployment file, with a new key for enrolments, and the home around it.
func (p *Plan) writeHome(pointers []contract.Pointer) (*profile.Home, error) {
	m := p.migration
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails
	document := p.Trust
	document.Payload.Keys = maps.Clone(document.Payload.Keys)
	document.Payload.Families = maps.Clone(document.Payload.Families)
	enrolment := trust.EnrolmentPublic(seed)
	if err := rotate.AddKey(enrolment, []contract.Ladder{contract.EnrolmentLadder})(&document.Payload); err != nil {
		return nil, err
	}
	deployment := contract.Deployment{Schema: contract.One, Store: m.BoxStore, Fleet: m.File.Fleet, Label: m.File.Label,
		Trust:      p.sign(contract.TrustLadder, document.Encode()),
		Components: map[contract.Component]contract.Channel{layout.Box: m.Kind},
		Floors:     contract.Floors{}, Enrolment: seed}
	for _, pointer := range pointers {
		if !pointer.PromotedAt.After(m.Now) { // a time in the future would lock out every honest promote
			deployment.Floors[pointer.Target()] = pointer.PromotedAt
		}
	}
	if err := (&durable.Disk{}).WriteFile(filepath.Join(p.home.dir, migratingFile), p.home.stores, 0o600); err != nil {
		return nil, err
	}
	daily := signers(p.Trust, contract.PointerLadder, m.Keys)[0]
	return profile.NewHome(p.home.dir, deployment, map[string]string{"store": m.To.String(), "key": daily.File})
}

func (p *Plan) copyBundles(ctx context.Context, progress func(done, total int64)) error {
	var done, total int64
	for _, artifact := range p.bundles {
		total += artifact.Size
	}
	for _, artifact := range p.migration.Pipeline.Release.Artifacts {
		total += artifact.Size
	}
	advance := func(n int64) { progress(done+n, total) }
	for _, artifact := range p.bundles {
		err := p.source.withBundle(ctx, artifact, func(file string) error {
			return repo.MirrorFile(ctx, p.migration.To, file, artifact, advance)
		})
		if err != nil {
			return err
		}
		done += artifact.Size
	}
	return p.migration.Pipeline.Mirror(ctx, p.migration.To, func(n, _ int64) { advance(n) })
}

// writeSetup writes the first release of component box, which says what boxes follow. It returns its pointer.
func (p *Plan) writeSetup(ctx context.Context, floors contract.Floors) (contract.Pointer, error) {
	section := maps.Clone(p.Follow)
	for component, channel := range p.Follow.Components() {
		target := contract.Target{Component: component, Channel: channel}
		if floor, known := floors[target]; known {
			section[target.String()] = floor.String()
		}
	}
	dir, err := os.MkdirTemp("", "sluice-setup-")
	if err != nil {
		return contract.Pointer{}, err
	}
	defer os.RemoveAll(dir)
	setup, err := setups.Pack(contract.Setup{"": section}, nil, dir, p.migration.Now)
	if err != nil {
		return contract.Pointer{}, err
	}
	pointer := p.promote(contract.Pointer{Component: layout.Box, Channel: p.migration.Kind}, setup.Release)
	return pointer, setup.Mirror(ctx, p.migration.To, func(int64, int64) {})
}
