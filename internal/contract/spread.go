package contract

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"time"
)

// SpreadOffset is the part of a spread that a box waits before it acts on a promote.
func SpreadOffset(spread time.Duration, label Label, c Component, promotedAt Time) time.Duration {
	return time.Duration(Position(uint64(spread), label, c, promotedAt))
}

// Position returns the place of a box in a promote, from 0 to less than whole. It is deterministic, so an operator can
// print it beforehand, and different for every promote.
func Position(whole uint64, label Label, c Component, promotedAt Time) uint64 {
	sum := sha256.Sum256([]byte(string(label) + "\x00" + string(c) + "\x00" + promotedAt.String()))
	position, _ := bits.Mul64(binary.BigEndian.Uint64(sum[:8]), whole)
	return position
}
