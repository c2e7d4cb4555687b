package repo

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// TrustPlaceholder returns what a restore writes in the place of an earlier trust document that it has no copy of.
//
// A gap would be worse. Every verb, also of earlier releases, refuses a store with one, and `init` would begin another
// deployment in a store without document 1. A box that is behind would take the gap for the end of the chain, and go on
// trusting keys that were removed since. The placeholder is unsigned, so that box refuses all promotes instead.
func TrustPlaceholder() []byte {
	return trust.Sign(contract.TrustLadder, []byte("lost with the store")).Encode()
}

// IsTrustPlaceholder reports whether data is a TrustPlaceholder.
func IsTrustPlaceholder(data []byte) bool { return bytes.Equal(data, TrustPlaceholder()) }

// A LostTrustError says that a placeholder stands between this machine's newest trust document and the store's.
type LostTrustError struct {
	Store  string
	Number int  // of the lost document
	IsHere bool // this machine has it, and can restore it
}

func (e *LostTrustError) Error() string {
	advice := "Run 'sluice init -restore' on a machine that has it. If none has, get a new deployment file from an " +
		"operator who is up to date ('sluice init -o FILE'), and use that, or join with it under another -deployment name"
	if e.IsHere {
		advice = "This machine has it: run 'sluice init -restore'"
	}
	return fmt.Sprintf("%s was restored without trust document %d, so this machine can't verify the later ones. Nothing "+
		"was signed. %s. If no operator has restored the store, find out who writes to it", e.Store, e.Number, advice)
}

// explainLostTrust replaces the refusal of trust document n with a LostTrustError, if that document is a placeholder.
// keys are those of all trust documents of the store. A restore never leaves a placeholder at the end of the chain.
func explainLostTrust(ctx context.Context, s store.Store, keys []string, n int, isHere bool, refusal error) error {
	if !outcome.IsRefused(refusal) || !slices.Contains(keys, contract.TrustKey(n+1)) {
		return refusal
	}
	if data, err := store.TrustDocument(ctx, s, n); err != nil || !IsTrustPlaceholder(data) {
		return refusal
	}
	return &outcome.ConfigError{Err: &LostTrustError{Store: s.String(), Number: n, IsHere: isHere}}
}
