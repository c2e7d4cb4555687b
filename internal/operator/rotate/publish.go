package rotate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// A Publication is a trust document that is about to be published, and the pointers
// that must be signed again so that boxes still accept them.
type Publication struct {
	*repo.Snapshot
	before    trust.Set
	Set       trust.Set
	data      []byte
	published bool // an earlier run wrote the document, and was interrupted

	Anew    []Resign // pointers to sign again, with unchanged promote times
	Skipped []string // pointers that can't be signed again, and why

	Boxes   int              // how many accepted boxes there are, if their list must be signed again
	Strange []contract.Label // of them, those that this machine has not accepted as they are
	boxes   []byte           // that list
	etag    string           // of the list that it replaces

	NewBoxes map[contract.Label]contract.BoxKeys // that nobody has accepted, if a new enrolment key must sign for them
	seed     []byte                              // of that key

	Withdrawn, Staying []contract.Terms // the open invitations, if a key is removed that could make them
	invitations        signedAgain
}

// Resign is a pointer that is valid only under the previous trust document.
type Resign struct {
	Key     string
	Pointer contract.Pointer   // if this build can't read it, only the core is set
	New     []contract.Version // of its releases, those that this machine has never seen
	payload []byte             // exactly what the operator saw in the list; nothing else is signed
}

// Prepare checks a draft against the document in force, and finds the pointers that must be signed again. It changes
// nothing. With strand, boxes may be too old to read the draft.
func Prepare(ctx context.Context, s *repo.Snapshot, d Draft, strand bool) (*Publication, error) {
	if n := d.Document.Payload.Number; n < 2 {
		return nil, outcome.Config("trust document %d is made by 'sluice init': publish the next one", n)
	}
	p := &Publication{Snapshot: s, before: s.Trust, data: d.Envelope.Encode()}
	now := s.Now()
	if s.Trust.Number == d.Document.Payload.Number { // an earlier run was interrupted after the first step
		if !bytes.Equal(s.Trust.Document.Encode(), d.Document.Encode()) { // the signatures may differ
			return nil, outcome.Config("the store already has another trust document %d: remove the file, and begin again",
				s.Trust.Number)
		}
		before, _, err := s.Home.TrustDocument(s.Trust.Number - 1)
		if err != nil {
			return nil, fmt.Errorf("reading the trust document before this one: %w", err)
		}
		p.published = true
		p.before = before
		p.Set = s.Trust
	} else {
		err := follows(d, s.Trust)
		if err == nil {
			p.Set, err = p.before.Next(p.data)
		}
		if err != nil {
			return nil, err
		}
	}
	if at := d.Document.PromotedAt; at.After(now.Add(repo.SignAhead)) { // boxes would take it for the time that it is
		return nil, outcome.Config("the trust document was made at %s, which is in the future: set the clock of the machine "+
			"where it was made, remove the file, and begin again", at)
	}
	for _, l := range Families {
		if _, there := p.Set.Document.Payload.Families[l]; !there {
			return nil,
				outcome.Config("the document names no keys for %s documents: boxes that accept it could never accept another", l)
		}
	}
	if err := p.Set.Expired(contract.At(now)); err != nil {
		return nil, err
	}
	if !strand {
		all := func(status.Heartbeat) bool { return true }
		need := repo.Requirement{Ladder: contract.TrustLadder, Step: p.Set.Document.Payload.Schema, Because: "what it says"}
		if err := s.CheckBoxesRead(ctx, all, need); err != nil {
			return nil, err
		}
	}
	if err := p.checkNoBoxAhead(ctx); err != nil {
		return nil, err
	}
	if err := cmp.Or(p.signBoxes(ctx), p.signInvitations(ctx)); err != nil {
		return nil, err
	}
	if err := p.survey(ctx, now); err != nil {
		return nil, err
	}
	return p, p.planEnrolments(ctx)
}

// checkNoBoxAhead returns an error if an accepted box has seen a newer promote than the store shows. A replayed pointer
// would otherwise be signed again, and this machine may not have seen the newer one.
func (p *Publication) checkNoBoxAhead(ctx context.Context) error {
	rows, err := p.WithNotice(func(string) {}).Under(p.before).Rows(ctx)
	for _, r := range rows {
		if r.State == status.Ahead && !r.New {
			return outcome.Refuse(reason.Replay,
				"box %s has seen a newer promote of %s on %s than %s shows: somebody has put an old "+
					"pointer back. Put the newest back, or promote again, before you publish. If the box is compromised, "+
					"run 'sluice forget %[1]s'",
				r.Label, r.Component, r.Channel, p.Store)
		}
	}
	return err
}

