package main

import (
	"context"
	"crypto/ed25519"
	"path/filepath"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/program"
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
	t.Cleanup(program.Later.Wait) // it writes there
	home, err := fleet.Init(t.Context(), s, dir, contract.Deployment{Schema: contract.One, Store: url,
		Components: map[contract.Component]contract.Channel{"sluice": "stable"}}, nil, key, spare, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for name, watch := range map[string]func(*looking, context.Context, *fleet.Operator) error{
		"the table": (*looking).follow, "-html": (*looking).publish,
		"-notify": func(_ *looking, ctx context.Context, op *fleet.Operator) error {
			survey := func(ctx context.Context) (fleet.Survey, error) { return op.Survey(ctx), nil }
			return (&monitor{command: "false"}).run(ctx, survey, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			op, err := fleet.Open(ctx, home, stopping{s, stop})
			if err != nil {
				t.Fatal(err)
			}
			if err := watch(&looking{html: t.TempDir(), watch: true, now: time.Now}, ctx, op); err != nil {
				t.Error(err)
			}
			if ctx.Err() == nil {
				t.Error("nobody has looked")
			}
		})
	}
}
