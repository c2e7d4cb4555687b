package repo

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/profile"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// keepPointer copies a trusted pointer to the home, and with that of component box its setup. The snapshot has
// remembered the promote already.
func (o *Snapshot) keepPointer(ctx context.Context, p trust.Pointer, signed []byte) error {
	key := contract.PointerKey(p.Component, p.Channel, contract.WrittenMajor)
	artifact, _ := p.Payload.Current.For(contract.Here())
	setupName := profile.SetupCopy(p.Channel, artifact.SHA256)
	var setup []byte
	if p.Component == layout.Box && !o.Home.HasCopy(setupName) {
		// If the store has lost or changed it, the verbs that need the setup say so.
		object, err := o.Store.Get(ctx, artifact.Key, contract.MaxSetupRelease, "")
		if err == nil && contract.Sum(object.Data) == artifact.SHA256 {
			setup = object.Data
		}
	}
	if kept, _ := o.Home.Copy(key); setup == nil && bytes.Equal(kept, signed) {
		return nil
	}
	release, err := o.Home.Lock(ctx)
	if err != nil {
		return err
	}
	defer release()
	last, err := o.LastPromote(p.Target())
	if err != nil || last.After(p.PromotedAt.Time) { // another command was faster
		return err
	}
	if setup == nil {
		return o.Home.KeepCopy(key, signed)
	}
	// In this order, the home has the setup of its pointer after a crash at any point.
	if err := o.Home.KeepCopy(setupName, setup); err != nil {
		return err
	}
	if err := o.Home.KeepCopy(key, signed); err != nil {
		return err
	}
	return o.Home.DropOtherSetups(p.Channel, artifact.SHA256)
}

// KeepCopies copies to the home what a restore needs, and what reading pointers and heartbeats does not bring there:
// the tokens of the door, and the trust documents from before this machine joined. It only warns if it can't.
func (o *Snapshot) KeepCopies(ctx context.Context) {
	if o.Home.Dir != "" {
		o.warnOfCopy(errors.Join(o.keepTokens(ctx), o.keepEarlyTrust(ctx)))
	}
}

func (o *Snapshot) warnOfCopy(err error) {
	if err != nil {
		o.Notice(fmt.Sprintf("warning: this machine can't keep all that 'sluice init -restore' would need: %s", err))
	}
}

func (o *Snapshot) keepTokens(ctx context.Context) error {
	tokens, etag, err := token.Read(ctx, o.Store, "")
	if errors.Is(err, store.ErrDenied) { // not every operator looks after the door
		return nil
	}
	if err != nil || etag == "" {
		return err
	}
	return o.Home.KeepCopy(token.Key, tokens.Encode())
}

// keepEarlyTrust keeps documents apart from those that the home has accepted: nothing proves an earlier document by a
// later one. They are for boxes that are behind, which check them.
func (o *Snapshot) keepEarlyTrust(ctx context.Context) error {
	for n := 1; n < o.Trust.Number; n++ {
		if _, _, err := o.Home.TrustDocument(n); err == nil || o.Home.HasCopy(contract.TrustKey(n)) {
			continue
		}
		data, err := store.TrustDocument(ctx, o.Store, n)
		if err != nil {
			return err
		}
		set, err := trust.Accepted(data)
		if err != nil || set.Number != n || set.Document.Deployment != o.Trust.Document.Deployment {
			continue
		}
		if err := o.Home.KeepCopy(contract.TrustKey(n), data); err != nil {
			return err
		}
	}
	return nil
}
