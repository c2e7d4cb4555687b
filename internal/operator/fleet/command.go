package fleet

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// unpack unpacks a release into an empty folder, if the store has what was signed. limit is in bytes.
func (o *Operator) unpack(ctx context.Context, c contract.Component, r contract.Release, limit int64,
	dir string) error {
	a, _ := r.For(contract.Here())
	object, err := o.Store.Get(ctx, a.Key, limit, "")
	if err == nil && contract.Sum(object.Data) != a.SHA256 {
		err = outcome.Refuse(reason.DigestMismatch, "%q of %s is not what was signed: find out who writes there", a.Key,
			o.Store)
	}
	if err == nil {
		_, err = bundle.Unpack(&durable.Disk{}, bytes.NewReader(object.Data), dir, a, c, r.Version)
	}
	return err
}

// maxCommand is the most bytes of a bundle that the command takes its successor from.
const maxCommand = 256 << 20

// Successor returns the release of Sluice that is promoted for boxes now, if this version was before. There is none if
// a key may sign that and nothing else: its owner decides what boxes run, but not what operators do.
func (o *Operator) Successor(ctx context.Context, own contract.Version, ch contract.Channel) (contract.Release, bool) {
	t := contract.Target{Component: layout.Pipeline, Channel: ch}
	p, err := o.Look(ctx, t)
	if err == nil {
		err = trust.Expired(t, p.Payload.ExpiresAt, contract.At(o.Now()))
	}
	r := p.Payload.Current
	_, here := r.For(contract.Here())
	return r, err == nil && len(o.Trust.Document.Payload.Only[t]) == 0 && here && r.Version != own &&
		slices.ContainsFunc(p.Payload.History, func(old contract.Release) bool { return old.Version == own })
}

// ReplaceCommand puts the command of a release of Sluice in the place of the file at path.
func (o *Operator) ReplaceCommand(ctx context.Context, r contract.Release, path string) error {
	dir, err := os.MkdirTemp("", "sluice-command-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := o.unpack(ctx, layout.Pipeline, r, maxCommand, dir); err != nil {
		return err
	}
	command, err := os.ReadFile(filepath.Join(dir, "bin", "sluice"))
	if err != nil {
		return err
	}
	return unlocked.WriteFile(path, command, 0o755)
}
