package migrate

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// A Migration is the request to write the deployment of an old store to a new one.
type Migration struct {
	File     DeploymentFile
	From, To store.Store
	BoxStore string // URL of the new store as boxes see it
	Name     string // of the deployment on this machine
	Keys     []Key
	Kind     contract.Channel // of component box, which the first format does not have
	Pipeline repo.Upload      // today's programs of a box, which take the place of all old ones
	Now      time.Time
}

// A Key is a signing key, and the absolute path of its file.
type Key struct {
	File    string
	Private ed25519.PrivateKey
}

// A Plan is a migration that was checked. Nothing of it is written yet.
type Plan struct {
	Trust    contract.Trust     // the first document of the new store: the keys of the newest old one
	OldTrust int                // the number of that one
	Pointers []contract.Pointer // as the old store has them
	Follow   contract.Section   // what boxes follow
	Tokens   []contract.Label   // of the boxes that a door lets in by a token
	Boxes    []contract.Label   // that have reported to the old store
	Warnings []string

	migration Migration
	source    source
	home      newHome
	bundles   []contract.Artifact
	tokens    contract.Tokens
}

// Plan checks the keys and both stores, and reads every bundle. It writes nothing.
func (m Migration) Plan(ctx context.Context, status func(format string, args ...any)) (*Plan, error) {
	p := &Plan{migration: m, source: source{m.From, m.File}}
	newest, err := p.source.trust(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkKeys(newest.Document, m.Keys); err != nil {
		return nil, err
	}
	if p.home, err = findHome(m); err != nil {
		return nil, err
	}
	if err := p.home.checkStore(ctx, m.To); err != nil {
		return nil, err
	}
	if err := p.checkApart(); err != nil {
		return nil, err
	}
	p.planTrust(newest.Document)
	var reserved []string
	if p.Pointers, reserved, err = p.source.pointers(ctx, newest); err != nil {
		return nil, err
	}
	for _, name := range reserved {
		p.warn("%s is left out, because its name is reserved today. Its services keep running on the boxes that have it, "+
			"and get no updates until you release it under another name", name)
	}
	if err := p.planFollow(); err != nil {
		return nil, err
	}
	for _, pointer := range p.Pointers {
		if err := p.planPointer(ctx, pointer, status); err != nil {
			return nil, err
		}
	}
	if p.tokens, _, err = token.Read(ctx, m.From, ""); err != nil {
		return nil, err
	}
	for _, owner := range p.tokens.Tokens {
		p.Tokens = append(p.Tokens, owner.Label)
	}
	slices.Sort(p.Tokens)
	p.Boxes, err = p.source.boxes(ctx)
	return p, err
}

func (p *Plan) warn(format string, args ...any) {
	if warning := fmt.Sprintf(format, args...); !slices.Contains(p.Warnings, warning) {
		p.Warnings = append(p.Warnings, warning)
	}
}

// checkApart looks whether one store lies in the other: whoever removes the old one at the end may remove both. A
// deployment that has a whole bucket can't avoid that without a new one.
func (p *Plan) checkApart() error {
	from, _, _ := strings.Cut(p.migration.From.String(), "?")
	to, _, _ := strings.Cut(p.migration.To.String(), "?")
	inside := func(inner, outer string) bool { return strings.HasPrefix(inner, strings.TrimSuffix(outer, "/")+"/") }
	switch {
	case !inside(from, to) && !inside(to, from):
	case strings.HasPrefix(to, "file:"):
		return outcome.Usage("one of %s and %s lies in the other: give -to a folder of its own", from, to)
	default:
		p.warn("one of the two stores lies in the other: mind that when you remove the old one")
	}
	return nil
}

// signers returns those of keys that may sign a family of documents, each once.
func signers(document contract.Trust, family contract.Ladder, keys []Key) []Key {
	var out []Key
	for _, id := range document.Payload.Families[family].Keys {
		if i := slices.IndexFunc(keys, func(k Key) bool { return k.id() == id }); i >= 0 {
			out = append(out, keys[i])
		}
	}
	return out[:min(len(out), contract.MaxSignatures)]
}

func (k Key) id() string { return trust.KeyID(k.Private.Public().(ed25519.PublicKey)) }

// checkKeys returns an error unless keys may sign all that a migration signs. A migration gives no key a right that
// it does not have.
func checkKeys(document contract.Trust, keys []Key) error {
	refuse := func(format string, args ...any) error {
		return outcome.Config("%s. Nothing was written. The old store has\n%s", fmt.Sprintf(format, args...),
			strings.Join(rotate.Describe(document), "\n"))
	}
	for _, key := range keys {
		if document.Payload.Keys[key.id()] == nil {
			return refuse("%q is key %s, which this deployment does not trust", key.File, key.id())
		}
	}
	for _, family := range rotate.Families {
		given := len(signers(document, family, keys))
		if needed := max(document.Payload.Families[family].Threshold, 1); given < needed {
			return refuse("%s documents need the signatures of %d of their keys, and you gave %d: repeat -key", family, needed,
				given)
		}
	}
	return nil
}

// planTrust carries over who may sign. The chain begins anew: its earlier documents can only be signed again with
// keys that may be long gone. The document keeps its time, by which a box can tell that it knows of no newer one.
func (p *Plan) planTrust(old contract.Trust) {
	now := p.migration.Now
	p.OldTrust = old.Payload.Number
	p.Trust = old
	p.Trust.Deployment = contract.NewDeploymentID()
	p.Trust.Payload.Number = 1
	if expires := old.Payload.ExpiresAt; !expires.IsZero() && !now.Before(expires.Time) { // no box could be converted
		p.Trust.Payload.ExpiresAt = contract.At(now.Add(expires.Sub(old.PromotedAt.Time).Abs()))
		p.warn("the old trust document has expired. The new one has the same lifetime, from now")
	}
}

// planFollow makes the setup of boxes of what the old deployment file has them follow.
func (p *Plan) planFollow() error {
	p.Follow = contract.Section{layout.Pipeline: "stable"}
	for _, component := range slices.Sorted(maps.Keys(p.migration.File.Components)) {
		channel := p.migration.File.Components[component]
		target, err := contract.Parse[contract.Target](component + "@" + channel)
		if err != nil && component == layout.Pipeline {
			return outcome.Config("in the deployment file: %w. Give the component sluice another channel there", err)
		}
		if err != nil {
			p.warn("boxes will not follow %s=%s: %s", component, channel, err)
			continue
		}
		p.Follow[component] = channel
		if component != layout.Pipeline && !p.hasPointer(target) {
			p.warn("boxes follow %s on %s, and the old store has no pointer of it. If you ever promoted it, somebody has "+
				"removed the pointer", component, channel)
		}
	}
	return nil
}

func (p *Plan) hasPointer(target contract.Target) bool {
	return slices.ContainsFunc(p.Pointers, func(pointer contract.Pointer) bool { return pointer.Target() == target })
}

// planPointer checks all bundles that a pointer names.
func (p *Plan) planPointer(ctx context.Context, pointer contract.Pointer, status func(string, ...any)) error {
	if pointer.Component == layout.Pipeline { // its bundles stay behind
		for _, platform := range slices.Sorted(maps.Keys(pointer.Payload.Current.Artifacts)) {
			if _, has := p.migration.Pipeline.Release.For(platform); !has {
				p.warn("this command came without the programs for boxes of platform %s. Promote them before you enroll "+
					"such a box", platform)
			}
		}
		return nil
	}
	if trust.Expired(pointer.Target(), pointer.Payload.ExpiresAt, contract.At(p.migration.Now)) != nil {
		p.warn("the pointer of %s on %s has expired: run 'sluice refresh' afterwards", pointer.Component, pointer.Channel)
	}
	for i, release := range append([]contract.Release{pointer.Payload.Current}, pointer.Payload.History...) {
		status("checking %s %s", pointer.Component, release.Version)
		for _, platform := range slices.Sorted(maps.Keys(release.Artifacts)) {
			artifact := release.Artifacts[platform]
			err := p.planBundle(ctx, fmt.Sprintf("%s %s", pointer.Component, release.Version), artifact)
			switch {
			case store.IsNotExist(err) && i == 0:
				return p.source.tampered(reason.NoArtifact, artifact.Key, fmt.Errorf("it is missing, and is promoted on %s",
					pointer.Channel), "Then promote that bundle again with the old command")
			case store.IsNotExist(err): // somebody has made room
				p.warn("the old store has lost %q: no box can go back to that release", artifact.Key)
			case err != nil:
				return err
			}
		}
	}
	return nil
}

func (p *Plan) planBundle(ctx context.Context, release string, artifact contract.Artifact) error {
	if slices.ContainsFunc(p.bundles, func(a contract.Artifact) bool {
		return a.Key == artifact.Key && a.SHA256 == artifact.SHA256
	}) {
		return nil
	}
	return p.source.withBundle(ctx, artifact, func(file string) error {
		reason, err := refusal(file, artifact)
		if reason != nil {
			p.warn("%s keeps running where it runs, but no other box will install it: %s", release, reason)
		}
		p.bundles = append(p.bundles, artifact)
		return err
	})
}

// newPointers returns the pointers of the new store, except that of component box. Promote times stay, so no box
// takes one for news.
func (p *Plan) newPointers() []contract.Pointer {
	all := slices.Clone(p.Pointers)
	followed := contract.Target{Component: layout.Pipeline, Channel: contract.Channel(p.Follow[layout.Pipeline])}
	if !p.hasPointer(followed) {
		all = append(all, contract.Pointer{Component: followed.Component, Channel: followed.Channel})
	}
	for i, pointer := range all {
		if pointer.Component == layout.Pipeline {
			all[i] = p.promote(pointer, p.migration.Pipeline.Release)
		} else {
			all[i].Payload.Current = pointer.Payload.Current.WithoutDeltas() // which are not copied
		}
	}
	return all
}

// promote returns a pointer with a release in the place of all that it had. The history is empty, so no rollback
// leads to a pipeline that can't read today's format. The audit stays.
func (p *Plan) promote(pointer contract.Pointer, release contract.Release) contract.Pointer {
	old := pointer.Payload
	at := slices.MaxFunc([]time.Time{p.migration.Now, pointer.PromotedAt.Add(time.Nanosecond)}, time.Time.Compare)
	pointer.Envelope = contract.One
	pointer.PromotedAt = contract.At(at)
	entry := contract.Audit{Action: "promote", From: string(old.Current.Version), To: string(release.Version),
		Actor: repo.Actor(), At: pointer.PromotedAt, Op: rand.Text()}
	audit := append([]contract.Audit{entry}, old.Audit...)
	pointer.Payload = contract.PointerPayload{Current: release, History: []contract.Release{},
		Audit: audit[:min(len(audit), contract.MaxAudit)]}
	if old.Life() > 0 {
		pointer.Payload.RefreshedAt = pointer.PromotedAt
		pointer.Payload.ExpiresAt = contract.At(at.Add(old.Life()))
	}
	return pointer
}
