package main

import (
	"context"
	"crypto/ed25519"
	"path/filepath"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
	"sluice/internal/store"
)

// A stopping store is one during whose listing somebody stops the command.
type stopping struct {
	store.Store
	stop context.CancelFunc
}

func (s stopping) Entries(ctx context.Context, _ string, _ func(store.Entry)) error {
	s.stop()
	return ctx.Err()
}

// A watch ends well whenever it is stopped: a service manager would otherwise say that it failed.
func TestAWatchCanBeStoppedDuringALook(t *testing.T) {
	url := "file://" + t.TempDir()
	s, err := store.Open(url)
	if err != nil {
		t.Fatal(err)
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	spare, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "home")
	home, err := verb.CreateDeployment(t.Context(), s, dir, contract.Deployment{Schema: contract.One, Store: url,
		Components: map[contract.Component]contract.Channel{"sluice": "stable"}}, nil, key, spare, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	f := &statusFlags{html: t.TempDir(), watch: true}
	for name, watch := range map[string]func(context.Context, *repo.Repo, verb.Status) error{
		"the table": f.follow, "-html": f.publish,
		"-notify": func(ctx context.Context, r *repo.Repo, _ verb.Status) error {
			survey := func(ctx context.Context) (status.Survey, error) {
				snapshot, err := r.Snapshot(ctx)
				return verb.Survey(ctx, snapshot), err
			}
			return (&monitor{monitorFlags: monitorFlags{command: "false"}}).run(ctx, survey, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			if err := watch(ctx, repo.NewRepo(home, stopping{s, stop}), verb.Status{}); err != nil {
				t.Error(err)
			}
			if ctx.Err() == nil {
				t.Error("nobody has looked")
			}
		})
	}
}
