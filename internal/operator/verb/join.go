package verb

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Join makes the home of a deployment that was begun on another machine. It does not change the store.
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
}

// Trusted reports whether the trust document has this machine's key.
func (r JoinResult) Trusted() bool { return r.Trust.Payload.Keys[r.KeyID] != nil }

// Check returns an error if this machine has the deployment already, or another one of that name.
func (j Join) Check() error {
	if h, err := profile.HomeWith("", j.Deployment.Enrolment); err == nil && j.Name == "" {
		return outcome.Usage("this machine works with this deployment already: see %q", h.Dir)
	} else if err != nil && !errors.Is(err, profile.ErrUnknown) {
		return err
	}
	_, err := j.dir()
	return err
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
		Trust: snapshot.Trust.Document}, nil
}