// signBoxes signs the list of accepted boxes again, if only the previous document's keys have
// signed it.
func (p *Publication) signBoxes(ctx context.Context) error {
	before := p.WithNotice(func(string) {}).Under(p.before)
	// Without a home: what this machine remembers is trusted by the previous document.
	after := repo.NewRepo(&profile.Home{}, p.Store).Under(p.Set)
	list, err := before.Roster(ctx)
	if err != nil {
		return err
	}
	if still, err := after.Roster(ctx); err != nil || !still.PromotedAt.Before(list.PromotedAt.Time) {
		return err
	}
	p.Boxes = len(list.Payload.Boxes)
	p.Strange = p.Home.Unconfirmed(list.Boxes)
	p.boxes = trust.Sign(contract.BoxesLadder, list.Encode(), p.Keys...).Encode()
	p.etag = list.ETag
	if _, err := p.Set.Boxes(p.boxes); err != nil {
		return outcome.Config("the list of accepted boxes would no longer be valid: %w. Use -key to give the keys that "+
			"sign it again", err)
	}
	return nil
}

// survey sorts all pointers of the store into those to sign again and those to skip.
func (p *Publication) survey(ctx context.Context, now time.Time) error {
	listed, err := p.Store.List(ctx, contract.PointersPrefix)
	if err != nil {
		return err
	}
	p.Anew = nil
	p.Skipped = nil
	for _, key := range listed {
		c, ch, _, ok := contract.ParsePointerKey(key)
		if !ok {
			continue
		}
		if err := p.consider(ctx, key, contract.Target{Component: c, Channel: ch}, now); err != nil {
			return err
		}
	}
	return nil
}

