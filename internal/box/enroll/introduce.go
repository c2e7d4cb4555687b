package enroll

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"sluice/internal/box/fetch"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// A pair is the seeds of a box's two keys: of the one that signs heartbeats, and of the one for
// secrets.
type pair [2][]byte

// introduce makes this box's keys, and publishes them once, signed with the deployment's
// enrolment key. From then on, nobody else can report under its name: its heartbeats count
// only with its own signature.
//
// A box gets new keys if its name is new, since the old ones may be those of the machine that it was
// copied from, and if it was forgotten, since forgotten keys never count again. They lie beside the
// old ones until the store has them, so that a box which is cut here goes on as one of the two. In
// any other case it publishes the keys that it has: whoever deletes them in the store must not take
// them from the box, and with them the secrets that it can read.
func (e *Enroller) introduce(ctx context.Context, s store.Store, label contract.Label) error {
	theirs, err := e.introduced(ctx, s, label)
	if err != nil {
		return err
	}
	own, err := e.pair("", false)
	if err != nil {
		return err
	}
	if theirs != nil && theirs.Equal(own.public()) {
		e.tell(label, own.public())
		return nil
	}
	if theirs == nil && e.Ticket != nil {
		return outcome.Config("the operator has forgotten box %s. Run 'sluice leave', and ask for a new invitation", label)
	}
	if theirs == nil {
		if err := e.checkEnrolmentKey(ctx, s); err != nil {
			return err
		}
		if keeps, err := e.keeps(ctx, s, label, own.public()); err != nil {
			return err
		} else if keeps {
			return e.publish(ctx, s, label, own.public())
		}
	}
	next, err := e.pair(nextKey, theirs == nil)
	if err != nil {
		return err
	}
	if theirs != nil && !theirs.Equal(next.public()) {
		return errTaken(label)
	}
	if theirs != nil {
		e.tell(label, next.public())
	} else if err := e.publish(ctx, s, label, next.public()); err != nil {
		return err
	}
	if e.Ticket == nil { // else the invitation is used, and the next try needs the keys in the store
		e.newcomer = &newcomer{s, label} // only now: until here the name may be another box's
	}
	for _, path := range e.keyFiles() {
		if err := e.Disk.Rename(path+nextKey, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// keeps reports whether this box goes on with its keys, although the store does not have them.
func (e *Enroller) keeps(ctx context.Context, s store.Store, label contract.Label, own contract.BoxKeys) (bool, error) {
	had, err := config.LoadBox(e.Root)
	if err != nil || had.Label != string(label) || own.Equal(contract.BoxKeys{}) {
		return false, err
	}
	object, err := s.Get(ctx, contract.BoxesKey, contract.MaxBoxes, "")
	if store.IsNotExist(err) || errors.Is(err, store.ErrDenied) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	set, err := e.walkTrust(ctx, s, nil)
	if err != nil {
		return false, err
	}
	list, err := set.Boxes(object.Data)
	if err != nil { // it says nothing, and the operator is told so
		return true, nil
	}
	_, forgotten := list.Payload.Forgotten[own.Digest()]
	return !forgotten, nil
}

func errTaken(label contract.Label) error {
	return outcome.Config("there is a box %q already, with other keys. Choose another name with -label. If this machine "+
		"takes its place, let the operator run 'sluice forget %[1]s' first", label)
}

// publish tells the store the keys of this box.
func (e *Enroller) publish(ctx context.Context, s store.Store, label contract.Label, keys contract.BoxKeys) error {
	e.tell(label, keys)
	signed := trust.SignEnrolment(e.Deployment.Enrolment, e.first.Document.Deployment, label, keys,
		contract.At(time.Now()))
	_, err := store.PutBytes(ctx, s, contract.EnrolmentKey(label), signed, store.Condition{})
	if err != nil && !errors.Is(err, store.ErrConflict) { // a door writes them once
		return fmt.Errorf("publishing this box's keys to the store: %w", err)
	}
	// Two machines may have done this at once.
	theirs, err := e.introduced(ctx, s, label)
	switch {
	case err != nil:
		return err
	case theirs == nil:
		return outcome.Config("this box can't read the keys that it has written to the store: let it read %q",
			contract.EnrolmentKey(label))
	case !theirs.Equal(keys):
		return errTaken(label)
	}
	return nil
}

func (e *Enroller) tell(label contract.Label, keys contract.BoxKeys) {
	e.Log.Info("the operator will know this box by its key", "label", label, "key", keys.Fingerprint())
}

// introduced returns the keys that the store has of a box; nil if it has none.
func (e *Enroller) introduced(ctx context.Context, s store.Store, label contract.Label) (*contract.BoxKeys, error) {
	object, err := s.Get(ctx, contract.EnrolmentKey(label), contract.MaxEnvelope, "")
	if store.IsNotExist(err) || errors.Is(err, store.ErrDenied) { // some servers deny what is not there
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	envelope, err := contract.Spoken.DecodeEnvelope(object.Data)
	if err != nil {
		return nil, err
	}
	said, err := contract.Spoken.DecodeEnrolment(envelope.Payload)
	return &said.Payload.BoxKeys, err
}

// nextKey ends the names of keys that the store may not have yet.
const nextKey = ".next"

func (e *Enroller) keyFiles() [2]string {
	return [2]string{e.Root.Join(keyPaths[0]), e.Root.Join(keyPaths[1])}
}

// pair reads keys of this box, and makes those that are missing if it is told to. One that is not
// among the next may have its own name already: then a run was cut after the store had them.
func (e *Enroller) pair(suffix string, fresh bool) (p pair, err error) {
	for i, path := range e.keyFiles() {
		if p[i], err = fetch.ReadSeed(path + suffix); !errors.Is(err, fs.ErrNotExist) {
			if err != nil {
				return p, err
			}
			continue
		}
		if !fresh {
			if p[i], err = fetch.ReadSeed(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return p, err
			}
			continue
		}
		p[i] = make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(p[i]) // never fails
		if err := e.Disk.WriteFile(path+suffix, p[i], 0o600); err != nil {
			return p, err
		}
	}
	return p, nil
}

// public returns the public halves; the zero value if a key is missing.
func (p pair) public() contract.BoxKeys {
	if len(p[0]) == 0 || len(p[1]) == 0 {
		return contract.BoxKeys{}
	}
	private, err := ecdh.X25519().NewPrivateKey(p[1])
	if err != nil { // of any 32 bytes there is one
		panic(err)
	}
	return contract.BoxKeys{Heartbeat: ed25519.NewKeyFromSeed(p[0]).Public().(ed25519.PublicKey),
		Secrets: private.PublicKey().Bytes()}
}
