// Package fleet is the operator's side: keys, deployments, promotes, rollbacks and
// status. It reads and writes a store, and never speaks to a box.
package fleet

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// maxSkew is how far an operator's clock may be off the store's. Boxes order promotes
// by their times.
const maxSkew = 5 * time.Minute

// swapTries is how often a promote begins again when somebody else has refreshed the
// pointer meanwhile.
const swapTries = 5

// Ring rings the bell: it changes control/serial, so that boxes look for news. The
// content means nothing, since nobody signs it.
func Ring(ctx context.Context, s store.Store, now time.Time) error {
	_, err := store.PutBytes(ctx, s, contract.SerialKey, []byte(contract.At(now).String()+" "+rand.Text()+"\n"),
		store.Condition{})
	return err
}

// Actor returns the name that the audit gets: user and host.
func Actor() string {
	host, _ := os.Hostname()
	if u, err := user.Current(); err == nil {
		return u.Username + "@" + host
	}
	return host
}

// An Operator reads a store by the trust that is pinned on this machine, and changes it with
// his keys.
type Operator struct {
	Store   store.Store
	Home    *Home
	Keys    []ed25519.PrivateKey
	Trust   trust.Set // the newest document that counts
	Actor   string
	Now     func() time.Time
	Tell    func(string)      // gets what the operator should know although all went well
	Only    []contract.Target // what he may promote, whatever the keys may; empty: everything
	Builds  bool              // he is a build server, which does not say what boxes run
	Away    bool              // he works through a console: the files of this machine are not his
	Strand  bool              // write a pointer even if boxes of the channel can't read it
	Replace bool              // replace a pointer that boxes don't accept
}

// Open reads the store's trust documents. If this build is too old for the newest, the
// Operator comes with the error: he can still read.
func Open(ctx context.Context, h *Home, s store.Store, keys ...ed25519.PrivateKey) (*Operator, error) {
	if len(keys) > contract.MaxSignatures {
		return nil, outcome.Usage("%d keys are too many: boxes check %d signatures", len(keys), contract.MaxSignatures)
	}
	set, err := h.Trust(ctx, s)
	o := &Operator{Store: s, Home: h, Keys: keys, Trust: set, Actor: Actor(), Now: time.Now, Tell: func(string) {}}
	if err != nil {
		return o, err
	}
	if skew, known := s.Skew(); known && skew.Abs() > maxSkew && len(keys) > 0 {
		return o, outcome.Config("this machine's clock differs by %s from that of %s: set it, because boxes order promotes "+
			"by time", skew.Abs().Round(time.Second), s)
	}
	return o, nil
}

// Signs returns nil if boxes accept a promote that the operator's keys have signed.
func (o *Operator) Signs(t contract.Target) error {
	if len(o.Only) > 0 && !slices.Contains(o.Only, t) {
		return outcome.Config("%s may promote only %s, and not %s", o.Actor, o.Only, t)
	}
	if o.Builds && t.Component == layout.Box {
		return outcome.Config("%s may not say what boxes run: that is for owners", o.Actor)
	}
	err := o.Trust.Suffices(t, publics(o.Keys)...)
	if err == nil {
		err = o.Trust.Expired(contract.At(time.Now()))
	}
	var word *outcome.Error
	if errors.As(err, &word) { // which is for boxes
		err = word.Err
	}
	if err != nil {
		return outcome.Config("can't promote: %w. See 'sluice trust show'", err)
	}
	return nil
}

func publics(keys []ed25519.PrivateKey) []ed25519.PublicKey {
	var out []ed25519.PublicKey
	for _, k := range keys {
		out = append(out, k.Public().(ed25519.PublicKey))
	}
	return out
}

// A Shown is a pointer that the store has. A verb shows it in its question, and then writes
// on top of it or not at all: whatever somebody else has written meanwhile, nobody decided to
// replace.
type Shown struct {
	contract.Pointer
	etag string // "" if there is none
	by   contract.Vouched
}