// consider decides whether one pointer must be signed again.
func (p *Publication) consider(ctx context.Context, key string, t contract.Target, now time.Time) error {
	e, _, err := p.read(ctx, key)
	if contract.IsUpgrade(err) {
		p.Skipped = append(p.Skipped, fmt.Sprintf("%s: needs a newer sluice: %s", key, err))
		return nil
	}
	if store.IsNotExist(err) { // deleted since it was listed
		return nil
	}
	if errors.Is(err, store.ErrTooLarge) {
		p.Skipped = append(p.Skipped, fmt.Sprintf("%s: %s", key, err))
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := p.Set.Vouches(t, e); err == nil {
		return nil
	}
	core, err := p.trustedCore(t, e)
	if err != nil {
		p.Skipped = append(p.Skipped, fmt.Sprintf("%s: %s", key, err))
		return nil
	}
	if core.PromotedAt.After(now.Add(repo.SignAhead)) {
		p.Skipped = append(p.Skipped,
			fmt.Sprintf("%s: its promote time, %s, is in the future: promote again, with -replace", key, core.PromotedAt))
		return nil
	}
	// No error: a thief who promotes again and again could otherwise keep the stolen key trusted.
	if floor := p.Set.Document.Payload.Floors[t]; core.PromotedAt.After(floor.Time) {
		p.Skipped = append(p.Skipped, fmt.Sprintf("%s: it was promoted at %s, after this document was made, with a key that "+
			"the document removes. If it is yours, make the document again before you publish it. If it is not, or it is too "+
			"late for that, promote again, with -replace", key, core.PromotedAt))
		return nil
	}
	signed := p.Set.Countersign(e, p.Keys...)
	if _, err := p.Set.Vouches(t, signed); err != nil {
		return outcome.Config("boxes would no longer accept %q: %w. Use -key to give the keys that sign it again", key, err)
	}
	pointer := contract.Pointer{Component: core.Component, Channel: core.Channel, PromotedAt: core.PromotedAt}
	var fresh []contract.Version
	if full, err := contract.Spoken.DecodePointer(e.Payload); err == nil {
		pointer = full
		if fresh, err = p.Home.CheckVersions(full, false); outcome.IsRefused(err) {
			p.Skipped = append(p.Skipped, fmt.Sprintf("%s: %s", key, err))
			return nil
		} else if err != nil {
			return err
		}
	}
	p.Anew = append(p.Anew, Resign{key, pointer, fresh, e.Payload})
	return nil
}

// trustedCore returns the core of a pointer that was valid under the previous document, in the place where it is. An
// attacker who can write to the store may have put something else there that was signed once: of another channel or
// deployment, or from long ago.
func (p *Publication) trustedCore(t contract.Target, e contract.Envelope) (contract.Core, error) {
	core, err := contract.DecodeCore(e.Encode())
	if err != nil {
		return core, err
	}
	by, err := p.before.Vouches(t, e)
	if err != nil {
		return core, err
	}
	seen, err := p.Home.Seen(t.Component)
	if err != nil {
		return core, err
	}
	last := p.before.Counting(t.Component, seen).Channels[t.Channel].PromotedAt
	switch {
	case p.before.Delegated(t, contract.Vouched{KeyIDs: by}): // or the operator would sign a thief's promote
		return core, outcome.Refuse(reason.BadSignature, "it was promoted with a key that is only for it, and that the "+
			"document removes: promote again, with -replace")
	case core.Component != t.Component || core.Channel != t.Channel:
		return core, outcome.Refuse(reason.WrongChannel, "it was signed for %s on %s", core.Component, core.Channel)
	case core.Deployment != p.before.Document.Deployment:
		return core, outcome.Refuse(reason.WrongDeployment, "it was signed for deployment %s", core.Deployment)
	case core.PromotedAt.Before(last.Time):
		return core, outcome.Refuse(reason.Replay, "it is from %s, and there was a newer promote at %s", core.PromotedAt,
			last)
	}
	return core, nil
}

func (p *Publication) read(ctx context.Context, key string) (contract.Envelope, string, error) {
	o, err := p.Store.Get(ctx, key, contract.MaxEnvelope, "")
	if err != nil {
		return contract.Envelope{}, "", err
	}
	e, err := contract.Spoken.DecodeEnvelope(o.Data)
	if err != nil && !contract.IsUpgrade(err) { // not an envelope, so nobody signed it
		return contract.Envelope{}, o.ETag, nil
	}
	return e, o.ETag, err
}

// Publish writes the document, then what it signs again, then bumps the serial. If it is interrupted, it can run again.
func (p *Publication) Publish(ctx context.Context) error {
	now := p.Now()
	if !p.published {
		key := contract.TrustKey(p.Set.Number)
		if _, err := store.PutBytes(ctx, p.Store, key, p.data, store.Condition{IfNone: true}); err != nil {
			o, rerr := p.Store.Get(ctx, key, contract.MaxEnvelope, "")
			if rerr != nil || !bytes.Equal(o.Data, p.data) { // otherwise our write worked, and only the answer was lost
				return errors.Join(err, rerr)
			}
		}
		// At once: an old copy of the store must not bring the removed key back.
		if err := p.Home.AcceptTrust(p.Set, p.data); err != nil {
			return err
		}
	}
	var errs []error
	for _, r := range p.Anew { // if one fails, the others are still signed
		errs = append(errs, p.resign(ctx, r))
	}
	var signed []contract.Target
	for _, r := range p.Anew {
		signed = append(signed, r.Pointer.Target())
	}
	p.Under(p.Set).Heads(ctx, signed...) // renews the home's copies, whose signatures are not trusted any more
	if p.boxes != nil {
		_, err := store.PutBytes(ctx, p.Store, contract.BoxesKey, p.boxes, store.Condition{IfMatch: p.etag,
			IfNone: p.etag == ""})
		if err == nil {
			err = p.Home.ConfirmRoster(p.boxes)
		}
		errs = append(errs, err)
	}
	errs = append(errs, p.writeInvitations(ctx), p.moveEnrolments(ctx))
	// A promote that came in between was signed by keys that are no longer trusted.
	after := *p
	if err := after.survey(ctx, now); err != nil {
		errs = append(errs, err)
	} else if errors.Join(errs...) == nil {
		for _, r := range after.Anew {
			errs = append(errs, fmt.Errorf("%q was promoted meanwhile", r.Key))
		}
		for _, line := range after.Skipped {
			if !slices.Contains(p.Skipped, line) {
				errs = append(errs, errors.New(line))
			}
		}
	}
	defer p.recordPublication(ctx) // after the bell: boxes must not wait for it
	if err := errors.Join(errs...); err != nil {
		return errors.Join(fmt.Errorf("trust document %d is published, but not all could be signed again: "+
			"run this again, and read the list: %w", p.Set.Number, err), repo.BumpSerial(ctx, p.Store, now))
	}
	return repo.BumpSerial(ctx, p.Store, now)
}

// resign signs one pointer again, if it still is what the operator saw in the list.
func (p *Publication) resign(ctx context.Context, r Resign) error {
	var lost error
	t := r.Pointer.Target()
	for range repo.SwapTries {
		e, etag, err := p.read(ctx, r.Key)
		if err != nil {
			return errors.Join(lost, err)
		}
		if _, err := p.Set.Vouches(t, e); err == nil { // another operator has signed it
			return nil
		}
		if !bytes.Equal(e.Payload, r.payload) {
			return fmt.Errorf("%q has changed since it was listed", r.Key)
		}
		signed := p.Set.Countersign(e, p.Keys...)
		if _, err := p.Set.Vouches(t, signed); err != nil {
			return err
		}
		if _, lost = store.PutBytes(ctx, p.Store, r.Key, signed.Encode(), store.Condition{IfMatch: etag}); lost == nil {
			return nil
		}
	}
	return fmt.Errorf("signing %q again: %w", r.Key, lost)
}
