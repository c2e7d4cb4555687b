package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/secret"
)

// The secrets of a build are files that only root can read, beside the file with its values. The
// release of component box has them encrypted.

// CheckSecrets returns an error if this box can't read a secret that an environment file names.
func CheckSecrets(s record.State, environment []byte) error {
	_, secrets := contract.ReadEnvironment(environment)
	for name, id := range secrets {
		if missing(s, contract.Sum(environment), name) {
			if _, err := decrypt(s, id); err != nil && !errors.Is(err, fs.ErrPermission) { // who may not look can't tell
				return outcome.Defer(reason.Needs, "this box can't read secret %s: accept the box with 'sluice trust accept', "+
					"if it is new, and run 'sluice set -again': %w", name, err)
			}
		}
	}
	return nil
}

// missing reports whether a secret of a build is not on the disk. Who may not look sees none missing.
func missing(s record.State, values contract.Digest, name string) bool {
	_, err := os.Lstat(filepath.Join(s.SecretsFolder(values), name))
	return errors.Is(err, fs.ErrNotExist)
}

func decrypt(s record.State, id contract.SecretID) ([]byte, error) {
	key, err := durable.ReadFile(s.Root.Path(layout.SecretsKey, ""), secret.KeySize)
	if err != nil {
		return nil, err
	}
	sealed, err := durable.ReadFile(filepath.Join(s.Root.Path(layout.Good, layout.Box), id.File()), contract.MaxSealed)
	if err != nil {
		return nil, err
	}
	own, err := secret.Key(key)
	if err != nil {
		return nil, err
	}
	return secret.Open(sealed, own)
}

// keepSecrets makes sure that the secrets of a build are on the disk.
func (k Maker) keepSecrets(b Build) error {
	_, secrets := contract.ReadEnvironment(b.environment)
	if len(secrets) == 0 {
		return nil
	}
	folder := k.State.SecretsFolder(b.Values)
	if err := k.State.Disk.Mkdir(folder, 0o700); err != nil {
		return err
	}
	for name, id := range secrets {
		if !missing(k.State, b.Values, name) {
			continue
		}
		text, err := decrypt(k.State, id)
		if err != nil {
			return fmt.Errorf("secret %s of %s: %w", name, k.State.Name, err)
		}
		if err := k.State.Disk.WriteFile(filepath.Join(folder, name), text, 0o600); err != nil {
			return err
		}
	}
	return k.State.Disk.SyncFolder(folder) // an earlier run may have been killed before it did
}

// secretsTarget is where the link to the secrets of a build leads; "" if it has none.
func (b Build) secretsTarget(s record.State) string {
	if _, secrets := contract.ReadEnvironment(b.environment); len(secrets) == 0 {
		return ""
	}
	return filepath.Join(filepath.Base(string(layout.Environments)), filepath.Base(s.SecretsFolder(b.Values)))
}

// linkSecrets makes the link lead there, or removes it.
func (k Maker) linkSecrets(target string) error {
	link := k.State.Path(layout.Secrets)
	if target != "" {
		return k.State.Disk.Symlink(target, link)
	}
	if _, err := os.Lstat(link); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return k.State.Disk.Remove(link)
}
