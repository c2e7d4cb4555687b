package repo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// followTrust follows the store's trust documents from the newest that this machine has accepted. Even with an error it
// returns how far it came.
func followTrust(ctx context.Context, h *profile.Home, s store.Store) (trust.Set, error) {
	set, own, err := h.NewestTrust()
	if err != nil {
		return set, err
	}
	var keys []string
	var listed error
	var list sync.WaitGroup // every verb waits for this
	list.Go(func() { keys, listed = s.List(ctx, contract.TrustPrefix) })
	err = compareTrust(ctx, h, s, set, own)
	list.Wait()
	if err != nil {
		return set, explainLostTrust(ctx, s, keys, set.Number, h.Dir != "", err)
	}
	if listed != nil {
		return set, listed
	}
	get := func(n int) ([]byte, error) {
		if !slices.Contains(keys, contract.TrustKey(n)) {
			return nil, fs.ErrNotExist
		}
		return store.TrustDocument(ctx, s, n)
	}
	for { // one Walk follows at most trust.MaxSteps documents
		begun := set.Number
		if set, err = set.Walk(get, h.AcceptTrust); err != nil {
			return set, explainLostTrust(ctx, s, keys, set.Number+1, false, explainUntrusted(s, set.Number+1, err))
		}
		if set.Number-begun < trust.MaxSteps {
			return set, checkNoGap(ctx, h, s, set, keys)
		}
	}
}

// compareTrust returns an error if the store does not have the trust document that is in force here.
func compareTrust(ctx context.Context, h *profile.Home, s store.Store, set trust.Set, own []byte) error {
	howToRestore := h.HowToRestoreTrust(set.Number)
	refuse := func(code reason.Code, format string, args ...any) error {
		if other := claimedDeployment(ctx, s, set); other != "" {
			return outcome.Refuse(reason.WrongDeployment, "%s says that it is of deployment %s, not of %s. Nothing was "+
				"signed. Check -store and SLUICE_STORE. If the store is right, YOUR STORE MAY BE COMPROMISED: find out who",
				s, other, set.Document.Deployment)
		}
		return outcome.Refuse(code, format, args...)
	}
	theirs, err := store.TrustDocument(ctx, s, set.Number)
	if store.IsNotExist(err) {
		if keys, err := s.List(ctx, contract.TrustPrefix); err != nil || len(keys) == 0 {
			return errors.Join(err, &outcome.ConfigError{Err: fmt.Errorf("%s %w", s, ErrNoDeployment)})
		}
		return refuse(reason.Replay,
			"%s does not have trust document %d, which is trusted here: YOUR STORE MAY BE COMPROMISED, or somebody has "+
				"put an old copy of it back. Nothing was signed. Find out who may write to the store. %s", s, set.Number,
			howToRestore)
	}
	if err != nil {
		return err
	}
	e, err := contract.Spoken.DecodeEnvelope(theirs)
	mine, merr := contract.Spoken.DecodeEnvelope(own)
	if err == nil && merr == nil && bytes.Equal(e.Payload, mine.Payload) { // the signatures may differ
		return nil
	}
	return refuse(reason.BadSignature, "trust document %d of %s is not the one trusted here. Is it the "+
		"store of another deployment? If not, YOUR STORE MAY BE COMPROMISED. Nothing was signed, and boxes refuse what "+
		"they sign. Change who may write there. %s", set.Number, s, howToRestore)
}

// claimedDeployment returns the deployment that a store says it has, if it is another one. Nothing of
// that is proven.
func claimedDeployment(ctx context.Context, s store.Store, set trust.Set) contract.DeploymentID {
	data, err := store.TrustDocument(ctx, s, 1)
	if err != nil {
		return ""
	}
	first, err := trust.First(data)
	if err != nil || first.Document.Deployment == set.Document.Deployment {
		return ""
	}
	return first.Document.Deployment
}

// explainUntrusted adds to the refusal of a store's next trust document what it means to the operator.
func explainUntrusted(s store.Store, n int, err error) error {
	if !outcome.IsRefused(err) {
		return err
	}
	return fmt.Errorf("%w. YOUR STORE MAY BE COMPROMISED. Nothing was signed, and boxes refuse that document, too. "+
		"Change who may write there, then remove %s of %s", err, contract.TrustKey(n), s)
}

// ErrNoDeployment says that a store has no trust document: nobody has run `sluice init` on
// it, or it is not the store but, say, the folder that it is mounted on.
var ErrNoDeployment = errors.New("holds no deployment: check that this is the right store, and that it is mounted. " +
	"If its content is lost, 'sluice init -restore' restores it")

// checkNoGap returns an error if a trust document is missing before the store's last one. keys are those of all.
func checkNoGap(ctx context.Context, h *profile.Home, s store.Store, set trust.Set, keys []string) error {
	last := 0
	for _, key := range keys {
		if n, ok := contract.ParseTrustKey(key); ok {
			last = max(last, n)
		}
	}
	for n := 1; n < last; n++ {
		if n > set.Number && !signedByTrustedKey(ctx, s, set, last) {
			return outcome.Refuse(reason.BadSignature,
				"%s of %s is not signed by a trusted key: YOUR STORE MAY BE "+
					"COMPROMISED. Change who may write there, then remove it", contract.TrustKey(last), s)
		}
		if !slices.Contains(keys, contract.TrustKey(n)) {
			return outcome.Config("trust document %d is missing in %s, but %d is there: boxes can't get from one to "+
				"the other. %s", n, s, last, h.HowToRestoreTrust(n))
		}
	}
	return nil
}

// signedByTrustedKey reports whether a trusted key has signed a later trust document. It can't be verified yet, because
// one before it is missing. An older one may lie there under another name.
func signedByTrustedKey(ctx context.Context, s store.Store, set trust.Set, n int) bool {
	data, err := store.TrustDocument(ctx, s, n)
	if err != nil || !set.Signed(data) {
		return false
	}
	found, err := trust.Accepted(data)
	return err != nil || found.Number == n // this build may be too old to read it
}
