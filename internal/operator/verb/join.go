package verb

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"path/filepath"

	"sluice/internal/contract"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Join makes the home of a deployment that was begun on another machine. A home that is there gets the file's enrolment
// key, if that has replaced its own. It does not change the store.
type Join struct {
	Deployment contract.Deployment
	Name       string // that it gets on this machine; "": profile.DefaultName
	KeyFile    string // "": a new key in the home
}

// A JoinResult says with which key this machine works, and who may sign.
type JoinResult struct {
	KeyFile string
	KeyID   string
	Trust   contract.Trust

	Replaced bool // the enrolment key of the file was replaced
}

// Trusted reports whether the trust document has this machine's key.
func (r JoinResult) Trusted() bool { return r.Trust.Payload.Keys[r.KeyID] != nil }

// Check returns an error if this machine has the deployment already, or another one of that name.
func (j Join) Check() error {
	homes, err := profile.HomesFor(j.Deployment)
	if err != nil {
		return err
	}
	if len(homes) > 0 && j.Name == "" {
		return outcome.Usage("this machine works with this deployment already: see %q", homes[0].Dir)
	}
	_, err = j.dir()
	return err
}

// HomeWithOtherKey returns the home that the request means, if that has another enrolment key than the file; else nil.
func (j Join) HomeWithOtherKey() (*profile.Home, error) {
	homes, err := profile.HomesFor(j.Deployment)
	for _, h := range homes {
		meant := j.Name == "" || j.Name == filepath.Base(h.Dir)
		if meant && !bytes.Equal(h.Deployment.Enrolment, j.Deployment.Enrolment) {
			return h, nil
		}
	}
	return nil, err
}

// TakeEnrolment gives a home the enrolment key of the file. Nothing else of the file is believed: the home follows the
// store's trust documents from its own, and the newest must name the key.
func (j Join) TakeEnrolment(ctx context.Context, h *profile.Home, s store.Store) (JoinResult, error) {
	snapshot, err := repo.Open(ctx, h, s)
	if err != nil {
		return JoinResult{}, err
	}
	result := JoinResult{KeyFile: h.Settings["key"], Trust: snapshot.Trust.Document}
	if key, err := keyfile.ReadPrivate(result.KeyFile); err == nil { // a machine that only watches needs none
		result.KeyID = trust.KeyID(key.Public().(ed25519.PublicKey))
	}
	return result, h.TakeEnrolment(j.Deployment.Enrolment)
}

func (j Join) dir() (string, error) { return profile.NewHomeOf(cmp.Or(j.Name, profile.DefaultName)) }

// Commit makes the home, if the store has the deployment.
func (j Join) Commit(ctx context.Context, s store.Store) (JoinResult, error) {
	dir, err := j.dir()
	if err != nil {
		return JoinResult{}, err
	}
	// Before anything is remembered, and by the file alone.
	if _, err := repo.Open(ctx, &profile.Home{Deployment: j.Deployment}, s); err != nil {
		return JoinResult{}, err
	}
	keyFile, key, err := signingKey(dir, j.KeyFile)
	if err != nil {
		return JoinResult{}, err
	}
	home, err := profile.NewHome(dir, j.Deployment, homeSettings(s, keyFile))
	if err != nil {
		return JoinResult{}, err
	}
	snapshot, err := repo.Open(ctx, home, s)
	if err != nil {
		return JoinResult{}, err
	}
	snapshot.KeepCopies(ctx)
	return JoinResult{KeyFile: keyFile, KeyID: trust.KeyID(key.Public().(ed25519.PublicKey)),
		Trust: snapshot.Trust.Document, Replaced: !snapshot.Trust.Enrols(j.Deployment.Enrolment)}, nil
}
