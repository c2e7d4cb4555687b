package token

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// Shards have the tokens of invited boxes, and those for which Key has no room. Key keeps its form and its limit, since
// a released door that can't read it would ignore revocations. Released commands write only Key. So a token of a shard
// counts unless Key has something later of its box.
const (
	ShardPrefix = "control/door/tokens/"
	shards      = 64
	maxShard    = 1 << 20 // bytes: over 200,000 tokens in all, whatever their names
)

func shardKey(number int) string { return fmt.Sprintf("%s%02d.json", ShardPrefix, number) }

// shardOf returns the one shard that may have a token of a box.
func shardOf(label contract.Label, fleet string) string {
	return shardKey(int(sha256.Sum256([]byte(fleet + "/" + string(label)))[0]) % shards)
}

// Objects are the keys of all that may have tokens: Key, and then the shards.
var Objects = func() []string {
	keys := []string{Key}
	for number := range shards {
		keys = append(keys, shardKey(number))
	}
	return keys
}()

func limitOf(key string) int {
	if key == Key {
		return maxTokens
	}
	return maxShard
}

// Shards returns the keys of those that a store has.
func Shards(ctx context.Context, s store.Store) ([]string, error) {
	keys, err := s.List(ctx, ShardPrefix)
	return slices.DeleteFunc(keys, func(key string) bool { return !slices.Contains(Objects, key) }), err
}

// Served reports whether a store has ever had tokens, so that a door may serve it.
func Served(ctx context.Context, s store.Store) (bool, error) {
	_, etag, err := Read(ctx, s, "")
	if err != nil || etag != "" {
		return etag != "", err
	}
	keys, err := Shards(ctx, s)
	return len(keys) > 0, err
}

// putInShard makes a token the only one of its box in the shards, unless a later one is there.
func putInShard(ctx context.Context, s store.Store, hash contract.Digest, whose contract.Token) error {
	return edit(ctx, s, shardOf(whose.Label, whose.Fleet), func(t *contract.Tokens) {
		if !lastChanges(*t)[holder{whose.Label, whose.Fleet}].After(whose.At.Time) {
			revoke(t, whose.Label, whose.Fleet)
			t.Tokens[hash] = whose
		}
	})
}

// overflow stores a token for which Key has no room. It replaces the box's old one, whatever the clocks said.
func overflow(ctx context.Context, s store.Store, hash contract.Digest, whose contract.Token) error {
	if err := edit(ctx, s, Key, func(t *contract.Tokens) {
		revoke(t, whose.Label, whose.Fleet)
		whose.At = later(whose.At, lastChanges(*t)[holder{whose.Label, whose.Fleet}])
	}); err != nil {
		return err
	}
	return edit(ctx, s, shardOf(whose.Label, whose.Fleet), func(t *contract.Tokens) {
		revoke(t, whose.Label, whose.Fleet)
		t.Tokens[hash] = whose
	})
}

// makeRoom moves one token from Key to its shard. It does not in a store without shards, whose doors may not know them.
func makeRoom(ctx context.Context, s store.Store) (moved bool, _ error) {
	if keys, err := Shards(ctx, s); len(keys) == 0 {
		return false, err
	}
	main, _, err := Read(ctx, s, "")
	for hash, whose := range main.Tokens {
		whose.At = lastChanges(main)[holder{whose.Label, whose.Fleet}]
		if err = putInShard(ctx, s, hash, whose); err == nil {
			err = edit(ctx, s, Key, func(t *contract.Tokens) { delete(t.Tokens, hash) })
		}
		return err == nil, err
	}
	return false, err
}

func later(one, other contract.Time) contract.Time {
	if other.After(one.Time) {
		return other
	}
	return one
}