// same reports whether two show the same promote. A refresh changes nothing that a question
// says.
func (s Shown) same(o Shown) bool {
	op := func(s Shown) string {
		if a := s.Payload.Audit; len(a) > 0 {
			return a[0].Op
		}
		return ""
	}
	return s.Tuple().Equal(o.Tuple()) && op(s) == op(o)
}

// pointer reads the pointer of a target, which counts and is the newest. If nothing is promoted
// there, its promote time is zero.
func (o *Operator) pointer(ctx context.Context, t contract.Target) (trust.Pointer, error) {
	objects, errs := o.read(ctx, []contract.Target{t})
	return o.counting(ctx, t, objects[0], errs[0])
}

// counting returns the pointer of a target that the store has answered with, if it counts and is the newest.
func (o *Operator) counting(ctx context.Context, t contract.Target, object store.Object, err error) (p trust.Pointer,
	_ error) {
	if err == nil {
		p, err = o.Trust.Pointer(object.Data, t.Component, t.Channel)
	} else if store.IsNotExist(err) {
		err = nil
	}
	if err == nil {
		err = o.fresh(ctx, t, p)
	}
	return p, err
}

// read reads the pointers of targets side by side. What they say is for counting, one after the other: it remembers
// them, and may tell the operator something.
func (o *Operator) read(ctx context.Context, targets []contract.Target) ([]store.Object, []error) {
	objects, errs := make([]store.Object, len(targets)), make([]error, len(targets))
	each(len(targets), func(i int) {
		key := contract.PointerKey(targets[i].Component, targets[i].Channel, contract.WrittenMajor)
		objects[i], errs[i] = o.Store.Get(ctx, key, contract.MaxEnvelope, "")
	})
	return objects, errs
}

// Look reads the pointer that a verb is to change. If nothing is promoted there, its promote time is zero.
func (o *Operator) Look(ctx context.Context, t contract.Target) (Shown, error) {
	shown, errs := o.Looks(ctx, t)
	return shown[0], errs[0]
}

// Looks is Look for several targets. It takes as long as for one.
func (o *Operator) Looks(ctx context.Context, targets ...contract.Target) ([]Shown, []error) {
	shown := make([]Shown, len(targets))
	objects, errs := o.read(ctx, targets)
	for i, t := range targets {
		shown[i], errs[i] = o.judge(ctx, t, objects[i], errs[i])
	}
	return shown, errs
}

// judge returns what the store has answered with, if a verb may build on it.
func (o *Operator) judge(ctx context.Context, t contract.Target, object store.Object, err error) (Shown, error) {
	none := Shown{Pointer: contract.Pointer{Envelope: contract.One, Component: t.Component, Channel: t.Channel,
		Payload: contract.PointerPayload{History: []contract.Release{}, Audit: []contract.Audit{}}}}
	p, err := o.counting(ctx, t, object, err)
	none.etag = object.ETag
	switch {
	case err == nil && p.PromotedAt.IsZero(), refused(err) && o.Replace:
		return none, nil
	case err == nil:
		s := Shown{p.Pointer, object.ETag, p.Water().Vouched}
		if o.others(s) { // its key can't say what was promoted together with others
			for i, a := range s.Payload.Audit {
				s.Payload.Audit[i].Op = t.String() + " " + strings.TrimPrefix(a.Op, t.String()+" ")
			}
		}
		return s, nil
	case !refused(err):
		return none, err
	}
	return none, fmt.Errorf("the pointer of %s on %s does not count: %w. Find out who writes to %s. 'sluice update "+
		"-replace' begins a new pointer, without the history", t.Component, t.Channel, err, o.Store)
}

// refused reports whether an error says that a document does not count. Any other may pass.
func refused(err error) bool {
	var e *outcome.Error
	return errors.As(err, &e) && e.Outcome == outcome.Refused
}

