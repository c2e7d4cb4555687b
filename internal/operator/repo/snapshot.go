// Package repo reads and writes the store of a deployment. A Snapshot reads; a Repo signs and writes (swap.go).
// Neither ever speaks to a box.
package repo

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/heartbeats"
	"sluice/internal/operator/profile"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Actor returns the name that the audit gets: user and host.
func Actor() string {
	host, _ := os.Hostname()
	if u, err := user.Current(); err == nil {
		return u.Username + "@" + host
	}
	return host
}

// Signs returns nil if boxes accept a promote that the operator's keys have signed.
func (s *Snapshot) Signs(t contract.Target) error {
	if only := s.Scope.Only; len(only) > 0 && !slices.Contains(only, t) {
		return outOfScope("%s may promote only %s, and not %s", s.Actor, only, t)
	}
	if s.Scope.NoSetups && t.Component == layout.Box {
		return outOfScope("%s may not say what boxes run: that is for owners", s.Actor)
	}
	err := s.Trust.Suffices(t, publicKeys(s.Keys)...)
	if err == nil {
		err = s.Trust.Expired(contract.At(time.Now()))
	}
	var refusal *outcome.Error
	if errors.As(err, &refusal) { // which is for boxes
		err = refusal.Err
	}
	if err != nil {
		return outcome.Config("can't promote: %w. See 'sluice trust show'", err)
	}
	return nil
}

// A ScopeError says that a target is not in the Scope of whoever acts.
type ScopeError string

func (e ScopeError) Error() string { return string(e) }

func outOfScope(format string, args ...any) error {
	return &outcome.ConfigError{Err: ScopeError(fmt.Sprintf(format, args...))}
}

func publicKeys(keys []ed25519.PrivateKey) []ed25519.PublicKey {
	var out []ed25519.PublicKey
	for _, k := range keys {
		out = append(out, k.Public().(ed25519.PublicKey))
	}
	return out
}

// A Repo is the store of a deployment, with what this machine knows of it and who acts on it. It is read through a
// Snapshot.
type Repo struct {
	Store  store.Store
	Home   *profile.Home
	Keys   []ed25519.PrivateKey
	Actor  string // for the audit
	Scope  Scope
	Now    func() time.Time
	Notice func(string) // gets what the operator should know although nothing has failed
	Cache  *heartbeats.Cache
}

// NewRepo returns the repo of a home. It reads nothing yet.
func NewRepo(h *profile.Home, s store.Store, keys ...ed25519.PrivateKey) *Repo {
	return &Repo{Store: s, Home: h, Keys: keys, Actor: Actor(), Now: time.Now, Notice: func(string) {},
		Cache: &heartbeats.Cache{Home: h}}
}

// A Snapshot is one reading of the store, under the trust document that was newest when it began. It reads each
// document once, when it is first asked for, so no answer changes. Whatever loops or waits takes a new one.
//
// Callers don't change what it returns, and don't use it from two goroutines at once.
type Snapshot struct {
	*Repo
	Trust trust.Set

	replacing bool // see Replacing
	*documents
}

// documents are what a snapshot has read.
type documents struct {
	pointers  map[contract.Target]readPointer
	manifests map[contract.Digest]answered[contract.Manifest]
	setups    map[contract.Digest]answered[readSetup]
	roster    *answered[heartbeats.Roster]
	beats     *answered[[]status.Heartbeat]
	acts      *answered[actList]

	invitations invitationsRead
}

// An answered is how a read has ended.
type answered[T any] struct {
	value T
	err   error
}

// once returns what is in a place, which read fills the first time.
func once[T any](place **answered[T], read func() (T, error)) (T, error) {
	if *place == nil {
		value, err := read()
		*place = &answered[T]{value, err}
	}
	return (*place).value, (*place).err
}

// onceFor is once for a document with a digest.
func onceFor[T any](known map[contract.Digest]answered[T], digest contract.Digest, read func() (T, error)) (T, error) {
	if _, there := known[digest]; !there {
		value, err := read()
		known[digest] = answered[T]{value, err}
	}
	return known[digest].value, known[digest].err
}

// Snapshot follows the store's trust documents to the newest. With an error it still returns how far it came: a build
// that is too old for the newest can go on reading.
func (r *Repo) Snapshot(ctx context.Context) (*Snapshot, error) {
	if len(r.Keys) > contract.MaxSignatures {
		return nil, outcome.Usage("%d keys are too many: boxes check %d signatures", len(r.Keys), contract.MaxSignatures)
	}
	set, err := followTrust(ctx, r.Home, r.Store)
	if skew, known := r.Store.Skew(); err == nil && known && skew.Abs() > status.MaxSkew && len(r.Keys) > 0 {
		err = outcome.Config("this machine's clock differs by %s from that of %s: set it, because boxes order promotes "+
			"by time", skew.Abs().Round(time.Second), r.Store)
	}
	return r.Under(set), err
}

// Again returns a new snapshot of the same kind, for a verb that has waited for a person.
func (s *Snapshot) Again(ctx context.Context) (*Snapshot, error) {
	next, err := s.Repo.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	next.replacing = s.replacing
	return next, nil
}

// Under returns a snapshot under a given trust document, such as one that is about to be published.
func (r *Repo) Under(set trust.Set) *Snapshot {
	return &Snapshot{Repo: r, Trust: set, documents: &documents{
		pointers:  map[contract.Target]readPointer{},
		manifests: map[contract.Digest]answered[contract.Manifest]{},
		setups:    map[contract.Digest]answered[readSetup]{},
	}}
}

// WithNotice returns the same repo with another receiver of its notices.
func (r Repo) WithNotice(notice func(string)) *Repo {
	r.Notice = notice
	return &r
}

// Replacing returns a view in which a pointer that is not trusted, or a setup that can't be read, is as good as none.
// A promote then writes over it.
func (s Snapshot) Replacing() *Snapshot {
	s.replacing = true
	return &s
}

// Open returns the first snapshot of a new repo.
func Open(ctx context.Context, h *profile.Home, s store.Store, keys ...ed25519.PrivateKey) (*Snapshot, error) {
	return NewRepo(h, s, keys...).Snapshot(ctx)
}
