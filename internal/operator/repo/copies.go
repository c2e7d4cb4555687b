package repo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/profile"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// keepPointer copies a trusted pointer to the home, and with that of component box its setup. The snapshot has
// remembered the promote already.
func (s *Snapshot) keepPointer(ctx context.Context, p trust.Pointer, signed []byte) error {
	key := contract.PointerKey(p.Component, p.Channel, contract.WrittenMajor)
	artifact, _ := p.Payload.Current.For(contract.Here())
	setupName := profile.SetupCopy(p.Channel, artifact.SHA256)
	var setup []byte
	if p.Component == layout.Box && !s.Home.HasCopy(setupName) {
		// If the store has lost or changed it, the verbs that need the setup say so.
		object, err := s.Store.Get(ctx, artifact.Key, contract.MaxSetupRelease, "")
		if err == nil && contract.Sum(object.Data) == artifact.SHA256 {
			setup = object.Data
		}
	}
	if kept, _ := s.Home.Copy(key); setup == nil && bytes.Equal(kept, signed) {
		return nil
	}
	release, err := s.Home.Lock(ctx)
	if err != nil {
		return err
	}
	defer release()
	last, err := s.LastPromote(p.Target())
	if err != nil || last.After(p.PromotedAt.Time) { // another command was faster
		return err
	}
	if setup == nil {
		return s.Home.KeepCopy(key, signed)
	}
	// In this order, the home has the setup of its pointer after a crash at any point.
	if err := s.Home.KeepCopy(setupName, setup); err != nil {
		return err
	}
	if err := s.Home.KeepCopy(key, signed); err != nil {
		return err
	}
	return s.Home.DropOtherSetups(p.Channel, artifact.SHA256)
}

// KeepCopies copies to the home what a restore needs, and what reading pointers and heartbeats does not bring there:
// the tokens of the door, and the trust documents from before this machine joined. It only warns if it can't.
func (s *Snapshot) KeepCopies(ctx context.Context) {
	if s.Home.Dir != "" {
		s.warnOfCopy(errors.Join(s.keepTokens(ctx), s.keepEarlyTrust(ctx)))
	}
}

func (s *Snapshot) warnOfCopy(err error) {
	if err != nil {
		s.Notice(fmt.Sprintf("warning: this machine can't keep all that 'sluice init -restore' would need: %s", err))
	}
}

func (s *Snapshot) keepTokens(ctx context.Context) error {
	shards, err := token.Shards(ctx, s.Store)
	errs := []error{err}
	for _, key := range append(shards, token.Key) {
		tokens, etag, err := token.ReadObject(ctx, s.Store, key, "")
		if err == nil && etag != "" {
			err = s.Home.KeepCopy(key, tokens.Encode())
		}
		errs = append(errs, err)
	}
	// Not every operator looks after the door.
	return cmp.Or(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, store.ErrDenied) })...)
}

// keepEarlyTrust keeps documents apart from those that the home has accepted: nothing proves an earlier document by a
// later one. They are for boxes that are behind, which check them.
func (s *Snapshot) keepEarlyTrust(ctx context.Context) error {
	for n := 1; n < s.Trust.Number; n++ {
		if _, _, err := s.Home.TrustDocument(n); err == nil || s.Home.HasCopy(contract.TrustKey(n)) {
			continue
		}
		data, err := store.TrustDocument(ctx, s.Store, n)
		if err != nil {
			return err
		}
		set, err := trust.Accepted(data)
		if err != nil || set.Number != n || set.Document.Deployment != s.Trust.Document.Deployment {
			continue
		}
		if err := s.Home.KeepCopy(contract.TrustKey(n), data); err != nil {
			return err
		}
	}
	return nil
}
