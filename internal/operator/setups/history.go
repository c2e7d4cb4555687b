package setups

import (
	"context"
	"os"
	"path/filepath"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/status"
)

// Changes returns what each change of component box has changed, by its index; nothing of one whose releases
// can't be read, or for which nothing vouches any more.
func Changes(ctx context.Context, snapshot *repo.Snapshot, changes []status.Change) map[int][]string {
	out := map[int][]string{}
	setups := map[contract.Target]map[string]contract.Setup{}
	for i, c := range changes {
		t := contract.Target{Component: c.Component, Channel: c.Channel}
		if c.Component != layout.Box {
			continue
		}
		if setups[t] == nil {
			setups[t] = map[string]contract.Setup{"": {}}
			head, _ := snapshot.Head(ctx, t) // History has told what is wrong with it
			for _, r := range repo.ReleasesOf(&head.Pointer) {
				if s, _, err := snapshot.SetupOf(ctx, r); err == nil {
					setups[t][string(r.Version)] = s
				}
			}
		}
		for _, version := range []string{c.From, c.To} {
			if _, read := setups[t][version]; !read {
				setups[t][version] = formerSetup(ctx, snapshot, t, contract.Version(version))
			}
		}
		before := setups[t][c.From]
		after := setups[t][c.To]
		if before != nil && after != nil {
			out[i] = Differences(before, after)
		}
	}
	return out
}

// formerSetup reads a setup that the pointer does not name any more, such as one that was rolled back. It returns nil
// unless this machine has seen it signed: write access to the store is enough to put other bytes there.
func formerSetup(ctx context.Context, s *repo.Snapshot, t contract.Target, v contract.Version) contract.Setup {
	signed, seen := s.Home.SignedManifest(t, contract.Any, v)
	if !seen {
		return nil
	}
	name := repo.AssetName(layout.Box, v, contract.Any)
	object, err := s.Store.Get(ctx, contract.BootstrapKey(layout.Box, v, name), contract.MaxSetupRelease, "")
	if err != nil {
		return nil
	}
	dir, err := os.MkdirTemp("", "sluice-setup-")
	if err != nil {
		return nil
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, object.Data, 0o600); err != nil {
		return nil
	}
	plan, err := repo.ReadBundles([]string{file}, s.Now())
	if err != nil || plan.Release.Artifacts[contract.Any].ManifestSHA256 != signed {
		return nil
	}
	setup, _, _ := s.SetupOf(ctx, plan.Release)
	return setup
}
