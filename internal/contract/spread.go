package contract

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"time"
)

// SpreadOffset is the part of a spread that a box waits before it acts on a
// promote. It is deterministic, so an operator can print it beforehand, and
// different for every promote.
func SpreadOffset(spread time.Duration, label Label, c Component, promotedAt Time) time.Duration {
	sum := sha256.Sum256([]byte(string(label) + "\x00" + string(c) + "\x00" + promotedAt.String()))
	hi, _ := bits.Mul64(binary.BigEndian.Uint64(sum[:8]), uint64(spread))
	return time.Duration(hi)
}
