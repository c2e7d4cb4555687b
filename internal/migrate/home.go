package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// A migration leaves one of these files in the home that it makes, with the URLs of both stores. Only the same
// migration writes a home anew, and only while that says "migrating" and the new store holds no deployment.
const (
	migratingFile = "migrating"
	migratedFile  = "migrated"
)

// A newHome is where this machine will keep the migrated deployment.
type newHome struct {
	dir     string
	stores  []byte // what its marker says of this migration
	resumed bool   // an interrupted run of this migration has begun to write the new store
}

func homeOf(m Migration) (newHome, error) {
	dir, err := profile.HomeOf(m.Name)
	return newHome{dir: dir, stores: []byte(m.From.String() + "\n" + m.To.String() + "\n")}, err
}

// marker reports whether the home has a marker, and whether it is that of this migration.
func (h newHome) marker(name string) (exists, ours bool, _ error) {
	data, err := durable.ReadFile(filepath.Join(h.dir, name), contract.MaxRecord)
	if errors.Is(err, fs.ErrNotExist) {
		return false, false, nil
	}
	return true, bytes.Equal(data, h.stores), err
}

// findHome returns the home that a migration may write.
func findHome(m Migration) (newHome, error) {
	home, err := homeOf(m)
	if err != nil {
		return home, err
	}
	interrupted, ours, err := home.marker(migratingFile)
	home.resumed = ours
	if err != nil || ours {
		return home, err
	}
	if _, err = profile.NewHomeOf(m.Name); err != nil && (interrupted || exists(filepath.Join(home.dir, migratedFile))) {
		err = fmt.Errorf("%w. It is of a migration between other stores. If that was a mistake, and no box is enrolled in "+
			"it, remove %q", err, home.dir)
	}
	return home, err
}

// Interrupted reports whether the migration that makes a home has not ended.
func Interrupted(home *profile.Home) bool {
	return home.Dir != "" && exists(filepath.Join(home.Dir, migratingFile))
}

// checkStore returns an error if the new store has anything that this migration did not write.
func (h newHome) checkStore(ctx context.Context, s store.Store) error {
	prefixes := []string{contract.TrustPrefix}
	if !h.resumed {
		prefixes = append(prefixes, contract.PointersPrefix, contract.BundlesPrefix)
	}
	for _, prefix := range prefixes {
		keys, err := s.List(ctx, prefix)
		if err != nil {
			return err
		}
		if len(keys) > 0 {
			return outcome.Config("%s is not empty: it has %q. Nothing was written. Give -to an empty folder, bucket or "+
				"prefix: the old store stays as it is, for the boxes that still read it", s, keys[0])
		}
	}
	return nil
}

// Committed returns the home if this migration has written the new store already, and nil if it has not. It ends a
// run that was interrupted after that.
func (m Migration) Committed(ctx context.Context) (*profile.Home, error) {
	place, err := homeOf(m)
	if err != nil {
		return nil, err
	}
	_, migrating, err := place.marker(migratingFile)
	if err != nil {
		return nil, err
	}
	_, migrated, err := place.marker(migratedFile)
	if err != nil || !migrating && !migrated {
		return nil, err
	}
	home, err := profile.FindHome(m.Name, "")
	if errors.Is(err, profile.ErrUnknown) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	_, err = repo.Open(ctx, home, m.To)
	switch {
	case errors.Is(err, repo.ErrNoDeployment) && migrating:
		return nil, nil
	case err != nil:
		return nil, err
	case migrating:
		return home, place.finish(ctx, home, m)
	}
	return home, nil
}

// finish does what follows the commit. It may be repeated.
func (h newHome) finish(ctx context.Context, home *profile.Home, m Migration) error {
	if err := repo.BumpSerial(ctx, m.To, m.Now); err != nil {
		return err
	}
	// It reads the new store as any verb would, and remembers its promotes.
	if err := verb.Renew(ctx, m.To, home, home.Deployment); err != nil {
		return err
	}
	return (&durable.Disk{}).Rename(filepath.Join(h.dir, migratingFile), filepath.Join(h.dir, migratedFile))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
