package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/userfile"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
)

// An access has the flags with which a verb gets at a deployment. A verb does not change them: with `-deployment all`
// it runs again for the next one.
type access struct {
	set               *flag.FlagSet
	deployment, store string
	keys              list
	yes               bool
}

func newAccess(verb string) *access {
	a := &access{set: flag.NewFlagSet("sluice "+verb, flag.ContinueOnError)}
	a.set.StringVar(&a.deployment, "deployment", "",
		"`name` of a deployment that this machine knows, or its deployment file. Some verbs take all")
	a.set.StringVar(&a.store, "store", "", "`URL` of the store; default: that of the deployment")
	return a
}

// newSigning is newAccess for a verb that signs.
func newSigning(verb string) *access {
	a := newAccess(verb)
	a.set.Var(&a.keys, "key", "`file` of a signing key; repeat it if more than one key must sign")
	return a
}

// newRecording is newAccess for a verb that signs only its entry in the history, and was released without a key.
func newRecording(verb string) *access {
	a := newSigning(verb)
	program.IgnoreVariable(a.set, "key")
	return a
}

// yesFlag adds the flag of a verb that asks before it changes anything.
func (a *access) yesFlag() { a.set.BoolVar(&a.yes, "yes", false, "don't ask") }

// home finds what this machine knows of the deployment.
func (a *access) home(ctx context.Context) (*profile.Home, error) {
	h, err := profile.FindHome(a.deployment, a.store)
	if errors.Is(err, profile.ErrUnknown) && a.store != "" {
		if s, serr := store.Open(a.store); serr == nil {
			err = fmt.Errorf("%w.\n%s: %s", err, s, verb.Claim(ctx, s))
		}
	}
	return h, err
}

// storeURL returns the store of a home, unless -store names another. A deployment file has no settings.
func (a *access) storeURL(h *profile.Home) string {
	return cmp.Or(a.store, h.Settings["store"], h.Deployment.Store)
}

// signingKeys reads the keys of -key, or else that of the home.
func (a *access) signingKeys(h *profile.Home) ([]ed25519.PrivateKey, error) {
	if len(a.keys) == 0 {
		return privateKeys(list{h.Settings["key"]})
	}
	return privateKeys(a.keys)
}

// repo opens the store of the deployment, and reads nothing yet. Through a console, its user acts under their own name.
func (a *access) repo(ctx context.Context) (*repo.Repo, error) {
	h, err := a.home(ctx)
	if err != nil {
		return nil, err
	}
	return a.repoOf(ctx, h)
}

func (a *access) repoOf(ctx context.Context, h *profile.Home) (*repo.Repo, error) {
	s, err := openStore(a.storeURL(h))
	if err != nil {
		return nil, err
	}
	fitGarbage(h)
	r := repo.NewRepo(h, s)
	r.Notice = tellOnce()
	if d := dialogOf(ctx); d != nil {
		r.Notice = d.notice
	}
	r.Cache.Build = program.Version + " " + program.Date
	r.Cache.Background = program.Later.Go
	if user, remote := caller(); remote {
		r.Actor = string(user.Label)
		r.Scope = repo.ScopeOf(user)
	}
	return r, nil
}

// recorder returns the repo in whose history a verb stands that works without a key; nil without a home.
func (a *access) recorder(ctx context.Context, h *profile.Home) *repo.Repo {
	if h == nil {
		return nil
	}
	r, err := a.repoOf(ctx, h)
	switch {
	case err != nil:
	case len(a.keys) == 0 && h.Settings["key"] == "":
		err = errors.New("that takes a signing key: give it with -key")
	default:
		r.Keys, err = a.signingKeys(h)
	}
	if err != nil {
		tell(repo.Unrecorded(err))
		return nil
	}
	return r
}

// open returns a snapshot for a verb that does not sign, and must understand the newest trust document.
func (a *access) open(ctx context.Context) (*repo.Snapshot, error) {
	r, err := a.repo(ctx)
	if err != nil {
		return nil, err
	}
	return firstSnapshot(ctx, r)
}

// openToSign is open with the signing keys.
func (a *access) openToSign(ctx context.Context) (*repo.Snapshot, error) {
	r, err := a.repo(ctx)
	if err != nil {
		return nil, err
	}
	if r.Keys, err = a.signingKeys(r.Home); err != nil {
		return nil, err
	}
	s, err := firstSnapshot(ctx, r)
	if _, remote := caller(); s != nil && !remote && !a.yes { // also if it is too old: then it needs that most
		err = cmp.Or(offerSelfUpdate(ctx, s), err)
	}
	return s, err
}

// openToPromote is openToSign, after the boxes are accepted that have come by invitation. Verbs that take trust away,
// or stop a rollout, don't do that: the box may be the thief's, and they must not wait.
func (a *access) openToPromote(ctx context.Context, onlyPlans bool) (*repo.Snapshot, error) {
	s, err := a.openToSign(ctx)
	if user, remote := caller(); err != nil || onlyPlans || remote && user.Role != contract.RoleOwner {
		return s, err
	}
	if s, err = verb.Admitted(ctx, s); err != nil {
		s.Notice(fmt.Sprintf("warning: invited boxes may have to wait: %s", err))
	}
	return s, nil
}

// read is open for a verb that only shows something.
func (a *access) read(ctx context.Context) (*repo.Snapshot, error) { return readable(a.open(ctx)) }

// readable lets a verb that changes nothing go on with what this build is able to read.
func readable(s *repo.Snapshot, err error) (*repo.Snapshot, error) {
	if contract.IsUpgrade(err) && s != nil {
		s.Notice("needs a newer sluice: " + err.Error())
		return s, nil
	}
	return s, err
}

// slowAfter is how long nobody wonders what a command does.
const slowAfter = 3 * time.Second

func firstSnapshot(ctx context.Context, r *repo.Repo) (*repo.Snapshot, error) {
	slow := time.AfterFunc(slowAfter, func() { program.Status("waiting for %s", r.Store) })
	defer slow.Stop()
	return r.Snapshot(ctx)
}

func privateKeys(files list) ([]ed25519.PrivateKey, error) {
	if len(files) == 0 {
		files = list{""} // ReadPrivate says that none is given
	}
	var keys []ed25519.PrivateKey
	for _, file := range files {
		key, err := keyfile.ReadPrivate(file)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

func openStore(address string) (store.Store, error) {
	if address == "" {
		return nil, outcome.Config("no store given: use -store URL, or set SLUICE_STORE")
	}
	if filepath.IsAbs(address) {
		return nil, outcome.Config("a store has a URL: for this folder, write file://%s", address)
	}
	if !strings.Contains(address, ":") {
		return nil, outcome.Config("-store is no URL: %s", store.Kinds)
	}
	if u, err := url.Parse(address); err == nil && u.Scheme == "file" && filepath.IsAbs(u.Path) &&
		!userfile.Exists(u.Path) {
		return nil, outcome.Config("there is no folder %q for the store: mount it, or make it first", u.Path)
	}
	if strings.HasPrefix(address, "https://") {
		return nil, outcome.Config("%s is a door, which is only for boxes: give the store behind it, with -store URL",
			address)
	}
	return store.Open(address)
}
