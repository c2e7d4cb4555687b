// Package token makes the tokens that prove boxes to a door. A token is printed once.
// The store keeps only its hash, so whoever reads the store can't use it.
package token

import (
	"bytes"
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

// Key is the object with the boxes that are denied, and the hashes of as many tokens as fit: shard.go has the others.
// No request to a door can name it.
const Key = "control/door/tokens.json"

// Limits of tokens.
const (
	maxTokens  = 4 << 20 // bytes of Key. Released doors read no more
	Size       = 32      // bytes of a token, random
	tokenTries = 20      // of a change, if others change the tokens at the same time
)

// errFull says that an object has no room for another token.
var errFull = errors.New("remove the tokens of old boxes: sluice forget LABEL")

// Text returns the token that is made of random bytes.
func Text(random [Size]byte) string { return base64.RawURLEncoding.EncodeToString(random[:]) }

func newText() string {
	var random [Size]byte
	_, _ = rand.Read(random[:]) // never fails (crypto/rand)
	return Text(random)
}

// Make makes a token for a box and puts its hash into the store. The box's old token no
// longer counts. The token itself is stored nowhere.
func Make(ctx context.Context, s store.Store, label contract.Label, fleet string, now time.Time) (string, error) {
	whose := contract.Token{Label: label, Fleet: fleet, At: contract.At(now)}
	token, err := MakeFor(ctx, s, whose)
	if errors.Is(err, errFull) {
		return token, overflow(ctx, s, Hash(token), whose)
	}
	if err == nil {
		_, err = revokeIn(ctx, s, shardOf(label, fleet), label, fleet)
	}
	return token, err
}

// MakeFor is Make for whoever the record says, as long as Key has room.
func MakeFor(ctx context.Context, s store.Store, whose contract.Token) (string, error) {
	token := newText()
	return token, edit(ctx, s, Key, func(t *contract.Tokens) {
		revoke(t, whose.Label, whose.Fleet)
		t.Tokens[Hash(token)] = whose
	})
}

// Revoke removes the token of a person or a build server. It reports whether there was one.
func Revoke(ctx context.Context, s store.Store, label contract.Label) (bool, error) {
	return revokeIn(ctx, s, Key, label, "")
}

// RevokeInFleet is Revoke for a box, which may belong to a fleet. Its client certificates still count.
func RevokeInFleet(ctx context.Context, s store.Store, label contract.Label, fleet string) (bool, error) {
	inShard, err := revokeIn(ctx, s, shardOf(label, fleet), label, fleet) // first: Key may hide that one
	if err != nil {
		return false, err
	}
	inKey, err := revokeIn(ctx, s, Key, label, fleet)
	return inShard || inKey, err
}

func revokeIn(ctx context.Context, s store.Store, key string, label contract.Label, fleet string) (bool, error) {
	found := false
	err := edit(ctx, s, key, func(t *contract.Tokens) {
		before := len(t.Tokens)
		revoke(t, label, fleet)
		found = len(t.Tokens) < before
	})
	return found, err
}

// Deny removes the token of a box. Until Allow, its client certificates don't count either,
// not even new ones: a captured box may renew its own.
func Deny(ctx context.Context, s store.Store, label contract.Label, fleet string, now time.Time) error {
	if _, err := revokeIn(ctx, s, shardOf(label, fleet), label, fleet); err != nil {
		return err
	}
	deny := func(t *contract.Tokens) {
		revoke(t, label, fleet)
		allow(t, label, fleet)
		t.Denied = append(t.Denied, contract.Token{Label: label, Fleet: fleet, At: contract.At(now)})
	}
	for {
		err := edit(ctx, s, Key, deny)
		if !errors.Is(err, errFull) {
			return err
		}
		if moved, unmoved := makeRoom(ctx, s); !moved {
			return errors.Join(err, unmoved)
		}
	}
}

// Allow lets the client certificates of a box count again. It reports whether they did not.
func Allow(ctx context.Context, s store.Store, label contract.Label, fleet string) (bool, error) {
	main, _, err := Read(ctx, s, "")
	if err != nil {
		return false, err
	}
	// A released command that has denied the box knew of no shards. That token must not come back.
	last := lastChanges(main)[holder{label, fleet}]
	if err := edit(ctx, s, shardOf(label, fleet), func(t *contract.Tokens) {
		maps.DeleteFunc(t.Tokens, func(_ contract.Digest, old contract.Token) bool {
			return old.Label == label && old.Fleet == fleet && last.After(old.At.Time)
		})
	}); err != nil {
		return false, err
	}
	found := false
	err = edit(ctx, s, Key, func(t *contract.Tokens) { found = allow(t, label, fleet) })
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

// edit changes Key or a shard. It writes nothing if nothing changes.
func edit(ctx context.Context, s store.Store, key string, change func(*contract.Tokens)) error {
	var err error
	for range tokenTries {
		tokens, etag, rerr := ReadObject(ctx, s, key, "")
		if rerr != nil {
			return rerr
		}
		before := tokens.Encode()
		change(&tokens)
		data := tokens.Encode()
		switch {
		case bytes.Equal(data, before):
			return nil
		case len(data) > limitOf(key):
			return fmt.Errorf("%q of %s would be over %d bytes: %w", key, s, limitOf(key), errFull)
		}
		_, err = store.PutBytes(ctx, s, key, data, store.Condition{IfMatch: etag, IfNone: etag == ""})
		if !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
	return err
}

// Read reads Key, and its ETag, which is "" if there is none. If the ETag equals unless, the error is
// store.ErrNotModified.
func Read(ctx context.Context, s store.Store, unless string) (contract.Tokens, string, error) {
	return ReadObject(ctx, s, Key, unless)
}

// ReadObject is Read for one of Objects.
func ReadObject(ctx context.Context, s store.Store, key, unless string) (contract.Tokens, string, error) {
	none := contract.Tokens{Schema: contract.One, Tokens: map[contract.Digest]contract.Token{}}
	o, err := s.Get(ctx, key, int64(limitOf(key)), unless)
	if store.IsNotExist(err) {
		return none, "", nil
	}
	if err != nil {
		return none, unless, err
	}
	t, err := contract.Spoken.DecodeTokens(o.Data, limitOf(key))
	if err != nil {
		return none, o.ETag, fmt.Errorf("%q of %s: %w", key, s, err)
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