// fresh returns an error if a newer promote of the target was seen before. Otherwise it
// remembers this one.
func (o *Operator) fresh(ctx context.Context, t contract.Target, p trust.Pointer) error {
	last, err := o.last(t)
	switch {
	case err != nil:
		return err
	case p.PromotedAt.Before(last.Time) && p.PromotedAt.IsZero():
		return outcome.Refuse(reason.Replay, "it is gone, but there was a promote at %s", last)
	case p.PromotedAt.Before(last.Time):
		return outcome.Refuse(reason.Replay, "it is from %s, but there was a newer promote at %s. If that was a moment "+
			"ago, a replica lags: look again", p.PromotedAt, last)
	case p.PromotedAt.IsZero():
		return nil
	}
	if err := o.Home.see(ctx, o.Trust, p); refused(err) {
		return err
	} else if err != nil { // a full disk must not keep anybody from rolling back
		o.Tell(fmt.Sprintf("this machine can't remember what was promoted: %s", err))
	}
	return nil
}

// last returns the time of the newest promote of a target that was ever seen; zero if there
// is none.
func (o *Operator) last(t contract.Target) (contract.Time, error) {
	seen, err := o.Home.seen(t.Component)
	if err != nil {
		return contract.Time{}, err
	}
	return o.Trust.Counting(t.Component, seen).Channels[t.Channel].PromotedAt, nil
}

// onlyMajor returns an error if a channel also has a pointer of a major that this build
// does not write. The boxes that read that one would not hear of the promote.
func (o *Operator) onlyMajor(ctx context.Context, t contract.Target) error {
	keys, err := o.Store.List(ctx, contract.PointersOf(t.Component))
	if err != nil {
		return err
	}
	for _, key := range keys {
		_, channel, major, ok := contract.ParsePointerKey(key)
		if !ok || channel != t.Channel || major == contract.WrittenMajor {
			continue
		}
		object, err := o.Store.Get(ctx, key, contract.MaxEnvelope, "")
		if err != nil {
			return err
		}
		e, err := contract.Spoken.DecodeEnvelope(object.Data)
		if err == nil {
			_, err = o.Trust.Vouches(t, e)
		}
		if err != nil && !contract.IsUpgrade(err) { // no box reads it
			o.Tell(fmt.Sprintf("Nobody who counts has signed %q of %s: find out who wrote it, and remove it", key, o.Store))
			continue
		}
		return outcome.Refuse(reason.UpgradeNeeded, "%s on %s also has a pointer of major %d, %q, which this sluice can't "+
			"write: upgrade this sluice first, or some boxes will not hear of the promote", t.Component, t.Channel, major, key)
	}
	return nil
}

// Actions of the audit.
const (
	promoteAction  = "promote"
	rollbackAction = "rollback"
)

// A change edits a pointer. It returns the action for the audit, or "" if it is not a
// promote: then the promote time stays.
type change func(p *contract.Pointer, now time.Time) (action string, err error)

