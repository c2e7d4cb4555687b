// Package token makes the tokens that prove boxes to a door. A token is printed once.
// The store keeps only its hash, so whoever reads the store can't use it.
package token

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// Key is the object with the hashes of all tokens, and the boxes that are denied. No request to a door can name it.
const Key = "control/door/tokens.json"

// Limits of tokens.
const (
	maxTokens  = 4 << 20 // bytes of Key
	Size       = 32      // bytes of a token, random
	tokenTries = 5       // of a change, if others change the tokens at the same time
)

// Make makes a token for a box and puts its hash into the store. The box's old token no
// longer counts. The token itself is stored nowhere.
func Make(ctx context.Context, s store.Store, label contract.Label, fleet string, now time.Time) (string, error) {
	return MakeFor(ctx, s, contract.Token{Label: label, Fleet: fleet, At: contract.At(now)})
}

// MakeFor is Make for whoever the record says.
func MakeFor(ctx context.Context, s store.Store, whose contract.Token) (string, error) {
	raw := make([]byte, Size)
	_, _ = rand.Read(raw) // never fails (crypto/rand)
	token := base64.RawURLEncoding.EncodeToString(raw)
	return token, edit(ctx, s, func(t *contract.Tokens) {
		revoke(t, whose.Label, whose.Fleet)
		t.Tokens[Hash(token)] = whose
	})
}

// Revoke removes the token of a person or a build server. It reports whether there was one.
func Revoke(ctx context.Context, s store.Store, label contract.Label) (bool, error) {
	return RevokeInFleet(ctx, s, label, "")
}

// RevokeInFleet is Revoke for a box, which may belong to a fleet. Its client certificates still count.
func RevokeInFleet(ctx context.Context, s store.Store, label contract.Label, fleet string) (bool, error) {
	found := false
	err := edit(ctx, s, func(t *contract.Tokens) {
		before := len(t.Tokens)
		revoke(t, label, fleet)
		found = len(t.Tokens) < before
	})
	return found, err
}

// Deny removes the token of a box. Until Allow, its client certificates don't count either,
// not even new ones: a captured box may renew its own.
func Deny(ctx context.Context, s store.Store, label contract.Label, fleet string, now time.Time) error {
	return edit(ctx, s, func(t *contract.Tokens) {
		revoke(t, label, fleet)
		allow(t, label, fleet)
		t.Denied = append(t.Denied, contract.Token{Label: label, Fleet: fleet, At: contract.At(now)})
	})
}

// Allow lets the client certificates of a box count again. It reports whether they did not.
func Allow(ctx context.Context, s store.Store, label contract.Label, fleet string) (bool, error) {
	found := false
	err := edit(ctx, s, func(t *contract.Tokens) { found = allow(t, label, fleet) })
	return found, err
}

func revoke(t *contract.Tokens, label contract.Label, fleet string) {
	maps.DeleteFunc(t.Tokens, func(_ contract.Digest, old contract.Token) bool {
		return old.Label == label && old.Fleet == fleet
	})
}

func allow(t *contract.Tokens, label contract.Label, fleet string) bool {
	before := len(t.Denied)
	t.Denied = slices.DeleteFunc(t.Denied, func(old contract.Token) bool {
		return old.Label == label && old.Fleet == fleet
	})
	return len(t.Denied) < before
}

func edit(ctx context.Context, s store.Store, change func(*contract.Tokens)) error {
	var err error
	for range tokenTries {
		tokens, etag, rerr := Read(ctx, s, "")
		if rerr != nil {
			return rerr
		}
		change(&tokens)
		if len(tokens.Encode()) > maxTokens {
			return fmt.Errorf("%q of %s would be over %d bytes: remove the tokens of old boxes: sluice forget LABEL",
				Key, s, maxTokens)
		}
		if _, err = store.PutBytes(ctx, s, Key, tokens.Encode(),
			store.Condition{IfMatch: etag, IfNone: etag == ""}); !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
	return err
}

// Read reads the tokens of a store, and their ETag, which is "" if there are none. If
// the ETag equals unless, the error is store.ErrNotModified.
func Read(ctx context.Context, s store.Store, unless string) (contract.Tokens, string, error) {
	none := contract.Tokens{Schema: contract.One, Tokens: map[contract.Digest]contract.Token{}}
	o, err := s.Get(ctx, Key, maxTokens, unless)
	if store.IsNotExist(err) {
		return none, "", nil
	}
	if err != nil {
		return none, unless, err
	}
	t, err := contract.Spoken.DecodeTokens(o.Data, maxTokens)
	if err != nil {
		return none, o.ETag, fmt.Errorf("%q of %s: %w", Key, s, err)
	}
	return t, o.ETag, nil
}

// Hash returns what the store keeps of a token. A token is random, so a plain hash is enough.
func Hash(token string) contract.Digest { return contract.Sum([]byte(token)) }

// Form reports whether s has the form of a token.
func Form(s string) bool {
	raw, err := base64.RawURLEncoding.DecodeString(s)
	return err == nil && len(raw) == Size
}
