package verb

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/userfile"
	"sluice/internal/trust"
)

// maxCommand is the most bytes of a bundle that the command takes its successor from.
const maxCommand = 256 << 20

// Successor returns the release of Sluice that is promoted for boxes now, if this version was before. There is none if
// a key may sign that and nothing else: its owner decides what boxes run, but not what operators do.
func Successor(ctx context.Context, s *repo.Snapshot, own contract.Version,
	ch contract.Channel) (contract.Release, bool) {
	t := contract.Target{Component: layout.Pipeline, Channel: ch}
	p, err := s.Head(ctx, t)
	if err == nil {
		err = trust.Expired(t, p.Payload.ExpiresAt, contract.At(s.Now()))
	}
	r := p.Payload.Current
	_, here := r.For(contract.Here())
	return r, err == nil && len(s.Trust.Document.Payload.Only[t]) == 0 && here && r.Version != own &&
		slices.ContainsFunc(p.Payload.History, func(old contract.Release) bool { return old.Version == own })
}

// ReplaceCommand puts the command of a release of Sluice in the place of the file at path.
func ReplaceCommand(ctx context.Context, s *repo.Snapshot, r contract.Release, path string) error {
	dir, err := os.MkdirTemp("", "sluice-command-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := s.Unpack(ctx, layout.Pipeline, r, maxCommand, dir); err != nil {
		return err
	}
	command, err := os.ReadFile(filepath.Join(dir, "bin", "sluice"))
	if err != nil {
		return err
	}
	return userfile.Disk.WriteFile(path, command, 0o755)
}
