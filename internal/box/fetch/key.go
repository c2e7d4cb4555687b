package fetch

import (
	"crypto/ed25519"
	"fmt"

	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// KeyFile is the file, among what a box proves itself with, that has the seed of the key for
// its heartbeats.
const KeyFile = "heartbeat.key"

// ReadSeed reads the seed of one of this box's keys.
func ReadSeed(path string) ([]byte, error) {
	seed, err := durable.ReadFile(path, ed25519.SeedSize)
	if err == nil && len(seed) != ed25519.SeedSize {
		err = outcome.Config("%q holds no key", path)
	}
	return seed, err
}

// ReadKey reads the key that signs this box's heartbeats.
func ReadKey(path string) (ed25519.PrivateKey, error) {
	seed, err := ReadSeed(path)
	if err != nil {
		return nil, fmt.Errorf("this box has no key for heartbeats, so it can't report its status: enroll it again: %w", err)
	}
	return ed25519.NewKeyFromSeed(seed), nil
}
