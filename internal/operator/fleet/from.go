package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/trust"
)

// From makes a plan of what another channel has now. Its bundles are in the store already. If there is nothing to
// promote, wait says why.
//
// With minAge, nobody has to look: a timer can run this. Then this machine must have found the release on the other
// channel for that long, and nobody may have gone back from it here.
func (o *Operator) From(ctx context.Context, from contract.Channel, t contract.Target, minAge *time.Duration) (_ Plan,
	wait string, _ error) {
	if t.Component == layout.Box {
		return Plan{}, "", outcome.Guide("-from is for releases: to change what boxes run, use 'sluice set'")
	}
	if from == t.Channel {
		return Plan{}, "", outcome.Usage("-from %s: the release would go to that channel, too. Give another one with "+
			"-channel", from)
	}
	other := contract.Target{Component: t.Component, Channel: from}
	source, err := o.Look(ctx, other)
	if err == nil && source.PromotedAt.IsZero() {
		err = o.unpromoted(ctx, other)
	}
	if err == nil { // whoever writes to the store may show what was withdrawn
		err = trust.Expired(other, source.Payload.ExpiresAt, contract.At(o.Now()))
	}
	if err != nil {
		return Plan{}, "", err
	}
	shown, err := o.Look(ctx, t)
	if err != nil {
		return Plan{}, "", err
	}
	r := source.Payload.Current
	if identity(shown.Payload.Current) == identity(r) {
		return Plan{}, fmt.Sprintf("%s is %s on %s already, as on %s.", t.Component, r.Version, t.Channel, from), nil
	}
	if minAge != nil {
		if wait, err = o.unripe(ctx, source, shown, *minAge); wait != "" || err != nil {
			return Plan{}, wait, err
		}
	}
	p := Plan{Component: t.Component, Release: r}
	for platform, a := range r.Artifacts {
		m, err := o.manifest(ctx, contract.Release{Artifacts: map[contract.Platform]contract.Artifact{platform: a}})
		if err != nil {
			return p, "", fmt.Errorf("%s %s for %s: %w", t.Component, r.Version, platform, err)
		}
		p.Manifest = p.Manifest.Max(m.Schema)
		p.declares = m
	}
	return p, "", nil
}

// unripe says why a release is not promoted from source to shown without anybody who looks; "" if it is.
func (o *Operator) unripe(ctx context.Context, source, shown Shown, minAge time.Duration) (wait string, _ error) {
	v := source.Payload.Current.Version
	if o.others(source) { // who has stolen that key could choose the times, too
		return "", outcome.Config("%s %s was promoted with a key that is only for channel %s, so it can't decide what %s "+
			"gets: promote it without -min-age", source.Component, v, source.Channel, shown.Channel)
	}
	since, err := o.since(ctx, source)
	if err != nil {
		return "", err
	}
	if ripe := since.Add(minAge); ripe.After(o.Now()) {
		return fmt.Sprintf("%s is %s on %s only since %s, as far as this machine knows: it can be promoted to %s from %s on.",
			source.Component, v,
			source.Channel, since.Format(time.RFC3339), shown.Channel, ripe.Format(time.RFC3339)), nil
	}
	if shown.WentBack(v) {
		return fmt.Sprintf("%s was rolled back from %s on %s: to promote it again, leave out -min-age.", source.Component, v,
			shown.Channel), nil
	}
	return "", nil
}

// Settled says why nobody needs to promote a vendor's newest release, unless he asks for it by its version; "" if
// it is new. again: also if the channel has it.
func (o *Operator) Settled(ctx context.Context, t contract.Target, s Sums, platforms []contract.Platform,
	again bool) (string, error) {
	shown, err := o.Look(ctx, t)
	switch {
	case err != nil:
		return "", err
	case shown.WentBack(s.Version):
		return fmt.Sprintf("%s was rolled back from %s on %s: to promote it again, add -version %[2]s.", t.Component,
			s.Version, t.Channel), nil
	case !again && s.is(shown.Payload.Current, t.Component, platforms):
		// Whoever has promoted it may have been killed before he rang the bell.
		return fmt.Sprintf("%s is %s on %s already, the newest release.", t.Component, s.Version, t.Channel),
			Ring(ctx, o.Store, o.Now())
	}
	return "", nil
}

// WentBack reports whether somebody has gone back from a release that is not current again.
func (s Shown) WentBack(v contract.Version) bool {
	return s.Payload.Current.Version != v && slices.ContainsFunc(s.Payload.Audit, func(a contract.Audit) bool {
		return a.Action == rollbackAction && a.From == string(v)
	})
}

// since returns when the current release came to the channel. Promoting it again changes nothing. It is never before
// this machine first found it there: the signed times may be those of a thief, which somebody has signed since then.
func (o *Operator) since(ctx context.Context, s Shown) (contract.Time, error) {
	if o.Home.Dir == "" {
		return contract.Time{}, outcome.Config("-min-age counts from when this machine first saw the release, and it " +
			"remembers nothing: run 'sluice join' first")
	}
	at := s.PromotedAt
	for _, a := range s.Payload.Audit {
		if a.To != string(s.Payload.Current.Version) {
			break
		}
		at = a.At
	}
	release, err := o.Home.Lock(ctx)
	if err != nil {
		return at, err
	}
	defer release()
	last, err := o.Home.ages(currentFile)
	if err != nil {
		return at, err
	}
	here := s.Target().String() + "/"
	current, releases := here+string(identity(s.Payload.Current)), []string{}
	for name := range last.Since { // one for each target
		if !strings.HasPrefix(name, here) {
			releases = append(releases, name)
		}
	}
	next := aged(last, append(releases, current), contract.At(o.Now()))
	if found := next.Since[current]; found.After(at.Time) {
		at = found
	}
	return at, unlocked.WriteFile(o.Home.path(currentFile), next.Encode(), 0o600)
}

// identity says what a release is, whenever and from where it was promoted.
func identity(r contract.Release) contract.Digest {
	bundles := map[contract.Platform]contract.Digest{}
	for platform, a := range r.Artifacts {
		bundles[platform] = a.SHA256
	}
	return contract.Sum(contract.EncodeJSON([]any{r.Version, bundles}))
}