// swap changes a channel's pointer, which its caller has shown: change, sign, compare and
// swap. It rings the bell last, so that a box which it wakes finds the new pointer. op is the random id of
// the change: if the store's answer gets lost, readBack looks for it in the audit.
func (o *Operator) swap(ctx context.Context, shown Shown, op string, manifest contract.Step, change change) (Shown,
	error) {
	t := shown.Target()
	if err := o.onlyMajor(ctx, t); err != nil {
		return Shown{}, err
	}
	for range swapTries {
		if err := o.trustNow(ctx, t); err != nil {
			return Shown{}, err
		}
		if ahead := shown.PromotedAt.Sub(o.Now()); ahead > signAhead && o.others(shown) {
			return Shown{},
				outcome.Config("%s on %s was promoted with a time in the future, %s, by key %s, which is only for it. "+
					"Every later promote would need a later time. Remove the key (sluice trust remove), then promote with -replace",
					t.Component, t.Channel, shown.PromotedAt, strings.Join(shown.by.KeyIDs, ", "))
		}
		// The promote time must be newer than the last one, even if this clock went
		// backwards. Boxes refuse anything else as a replay.
		last, err := o.last(t)
		if err != nil {
			return Shown{}, err
		}
		if last.Before(shown.PromotedAt.Time) {
			last = shown.PromotedAt
		}
		next, now := shown.Pointer, o.Now()
		if earliest := last.Add(time.Nanosecond); now.Before(earliest) {
			now = earliest
		}
		if now.UTC().Year() > lastYear {
			return Shown{}, fmt.Errorf("%s on %s was promoted in the year %d, and no promote can be newer. Remove the key that "+
				"signed it (sluice trust), then promote with -replace", t.Component, t.Channel, last.Year())
		}
		action, err := change(&next, now)
		if err != nil {
			return Shown{}, err
		}
		if action == "" && o.others(shown) {
			return Shown{}, outcome.Config("%s on %s was promoted with a key that is only for it: refresh it with that key, or "+
				"promote it yourself", t.Component, t.Channel)
		}
		next.Deployment, next.Trust = o.Trust.Document.Deployment, o.Trust.Number
		if action != "" {
			next.PromotedAt = contract.At(now)
			entry := contract.Audit{Action: action, From: string(shown.Payload.Current.Version),
				To: string(next.Payload.Current.Version), Actor: o.Actor, At: next.PromotedAt, Op: op}
			next.Payload.Audit = append([]contract.Audit{entry}, next.Payload.Audit...)
		}
		data, err := o.fit(&next)
		if err != nil {
			return Shown{}, err
		}
		if err := o.readable(ctx, shown.Pointer, next, manifest); err != nil {
			return Shown{}, err
		}
		if _, err := o.Home.know(next, false); refused(err) { // once it is written, no verb would go on from there
			return Shown{}, fmt.Errorf("%s on %s stays as it is: %w", t.Component, t.Channel, err)
		}
		written := Shown{Pointer: next}
		key := contract.PointerKey(t.Component, t.Channel, contract.WrittenMajor)
		if written.etag, err = store.PutBytes(ctx, o.Store, key, data, store.Condition{IfMatch: shown.etag,
			IfNone: shown.etag == ""}); err != nil {
			var again bool
			if written, again, err = o.readBack(ctx, shown, next, op, err); err != nil {
				return Shown{}, err
			}
			if again {
				shown = written
				continue
			}
		}
		if _, err := o.Look(ctx, t); err != nil { // remembers it
			o.Tell(fmt.Sprintf("%s on %s is written, and can't be read again: %s", t.Component, t.Channel, err))
		}
		if err := Ring(ctx, o.Store, now); err != nil {
			return written, fmt.Errorf("%s on %s is now %s, but control/serial could not be written: boxes will notice within "+
				"the hour: %w", t.Component, t.Channel, next.Payload.Current.Version, err)
		}
		return written, nil
	}
	return Shown{}, fmt.Errorf("writing the pointer of %s on %s: others changed it %d times in a row: try again",
		t.Component, t.Channel, swapTries)
}

// readBack finds out what became of a write that failed. Its answer may have been lost;
// or the HTTP client sent it twice, and the second lost against the first. There are
// three results: already yours, lost to somebody, or again, which means that nothing
// was written and the caller can start over, on top of what it gets.
func (o *Operator) readBack(ctx context.Context, shown Shown, next contract.Pointer, op string,
	lost error) (found Shown, again bool, _ error) {
	what := fmt.Sprintf("%s on %s", shown.Component, shown.Channel)
	found, err := o.Look(ctx, shown.Target())
	if err != nil {
		return found, false, fmt.Errorf("%w; reading back: %w: can't tell whether %s was written. You can run this again, "+
			"if 'sluice status' does not show it", lost, err, what)
	}
	mine := slices.IndexFunc(found.Payload.Audit, func(a contract.Audit) bool { return a.Op == op })
	refresh := next.PromotedAt.Equal(shown.PromotedAt.Time)
	switch {
	case mine == 0 || refresh && string(found.Encode()) == string(next.Encode()):
		o.Tell(fmt.Sprintf("the store's answer was lost, but %s is already yours", what))
		return found, false, nil
	case mine > 0:
		last := found.Payload.Audit[0]
		o.Tell(fmt.Sprintf("the store's answer was lost, but %s is already yours; since then %s made it %s (%s)",
			what, last.Actor, last.To, last.Action))
		return found, false, nil
	case found.etag == shown.etag && errors.Is(lost, store.ErrTransient):
		return found, false, fmt.Errorf("%w: nothing of %s was written: try again", lost, what)
	case found.etag == shown.etag && !errors.Is(lost, store.ErrConflict):
		return found, false, lost
	// Nobody promoted: the write conflicted with a refresh, or with nothing at all. And a
	// refresh goes on top of any promote.
	case found.same(shown) || refresh:
		return found, true, nil
	}
	last := contract.Audit{Actor: "somebody"}
	if len(found.Payload.Audit) > 0 {
		last = found.Payload.Audit[0]
	}
	return found, false,
		fmt.Errorf("lost to %s, who made %s %s (%s) at %s: yours was not promoted. See 'sluice status', and run "+
			"this again if you still want it", last.Actor, what, found.Payload.Current.Version, last.Action, found.PromotedAt)
}

