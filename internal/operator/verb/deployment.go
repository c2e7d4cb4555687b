package verb

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// CreateDeployment makes the home of a new deployment at dir, and writes the first trust document to
// the store. key signs everything from day to day. recovery only signs trust documents, and
// is kept where nobody can steal or lose it together with key.
func CreateDeployment(ctx context.Context, s store.Store, dir string, d contract.Deployment, settings map[string]string,
	key ed25519.PrivateKey, recovery ed25519.PublicKey, now time.Time) (*profile.Home, error) {
	if recovery.Equal(key.Public()) {
		return nil, outcome.Usage("the recovery key must be another than the one for every day")
	}
	d.Enrolment = make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(d.Enrolment) // never fails
	doc := trust.NewDocument(contract.At(now), key.Public().(ed25519.PublicKey))
	doc.Deployment = doc.Deployment.WithWaves()
	p := &doc.Payload
	name := func(l contract.Ladder, pub ed25519.PublicKey) {
		f := p.Families[l]
		id := trust.KeyID(pub)
		p.Keys[id] = pub
		p.Families[l] = contract.Family{Keys: append(f.Keys[:len(f.Keys):len(f.Keys)], id), Threshold: 1}
	}
	name(contract.TrustLadder, recovery)
	name(contract.EnrolmentLadder, trust.EnrolmentPublic(d.Enrolment))
	d.Trust = trust.Sign(contract.TrustLadder, doc.Encode(), key)
	h, err := profile.NewHome(dir, d, settings)
	if err != nil {
		return nil, err
	}
	err = writeFirstTrust(ctx, h, s, now)
	if errors.Is(err, profile.ErrUnknown) { // another init was faster. The keys stay
		err = errors.Join(err, os.Remove(h.File()))
	}
	return h, err
}

// Unprepared returns an error if a store already holds a deployment.
func Unprepared(ctx context.Context, s store.Store) error {
	data, err := store.TrustDocument(ctx, s, 1)
	switch {
	case store.IsNotExist(err):
		return nil
	case err != nil:
		return err
	}
	return errHoldsDeployment(s, data)
}

// writeFirstTrust writes the first trust document.
func writeFirstTrust(ctx context.Context, h *profile.Home, s store.Store, now time.Time) error {
	data := h.Deployment.Trust.Encode()
	if _, err := store.PutBytes(ctx, s, contract.TrustKey(1), data, store.Condition{IfNone: true}); err != nil {
		there, rerr := store.TrustDocument(ctx, s, 1)
		switch {
		case rerr != nil:
			return errors.Join(err, rerr)
		case string(there) != string(data): // otherwise only the answer was lost
			return errHoldsDeployment(s, there)
		}
	}
	return repo.BumpSerial(ctx, s, now)
}

func errHoldsDeployment(s store.Store, first []byte) error {
	return outcome.Config("%s already holds a deployment, and %w.\n%s", s, profile.ErrUnknown, claim(first))
}

// claim says what a store claims about its deployment. Nothing of it is proven.
func claim(first []byte) string {
	set, err := trust.First(first)
	if err != nil {
		return "Its first trust document is not valid"
	}
	return fmt.Sprintf("It claims to be %s, with the fingerprint %s", set.Document.Deployment,
		rotate.Fingerprint(set.Document))
}

// Claim says what a store claims about itself, to a machine that does not know its deployment.
func Claim(ctx context.Context, s store.Store) string {
	data, err := store.TrustDocument(ctx, s, 1)
	if err != nil {
		return err.Error()
	}
	return claim(data)
}

// Renew brings the home's deployment file up to date, for the boxes that are enrolled from
// now on: with the newest trust document, and the promotes that were seen. If an earlier
// `sluice init` was interrupted, it ends it.
func Renew(ctx context.Context, s store.Store, h *profile.Home, d contract.Deployment) error {
	snapshot, err := repo.Open(ctx, h, s)
	if errors.Is(err, repo.ErrNoDeployment) {
		seen, terr := h.Targets()
		set, _, aerr := h.NewestTrust()
		if set.Number > 1 || len(seen) > 0 || terr != nil || aerr != nil { // it had been in use
			return errors.Join(err, terr, aerr)
		}
		if err = writeFirstTrust(ctx, h, s, time.Now()); err == nil {
			snapshot, err = repo.Open(ctx, h, s)
		}
	}
	if err != nil {
		return err
	}
	_, newest, err := h.NewestTrust()
	if err != nil {
		return err
	}
	switch seed, err := h.EnrolmentSeed(snapshot.Trust); {
	case err == nil: // it is a new one if 'sluice trust publish' was interrupted
		d.Enrolment = seed
	case !errors.Is(err, profile.ErrEnrolmentReplaced): // such a file still serves for all else
		return err
	}
	if d.Trust, err = contract.Spoken.DecodeEnvelope(newest); err != nil {
		return err
	}
	if d.Floors, err = snapshot.Floors(ctx, contract.At(time.Now())); err != nil {
		return err
	}
	// The verbs that need the boxes or the acts say why they can't be read. Here they are read for the home's copies.
	_, _ = snapshot.TrustedHeartbeats(ctx)
	_, _ = snapshot.Acts(ctx)
	snapshot.KeepCopies(ctx)
	return h.Save(d)
}

// homeSettings are those with which a home begins.
func homeSettings(s store.Store, keyFile string) map[string]string {
	return map[string]string{"store": s.String(), "key": keyFile}
}

// signingKey returns the key of a new home at dir, and its absolute path. If no file is given, it makes operator.key in
// the home, or takes the one that an interrupted run has made.
func signingKey(dir, given string) (file string, key ed25519.PrivateKey, err error) {
	if err := keyfile.KeepOutOfGit(dir); err != nil {
		return "", nil, err
	}
	if given != "" {
		if file, err = filepath.Abs(given); err == nil {
			key, err = keyfile.ReadPrivate(file)
		}
		return file, key, err
	}
	stem := filepath.Join(dir, "operator")
	if !userfile.Exists(stem + ".key") {
		if _, err := keyfile.Generate(stem); err != nil {
			return "", nil, err
		}
	}
	if key, err = keyfile.ReadPrivate(stem + ".key"); err == nil && !userfile.Exists(stem+".pub") {
		err = keyfile.WritePublic(stem+".pub", key)
	}
	return stem + ".key", key, err
}