// fit signs a pointer. If it is too large for a box to read, fit drops the oldest
// entries, those of the audit first.
func (o *Operator) fit(p *contract.Pointer) ([]byte, error) {
	p.Payload.History = p.Payload.History[:min(len(p.Payload.History), contract.MaxHistory)]
	p.Payload.Audit = p.Payload.Audit[:min(len(p.Payload.Audit), contract.MaxAudit)]
	for {
		data := trust.Sign(contract.PointerLadder, p.Encode(), o.Keys...).Encode()
		switch {
		case len(data) <= contract.MaxPointer:
			return data, nil
		case len(p.Payload.Audit) > 1:
			p.Payload.Audit = p.Payload.Audit[:len(p.Payload.Audit)-1]
		case len(p.Payload.History) > 1:
			p.Payload.History = p.Payload.History[:len(p.Payload.History)-1]
		default:
			return nil, fmt.Errorf("the pointer of %s would have %d bytes, but the limit is %d: promote fewer platforms",
				p.Component, len(data), contract.MaxPointer)
		}
	}
}

// lastYear is the last year in which a promote can still be followed by a newer one.
const lastYear = 9998

// trustNow checks the keys, also against a trust document that was published meanwhile.
func (o *Operator) trustNow(ctx context.Context, t contract.Target) error {
	set, err := o.Home.Trust(ctx, o.Store)
	if err != nil {
		return err
	}
	o.Trust = set
	return o.Signs(t)
}

// A Promotion is what a promote makes current.
type Promotion struct {
	Release  contract.Release
	Spread   time.Duration
	Life     *time.Duration // until the pointer expires; 0: never; nil: as before
	Manifest contract.Step  // the newest version of a manifest among its bundles
	At       time.Time      // the planned promote time; zero: now
	Urgent   bool           // boxes don't wait until they may update
	Untaken  bool           // no box has kept the release that this one replaces: nobody goes back to that
	Op       string         // the random id that the promotes of one update share; "": it is alone
}

// Promote makes a release current, in the place of what its caller has shown. Promoting the
// current version again adds nothing to the history.
func (o *Operator) Promote(ctx context.Context, shown Shown, n Promotion) (Shown, error) {
	if !n.At.IsZero() {
		clock := o.Now
		o.Now = func() time.Time { return n.At }
		defer func() { o.Now = clock }()
	}
	op := cmp.Or(n.Op, rand.Text())
	return o.swap(ctx, shown, op, n.Manifest, func(p *contract.Pointer, now time.Time) (string, error) {
		if !n.At.IsZero() && !n.At.After(p.PromotedAt.Time) {
			return "", outcome.Usage("%s on %s was promoted at %s, which is not before %s: plan again", p.Component, p.Channel,
				p.PromotedAt, contract.At(n.At))
		}
		outgoing := p.Payload.Current
		if outgoing.Version != "" && outgoing.Version != n.Release.Version && !n.Untaken {
			p.Payload.History = append([]contract.Release{outgoing.WithoutDeltas()}, p.Payload.History...)
		}
		p.Payload.Current, p.Payload.Spread, p.Payload.Urgent = n.Release, contract.Duration(n.Spread), n.Urgent
		p.Payload.WithData = nil
		renew(&p.Payload, n.Life, now)
		return promoteAction, nil
	})
}

// A Return is how a rollback goes back.
type Return struct {
	To       contract.Version // a release of the history, or the current one: see Earlier; "": the newest
	Urgent   bool             // boxes don't wait until they may update
	WithData bool             // they also go back to the data that their services had then
}

// leaves returns the releases whose data does not stay, if the one at i of the history becomes current: see Earlier for
// -1. Boxes that could not take the last rollbacks still run what those have left.
func (r Return) leaves(p contract.PointerPayload, i int) []contract.Version {
	if !r.WithData {
		return nil
	}
	to, left := p.Current.Version, append([]contract.Version{p.Current.Version}, undone(p)...)
	if i >= 0 {
		to = p.History[i].Version
		for _, e := range p.History[:i] {
			left = append(left, e.Version)
		}
	}
	var once []contract.Version
	for _, v := range left {
		if v != to && !slices.Contains(once, v) {
			once = append(once, v)
		}
	}
	return once[:min(len(once), contract.MaxHistory+1)]
}

// Rollback makes a release of the history current. It does not put the current one into the history, so that a second
// rollback goes further back.
func (o *Operator) Rollback(ctx context.Context, shown Shown, r Return) (Shown, error) {
	// The manifests of an old release were checked when it was promoted.
	return o.swap(ctx, shown, rand.Text(), contract.One, func(p *contract.Pointer, now time.Time) (string, error) {
		i, err := o.Earlier(ctx, *p, r)
		if err != nil {
			return "", err
		}
		if p.Payload.WithData = r.leaves(p.Payload, i); i >= 0 {
			p.Payload.Current, p.Payload.History = p.Payload.History[i], p.Payload.History[i+1:]
		}
		p.Payload.Spread, p.Payload.Urgent = 0, r.Urgent // a box that runs a bad release should not wait for its turn
		renew(&p.Payload, nil, now)
		return rollbackAction, nil
	})
}

// others reports whether a pointer was promoted with a key that is for nothing else, and that
// the operator has not. If his key signed it again, it would count even after the other key
// was found to be stolen.
func (o *Operator) others(shown Shown) bool {
	return o.Trust.Delegated(shown.Target(), shown.by) &&
		!slices.ContainsFunc(publics(o.Keys), func(k ed25519.PublicKey) bool {
			return slices.Contains(shown.by.KeyIDs, trust.KeyID(k))
		})
}

// Refresh moves the expiry of a pointer. The promote time stays, so no box rolls.
func (o *Operator) Refresh(ctx context.Context, t contract.Target, life *time.Duration) (Shown, error) {
	shown, err := o.Look(ctx, t)
	if err != nil {
		return shown, err
	}
	return o.swap(ctx, shown, rand.Text(), contract.One, func(p *contract.Pointer, now time.Time) (string, error) {
		switch {
		case p.PromotedAt.IsZero():
			return "", o.unpromoted(ctx, t)
		case life == nil && p.Payload.ExpiresAt.IsZero():
			return "", outcome.Usage("the pointer of %s on %s never expires. Use -expires to give it a lifetime", t.Component,
				t.Channel)
		}
		renew(&p.Payload, life, now)
		return "", nil
	})
}

// Expiring lists the channels whose pointers expire, except those that others must refresh.
func (o *Operator) Expiring(ctx context.Context) ([]contract.Target, error) {
	all, err := o.promoted(ctx)
	if err != nil {
		return nil, err
	}
	var out []contract.Target
	shown, errs := o.Looks(ctx, all...)
	for i, p := range shown {
		if errs[i] == nil && !p.Payload.ExpiresAt.IsZero() && !o.others(p) {
			out = append(out, all[i])
		}
	}
	return out, errors.Join(errs...)
}

// renew gives a pointer a new expiry. Without a length the lifetime stays, and the new
// expiry is never earlier than the old one. With a length it counts from now, which
// corrects what a clock that was ahead has written.
func renew(p *contract.PointerPayload, life *time.Duration, now time.Time) {
	length := p.Life()
	if life != nil {
		length = *life
	}
	if length == 0 {
		p.ExpiresAt, p.RefreshedAt = contract.Time{}, contract.Time{}
		return
	}
	if life == nil && now.Before(p.RefreshedAt.Time) {
		now = p.RefreshedAt.Time
	}
	p.RefreshedAt, p.ExpiresAt = contract.At(now), contract.At(now.Add(length))
}
